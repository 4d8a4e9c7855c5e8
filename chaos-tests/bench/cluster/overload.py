#!/usr/bin/env python3
"""Measures how a hot key and a batch affect other clients, and what turns cost without an overload.

It prints Markdown tables that compare the programs in BIN with the last release, one Redis and
twemproxy. Each system runs in namespaces of its own, which needs root or user namespaces.
"""

import argparse
import collections
import contextlib
import dataclasses
import math
import os
import statistics
import sys
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import links
import loads
from compare import Subject, answer
from main import Rows, isolate
from systems import BIN, OneRedis, Product, System, Twemproxy, host_of

OURS, RELEASED, REDIS, TWEMPROXY = Product.name, "Last release", OneRedis.name, Twemproxy.name
ROUND_TRIP = 0.02


@dataclasses.dataclass
class Target:
    limit: float
    # The limit applies to the ratio to this system, or else to the figure itself.
    of: str | None = None


@dataclasses.dataclass
class Part:
    title: str
    load: Callable[[System], loads.Figures]
    rounds: int
    targets: dict[str, Target]


def ordinary(command: str, pipeline: int, count: int) -> Part:
    load = partial(loads.requests, command=command, clients=50, pipeline=pipeline, count=count)
    targets = dict.fromkeys([loads.CPU, loads.TIME], Target(1.05, RELEASED))
    return Part(f"{command}, pipeline {pipeline:,}", load, 21, targets)


def bulk(title: str, load: Callable[..., loads.Figures], **arguments: object) -> Part:
    return Part(title, partial(load, **arguments), 7, {loads.TIME: Target(1.15, RELEASED)})


SPIKE_TARGETS = {loads.RECOVERY: Target(2), loads.LATER_WAIT: Target(1), loads.BACKLOG: Target(0.25, RELEASED)}
BATCH_TARGETS = {
    loads.LONGEST_WAIT: Target(1, REDIS),
    loads.MEDIAN_WAIT: Target(0.3, REDIS),
    loads.DURATION: Target(1.2, RELEASED),
}
OVERLOADS = {"spike": Part("spike", loads.spike, 3, SPIKE_TARGETS), "batch": Part("batch", loads.batch, 5, BATCH_TARGETS)}
NEAR = {
    "get-1": ordinary("GET", 1, 15_000),
    "set-1": ordinary("SET", 1, 10_000),
    "get-16": ordinary("GET", 16, 120_000),
    "set-16": ordinary("SET", 16, 60_000),
    "get-1000": ordinary("GET", 1000, 200_000),
    "set-1000": ordinary("SET", 1000, 100_000),
    "pipe": bulk("`redis-cli --pipe`", loads.pipe, passes=20),
}
FAR = {
    "far-get": bulk("20 ms away, GET, pipeline 100", loads.requests, command="GET", clients=50, pipeline=100, count=100_000),
    "far-set": bulk(
        "20 ms away, SET of one client, pipeline 1,000", loads.requests, command="SET", clients=1, pipeline=1000, count=20_000
    ),
    "far-pipe": bulk("20 ms away, `redis-cli --pipe`", loads.pipe, passes=10),
}
PARTS = OVERLOADS | NEAR | FAR


def measure(system: System, part: str) -> loads.Figures:
    figures = loads.pipe(system, passes=1) if part == "fill" else PARTS[part].load(system)
    if system.master(0) != system.pairs[0][0]:
        raise SystemExit(f"overload: {part} has caused a failover, so its figures are not comparable")
    return figures


def serve(name: str, part: str) -> None:
    """Runs one system on the network that a part needs."""
    isolate()
    with tempfile.TemporaryDirectory() as scratch:
        other = {REDIS: OneRedis, TWEMPROXY: Twemproxy}.get(name)
        system = other(Path(scratch)) if other else Product(Path(scratch), groups=1, proxies=1)
        if part == "spike":
            links.limit_rate(host_of(system.pairs[0][0]), loads.LINK_MBITS)
        elif part in FAR:
            links.add_distance(ROUND_TRIP)
        answer(system, measure)


@contextlib.contextmanager
def started(names: list[str], part: str, released: Path) -> Iterator[list[Subject]]:
    with contextlib.ExitStack() as running:
        subjects = []
        for name in names:
            words = [__file__, str(released), f"--serve={name}", f"--parts={part}"]
            subjects.append(Subject(name, words, str(released if name == RELEASED else BIN)))
            running.enter_context(subjects[-1].process)
        for subject in subjects:
            subject.collect()
        yield subjects


def run_round(subjects: list[Subject], part: str, number: int = 0) -> None:
    first = number % len(subjects)
    order = subjects[first:] + subjects[:first]
    # A spike is limited by each system's own link, so all of them can run at once.
    for together in [order] if part == "spike" else [[it] for it in order]:
        for subject in together:
            subject.ask(part)
        for subject in together:
            subject.collect()


def digits(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def spread(values: list[float], show: Callable[[float], str] = digits) -> str:
    """Formats the median with the range, or with the quartiles of more than five values."""
    bounds = statistics.quantiles(values) if len(values) > 5 else values
    return f"{show(statistics.median(values))} ({show(min(bounds))} - {show(max(bounds))})"


def judge(target: Target | None, values: dict[str, list[float]]) -> list[str]:
    """Returns the cells for the ratio and the target."""
    if not target or (target.of and target.of not in values):
        return ["", ""]
    judged, ratio, limit = values[OURS], "", f"{target.limit:g}"
    if target.of:
        judged = [own / other if other else math.inf for own, other in zip(judged, values[target.of], strict=True)]
        ratio = spread(judged, "{:.2f}".format)
        limit += " of one Redis" if target.of == REDIS else " of the last release"
    return [ratio, f"{limit}: {'met' if statistics.median(judged) <= target.limit else '**missed**'}"]


def print_head(title: str, names: list[str]) -> None:
    print(f"\n| {title} | {' | '.join(names)} | Ratio | At most |\n{'|---' * (len(names) + 3)}|")


def print_row(part: Part, row: str, results: dict[str, Rows]) -> None:
    values = {name: rows[row] for name, rows in results.items()}
    cells = [*map(spread, values.values()), *judge(part.targets.get(row), values)]
    print(f"| {part.title}: {row} | {' | '.join(cells)} |", flush=True)


def compare_overload(part: str, names: list[str], options: argparse.Namespace) -> None:
    results: dict[str, Rows] = {name: collections.defaultdict(list) for name in names}
    for number in range(options.rounds or PARTS[part].rounds):
        # A proxy remembers what requests cost, so only a new one meets the load unprepared.
        with started(names, part, options.released) as subjects:
            run_round(subjects, part, number)
        for subject in subjects:
            for row, values in subject.rows.items():
                results[subject.name][row] += values
    for row in results[OURS]:
        print_row(PARTS[part], row, results)


def compare_costs(parts: list[str], options: argparse.Namespace) -> None:
    with started([OURS, RELEASED], parts[0], options.released) as subjects:
        run_round(subjects, "fill")
        for part in parts:
            # The first round grows the buffers.
            run_round(subjects, part)
            for subject in subjects:
                subject.rows.clear()
            for number in range(options.rounds or PARTS[part].rounds):
                run_round(subjects, part, number)
            for row in PARTS[part].targets:
                print_row(PARTS[part], row, {it.name: it.rows for it in subjects})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("released", type=Path, help="the folder of the last release's programs")
    parser.add_argument("--parts", nargs="+", default=list(PARTS), choices=PARTS)
    parser.add_argument("--rounds", type=int, choices=range(1, 1001), metavar="N", help="default: 3 to 21, by part")
    parser.add_argument("--only-redis", action="store_true", help="compare spike and batch only with one Redis")
    parser.add_argument("--serve", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.serve:
        serve(options.serve, options.parts[0])
        return
    for folder in (BIN, options.released):
        if not os.access(folder / "codis-proxy", os.X_OK):
            parser.error(f"{folder} has no codis-proxy; `make bench-overload` builds both versions")
    overloads, near, far = ([it for it in kind if it in options.parts] for kind in (OVERLOADS, NEAR, FAR))
    if overloads:
        names = [OURS, REDIS] if options.only_redis else [OURS, RELEASED, REDIS, TWEMPROXY]
        print_head("Overload", names)
        for part in overloads:
            compare_overload(part, names, options)
    if near or far:
        print_head("For one request", [OURS, RELEASED])
        for parts in filter(None, [near, far]):
            compare_costs(parts, options)


if __name__ == "__main__":
    try:
        main()
    except OSError as error:
        sys.exit(f"overload: {error}")
