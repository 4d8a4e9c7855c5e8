#!/usr/bin/env python3
"""Compares this build with other builds and with Redis Cluster, and prints a Markdown table.

The speed of a shared machine changes within seconds. So all systems run at once, each in namespaces
of its own, and take turns at short measurements. A ratio is the median of the rounds' ratios.
"""

import argparse
import collections
import contextlib
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from faults import KILL, KILL_REPLICA, trial
from main import isolate, spent, spent_on_load
from resp import until
from systems import BIN, Product, RedisCluster, System

CLUSTER = "cluster"
IDLE_SECONDS = 2
# The command, the pipeline, the connections and the requests of one measurement.
LOADS = {
    "set-16": ("set", 16, 60, 80_000),
    "get-16": ("get", 16, 60, 150_000),
    "set-1": ("set", 1, 60, 10_000),
    "set-one-client": ("set", 1, 1, 2_000),
    "get-one-client": ("get", 1, 1, 3_000),
}
# The fault and the row of each pause.
PAUSES = {
    "pause": (KILL, "pause after kill -9, ms"),
    "replica-pause": (KILL_REPLICA, "pause after kill -9 of a replica, ms"),
}
PARTS = ["idle", *LOADS, *PAUSES]


def measure(system: System, part: str) -> dict[str, float]:
    if part in PAUSES:
        fault, row = PAUSES[part]
        result = trial(system, fault)
        if result.lost and isinstance(system, Product):
            raise SystemExit(f"compare: {result.lost} acknowledged writes are lost")
        return {row: result.pause_ms}
    if part == "idle":
        kinds, scale, unit = spent(system, lambda: time.sleep(IDLE_SECONDS)), 100 / IDLE_SECONDS, "% of a core"
        shown = kinds
    else:
        command, pipeline, connections, count = LOADS[part]
        flags = f"-t {command} -d 64 -r 100000 -c {connections} -P {pipeline} -n {count} -q".split()
        kinds, masters = spent_on_load(system, flags)
        scale, unit = 1e6 / count, "µs of CPU"
        shown = {"masters": masters} | {it: kinds[it] for it in kinds if it in ("server", "proxy")}
    return {f"{part}, {unit}": sum(kinds.values()) * scale} | {f"{part}: {it}": shown[it] * scale for it in shown}


def serve(name: str, groups: int) -> None:
    isolate()
    with tempfile.TemporaryDirectory() as scratch:
        state = Path(scratch)
        system = RedisCluster(state, groups) if name == CLUSTER else Product(state, groups, 8 if groups >= 30 else 2)
        answer(system, measure)


def answer(system: System, measure_part: Callable[[System, str], dict[str, float]]) -> None:
    """Runs one system, and measures the part that each line of the input names."""
    try:
        system.start()
        until(f"{system.name} is redundant", system.is_redundant)
        print("{}", flush=True)
        for line in sys.stdin:
            print(json.dumps(measure_part(system, line.strip())), flush=True)
    finally:
        system.stop()


class Subject:
    """A script that runs `answer` with a directory of programs."""

    def __init__(self, name: str, script: list[str], programs: str) -> None:
        command = [sys.executable, "-B", *script]
        pipe, env = subprocess.PIPE, os.environ | {"BIN": programs}
        self.name, self.process = name, subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, env=env)
        self.rows: dict[str, list[float]] = collections.defaultdict(list)

    def ask(self, part: str) -> None:
        print(part, file=self.process.stdin, flush=True)

    def collect(self) -> None:
        line = self.process.stdout.readline() if self.process.stdout else ""
        if not line:
            raise SystemExit(f"compare: {self.name} has failed; its error is above")
        for row, value in json.loads(line).items():
            self.rows[row].append(value)


def run_round(subjects: list[Subject], part: str) -> None:
    for together in [subjects] if part == "idle" else [[it] for it in subjects]:
        for it in together:
            it.ask(part)
        for it in together:
            it.collect()


def cells(own: list[float], others: list[list[float]]) -> Iterator[str]:
    """Formats the medians, and each ratio with its quartiles."""
    yield f"{statistics.median(own):.4g}"
    for other in others:
        if other:
            low, middle, high = statistics.quantiles(a / b for a, b in zip(own, other, strict=True))
            yield f"{statistics.median(other):.4g} | {middle:.2f} ({low:.2f} - {high:.2f})"
        else:
            yield "|"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("others", nargs="+", help=f"directories of programs, or the word {CLUSTER}")
    parser.add_argument("--groups", type=int, default=3, choices=range(3, 251), metavar="N")
    parser.add_argument("--parts", nargs="+", default=PARTS, choices=PARTS)
    parser.add_argument("--rounds", type=int, default=15, choices=range(3, 1001), metavar="N")
    parser.add_argument("--serve", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.serve:
        serve(options.others[0], options.groups)
        return
    with contextlib.ExitStack() as running:
        subjects = []
        for name in [str(BIN), *options.others]:
            subjects.append(Subject(name, [__file__, "--serve", f"--groups={options.groups}", name], name))
            running.enter_context(subjects[-1].process)
            subjects[-1].collect()
        print("| | This build |" + "".join(f" {it} | Ratio |" for it in options.others))
        print("|---" * 2 * len(subjects) + "|")
        for part in options.parts:
            # The first round opens the connections and creates the keys.
            run_round(subjects, part)
            for it in subjects:
                it.rows.clear()
            for number in range(options.rounds):
                run_round(subjects[:: -1 if number % 2 else 1], part)
            for row, own in subjects[0].rows.items():
                print(f"| {row} | {' | '.join(cells(own, [it.rows[row] for it in subjects[1:]]))} |", flush=True)


if __name__ == "__main__":
    main()
