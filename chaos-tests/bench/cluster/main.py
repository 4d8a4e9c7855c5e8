#!/usr/bin/env python3
"""Measures Codis HA beside Redis Cluster or Redis Sentinel with as many servers, and prints a Markdown table.

It runs in namespaces of its own, so it needs root or unprivileged user namespaces, and nft.
BIN is the directory of the programs.
"""

import argparse
import collections
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import plot
from faults import CUT_OFF, KILL, LOST_HOST, trial
from holders import Holders
from resp import Client, until
from systems import Product, RedisCluster, RedisSentinel, System, output, unshared

PARTS = ("idle", "requests", "kills", "hosts")
IDLE_SECONDS = 10
# Requests in one measurement, by pipeline.
REQUESTS = {1: 40_000, 16: 300_000}
AT_ONCE = 10

Rows = dict[str, list[float]]


class Cost(NamedTuple):
    """The CPU microseconds for one SET."""

    total: float
    masters: float


def spent(system: System, work: Callable[[], object]) -> dict[str, float]:
    """Returns the CPU seconds that each kind of program spends during `work`."""
    before = system.cpu_seconds()
    work()
    return {kind: seconds - before[kind] for kind, seconds in system.cpu_seconds().items()}


def spent_on_load(system: System, flags: list[str]) -> tuple[dict[str, float], float]:
    """Runs redis-benchmark. Returns the CPU seconds of each kind of program, and the masters' part of them."""
    # Kills between two measurements change the roles.
    masters = [system.master(group) for group in range(len(system.pairs))]
    before = system.cpu_seconds_of(masters)
    kinds = spent(system, lambda: output("redis-benchmark", *system.benchmark_flags(), *flags))
    return kinds, system.cpu_seconds_of(masters) - before


def idle(system: System, rows: Rows) -> None:
    kinds = spent(system, lambda: time.sleep(IDLE_SECONDS))
    rows["idle CPU of all processes, % of a core"].append(sum(kinds.values()) / IDLE_SECONDS * 100)
    for kind, seconds in kinds.items():
        rows[f"of which: {kind}"].append(seconds / IDLE_SECONDS * 100)


def cost(system: System, pipeline: int) -> Cost:
    flags = f"-t set -d 64 -r 100000 -c 60 -P {pipeline} -n {REQUESTS[pipeline]} -q".split()
    kinds, masters = spent_on_load(system, flags)
    scale = 1e6 / REQUESTS[pipeline]
    return Cost(sum(kinds.values()) * scale, masters * scale)


def requests(system: System, rows: Rows) -> None:
    client, key, times = Client(system.entry(0)), system.key(0, "latency"), []
    for _ in range(2000):
        began = time.perf_counter()
        client.call("SET", key, "v")
        times.append((time.perf_counter() - began) * 1e6)
    rows["SET of one client, median in µs"].append(statistics.median(times))
    rows["the same, 99th percentile"].append(statistics.quantiles(times, n=100)[-1])
    for pipeline in REQUESTS:
        row = f"CPU per SET at pipeline {pipeline}, µs"
        total, masters = cost(system, pipeline)
        rows[row].append(total)
        rows[f"{row}: masters only"].append(masters)
        if isinstance(system, Product):
            system.proxy = system.proxies[1]
            rows[f"{row}: two workers"].append(cost(system, pipeline).total)
            system.proxy = system.proxies[0]
    if isinstance(system, Product):
        system.admin("write-ack", "0")
        for pipeline in REQUESTS:
            rows[f"CPU per SET at pipeline {pipeline}, µs: mode 0"].append(cost(system, pipeline).total)
        system.admin("write-ack", "sync")
        until("the sets are back", system.is_redundant)


def kills(system: System, rows: Rows) -> None:
    for count in (1, AT_ONCE) if len(system.pairs) > 2 * AT_ONCE else (1,):
        result = trial(system, KILL, count)
        rows[f"pause after kill -9 of {count} master{'s' * (count > 1)}, ms"].append(result.pause_ms)
        if count == 1:
            rows["client errors after that kill"].append(result.errors)
        rows["acknowledged writes lost by a kill"].append(result.lost)


def hosts(system: System, rows: Rows) -> None:
    result = trial(system, LOST_HOST)
    rows["pause after a lost host, ms"].append(result.pause_ms)
    rows["client errors after a lost host"].append(result.errors)
    rows["acknowledged writes lost with a host"].append(result.lost)
    rows["acknowledged writes lost by a master that only clients reach"].append(trial(system, CUT_OFF).lost)


def measure(system: System, options: argparse.Namespace, acks: dict[str, list[float]]) -> Rows:
    """Runs one system. For a plot, it adds the times of the writes around a crash to `acks`."""
    rows: Rows = collections.defaultdict(list)
    steps = {"idle": idle, "requests": requests, "kills": kills, "hosts": hosts}
    try:
        system.start()
        until(f"{system.name} is redundant", system.is_redundant)
        with Holders(system, options.holders):
            time.sleep(3)
            for part in options.parts:
                print(f"{system.name}, {len(system.pairs)} groups: {part}", file=sys.stderr)
                for _ in range(1 if part == "idle" else options.rounds):
                    steps[part](system, rows)
            if options.plot:
                acks[system.name] = trial(system, KILL, span=plot.SPAN).acks
    finally:
        system.stop()
    if isinstance(system, Product) and any(any(rows[it]) for it in rows if "writes lost" in it):
        raise SystemExit(f"bench: {system.name} has lost acknowledged writes: {dict(rows)}")
    return rows


def cell(values: list[float]) -> str:
    """Formats the median, and the range."""
    if not values:
        return ""
    low, middle, high = (f"{it:.0f}" if it >= 20 else f"{it:.2g}" for it in statistics_of(values))
    return middle if low == high else f"{middle} ({low} - {high})"


def statistics_of(values: list[float]) -> tuple[float, float, float]:
    return min(values), statistics.median(values), max(values)


def show(columns: dict[str, Rows]) -> None:
    names = dict.fromkeys(name for rows in columns.values() for name in rows)
    print("| | " + " | ".join(columns) + " |\n|---|" + "---|" * len(columns))
    for name in names:
        print(f"| {name} | " + " | ".join(cell(rows.get(name, [])) for rows in columns.values()) + " |")


def isolate() -> None:
    """Continues in new namespaces. When this process ends there, the kernel ends all others."""
    if os.getpid() != 1:
        os.execvp("unshare", unshared())
    output("ip", "link", "set", "lo", "up")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--groups", type=int, nargs="+", default=[3, 30], choices=range(3, 251), metavar="N")
    parser.add_argument("--parts", nargs="+", default=PARTS, choices=PARTS)
    parser.add_argument("--rounds", type=int, default=3, choices=range(1, 101), metavar="N")
    parser.add_argument("--proxies", type=int, choices=range(2, 101), metavar="N", help="default: 2, or 8 from 30 groups")
    parser.add_argument("--holders", type=int, default=0, metavar="N", help="simulated proxies that take leases")
    parser.add_argument("--server-hz", type=int, default=10, metavar="N", help="hz of the product's servers")
    parser.add_argument("--unreachable-after", metavar="TIME", help="sentinel_unreachable_after; default: as shipped")
    parser.add_argument("--without-cluster", action="store_true", help="do not measure Redis Cluster")
    parser.add_argument("--with-sentinel", action="store_true", help="also measure Redis Sentinel")
    parser.add_argument("--plot", type=Path, metavar="SVG", help="plot the writes through one more kill")
    parser.add_argument("--state", type=Path, help="keep the logs in this new directory")
    options = parser.parse_args()
    isolate()
    columns = {}
    acks: dict[str, list[float]] = {}
    with tempfile.TemporaryDirectory() as scratch:
        state = (options.state or Path(scratch)).resolve()
        for groups in options.groups:
            proxies = options.proxies or (8 if groups >= 30 else 2)
            product = Product(state / f"product-{groups}", groups, proxies, f"hz {options.server_hz}\n")
            if options.unreachable_after:
                product.dashboard_settings["sentinel_unreachable_after"] = options.unreachable_after
            systems: list[System] = [product]
            if not options.without_cluster:
                systems.append(RedisCluster(state / f"cluster-{groups}", groups))
            if options.with_sentinel:
                systems.append(RedisSentinel(state / f"sentinel-{groups}", groups))
            for system in systems:
                title = f"{system.name}, {groups} groups" if len(options.groups) > 1 else system.name
                columns[title] = measure(system, options, acks)
    show(columns)
    if options.plot:
        plot.draw(options.plot, acks)


if __name__ == "__main__":
    main()
