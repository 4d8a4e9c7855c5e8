#!/usr/bin/env python3
"""Measures how clients affect each other at a busy server, and what turns cost without an overload.

It prints Markdown tables that compare the programs in BIN with themselves without the window, with
one Redis and twemproxy, and with the last release. Each system runs in namespaces of its own, which needs root or user namespaces.
"""

import argparse
import collections
import contextlib
import dataclasses
import math
import os
import resource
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
PLAIN = "Without the window"
IN_A_SENTENCE = {REDIS: "one Redis", RELEASED: "the last release", PLAIN: "that without the window"}
ROUND_TRIP = 0.02
CLIENTS_MAX = 2_000


@dataclasses.dataclass
class Target:
    limit: float
    # The limit applies to the ratio to this system, or else to the figure itself.
    of: str | None = None
    # This much of the figure does not count.
    plus: float = 0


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


SPIKE_TARGETS = {loads.RECOVERY: Target(2), loads.LATER_WAIT: Target(1), loads.BACKLOG: Target(0.25, PLAIN)}
BATCH_TARGETS = {
    loads.LONGEST_WAIT: Target(1, REDIS),
    loads.MEDIAN_WAIT: Target(0.3, REDIS),
    loads.DURATION: Target(1.2, PLAIN),
}
OVERLOADS = {"spike": Part("spike", loads.spike, 3, SPIKE_TARGETS), "batch": Part("batch", loads.batch, 5, BATCH_TARGETS)}
CROWD_TARGETS = dict.fromkeys([loads.LARGE_SET, loads.LARGE_GET, loads.SLOW_SCRIPT, loads.PIPELINE], Target(2, PLAIN, 50))
SMALL_TARGETS = dict.fromkeys([loads.SMALL_READS, loads.SMALL_DELETES], Target(1.2, PLAIN))
# These measure a proxy that knows the costs.
MIXES = {
    "crowd-400": Part("400 clients", partial(loads.crowd, clients=400), 3, CROWD_TARGETS),
    "crowd-1200": Part("1,200 clients", partial(loads.crowd, clients=1200), 3, CROWD_TARGETS),
    "killed-job": Part("killed job", loads.killed_job, 5, {loads.LONGEST_WAIT: Target(2, REDIS)}),
    "small-keys": Part("50,000 small keys", loads.small_keys, 11, SMALL_TARGETS),
}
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
PARTS = OVERLOADS | MIXES | NEAR | FAR


def measure(system: System, part: str) -> loads.Figures:
    figures = loads.pipe(system, passes=1) if part == "fill" else PARTS[part].load(system)
    if system.master(0) != system.pairs[0][0]:
        raise SystemExit(f"overload: {part} has caused a failover, so its figures are not comparable")
    return figures


def serve(name: str, part: str) -> None:
    """Runs one system on the network that a part needs."""
    isolate()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with tempfile.TemporaryDirectory() as scratch:
        other = {REDIS: OneRedis, TWEMPROXY: Twemproxy}.get(name)
        system = other(Path(scratch)) if other else Product(Path(scratch), groups=1, proxies=1)
        if isinstance(system, Product):
            system.proxy_settings |= {"backend_window": name != PLAIN, "proxy_max_clients": CLIENTS_MAX}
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
        pairs = list(zip(judged, values[target.of], strict=True))
        ratio = spread([own / other if other else math.inf for own, other in pairs], "{:.2f}".format)
        # The page omits the target, so the ratio itself must say which of several systems it refers to.
        if len(values) > 2:
            ratio += f" of {IN_A_SENTENCE[target.of]}"
        judged = [(own - target.plus) / other if other else math.inf for own, other in pairs]
        limit += f" of {IN_A_SENTENCE[target.of]}" + (f", plus {target.plus:g}" if target.plus else "")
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


def compare_warm(parts: list[str], names: list[str], options: argparse.Namespace) -> None:
    with started(names, parts[0], options.released) as subjects:
        if parts[0] not in MIXES:
            run_round(subjects, "fill")
        for part in parts:
            # The first round grows the buffers, and shows the costs to the proxy.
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
    overloads, mixes, near, far = ([it for it in kind if it in options.parts] for kind in (OVERLOADS, MIXES, NEAR, FAR))
    if overloads:
        names = [OURS, REDIS] if options.only_redis else [OURS, PLAIN, REDIS, TWEMPROXY]
        print_head("Overload", names)
        for part in overloads:
            compare_overload(part, names, options)
    if mixes:
        print_head("Mixed requests", [OURS, PLAIN, REDIS])
        compare_warm(mixes, [OURS, PLAIN, REDIS], options)
    if near or far:
        print_head("For one request", [OURS, RELEASED])
        for parts in filter(None, [near, far]):
            compare_warm(parts, [OURS, RELEASED], options)


if __name__ == "__main__":
    try:
        main()
    except OSError as error:
        sys.exit(f"overload: {error}")
