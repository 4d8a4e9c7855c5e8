#!/usr/bin/env python3
"""Measures the backups of one large group, each beside its baseline, and prints a Markdown table.

It runs in namespaces of its own, so it needs root or unprivileged user namespaces.
"""

import argparse
import functools
import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "cluster"))

import backup_day
import options
from resp import Client, call, until
from seed import Seed
from systems import BIN, DASHBOARD, Product, cpu_clock, host_of, output, unshared

WAIT_MAX = 900
ROUNDS = 3
WRITES = 200_000
ADMIN = [str(BIN / "codis-admin"), f"--dashboard={DASHBOARD}"]


class Filled(Product):
    """One group, whose master starts from the seed."""

    def __init__(self, state: Path, size: int) -> None:
        super().__init__(state, 1, 2)
        self.seed = Seed(state / "seed", size)

    def write(self, name: str, text: str) -> Path:
        path = super().write(name, text)
        if name == self.pairs[0][0]:
            self.seed.install(path.parent)
        return path

    def replica(self) -> str:
        return next(it for it in self.pairs[0] if it != self.master(0))


def row(what: str, ours: float, baseline: str, theirs: float) -> None:
    print(f"| {what} | {ours:.1f} | {baseline} | {theirs:.1f} | {ours / theirs:.2g} |", flush=True)


def timed(*command: object) -> tuple[float, float]:
    """Returns the seconds and the peak MB of a command, without its temporary server."""
    began, kib = time.monotonic(), 0
    with tempfile.TemporaryFile("w+") as log, subprocess.Popen(list(map(str, command)), stdout=log, stderr=log) as child:
        while child.poll() is None:
            if peak := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{child.pid}/status").read_text()):
                kib = int(peak[1])
            time.sleep(0.02)
        if child.returncode:
            log.seek(0)
            raise OSError(f"{command[0]}: {log.read()}")
    return time.monotonic() - began, kib * 1024 / 1e6


def longest_write(product: Filled, event: Callable[[], object]) -> float:
    """Returns the milliseconds of one client's slowest write during an event."""
    client, thread, longest = Client(product.proxy), threading.Thread(target=event), 0.0
    thread.start()
    while thread.is_alive():
        began = time.monotonic()
        client.call("SET", "probe", 1)
        longest = max(longest, time.monotonic() - began)
        time.sleep(0.002)
    return longest * 1000


def create(product: Filled) -> None:
    target = product.state / "backups"
    ours, theirs, file = [], [], product.state / "plain.rdb"
    for _ in range(ROUNDS):
        theirs.append(timed("redis-cli", "-h", host_of(product.replica()), "--rdb", file)[0])
        file.unlink()
        ours.append(timed(*ADMIN, "backup", "create", target))
        output(*ADMIN, "backup", "prune", target, "--keep=1", "--confirm")
    what = f"`create` in {max(it[1] for it in ours):.0f} MB, s"
    row(what, statistics.median(it[0] for it in ours), "`redis-cli --rdb`", statistics.median(theirs))


def pause(product: Filled) -> None:
    made: dict[str, int] = {}

    def cut() -> None:
        with tempfile.TemporaryDirectory(dir=product.state) as target:
            made.update(json.loads(output(*ADMIN, "backup", "create", target, "--output=json")))

    ours = longest_write(product, cut)
    theirs = longest_write(product, lambda: product.admin("group", "promote", "1", product.replica()))
    row("pause of `create`, ms", made["paused_us"] / 1000, "a switchover", theirs)
    row("longest write during `create`, ms", ours, "a switchover", theirs)
    until("the group has two copies", product.is_redundant, WAIT_MAX)


def follow(product: Filled) -> None:
    """Compares the CPU time of the server that a follower or another replica reads."""
    source = product.replica()

    def cost() -> float:
        clock = cpu_clock(product.processes[source].pid)
        before = time.clock_gettime(clock)
        output("redis-benchmark", *product.benchmark_flags(), "-n", WRITES, "-t", "set", "-d", 1000, "-r", 1000)
        return (time.clock_gettime(clock) - before) * 1e6 / WRITES

    target = product.state / "followed"
    conf = product.write("extra", f'bind 127.4.0.1\nsave ""\nrepl-diskless-load swapdb\nreplicaof {host_of(source)} 6379\n')
    product.spawn("extra", "redis-server", conf)
    until("the replica is in sync", lambda: call("127.4.0.1:6379", "ROLE")[3] == "connected", WAIT_MAX)
    theirs = statistics.median(cost() for _ in range(ROUNDS))
    product.processes["extra"].kill()
    product.spawn("extra", *ADMIN, "backup", "follow", target)
    until("the follower has a base", lambda: list(target.glob("*/segments/*")), WAIT_MAX)
    ours = statistics.median(cost() for _ in range(ROUNDS))
    product.processes["extra"].kill()
    row("CPU of the server under `follow`, µs per SET", ours, "one more replica", theirs)


def is_empty(server: str) -> bool:
    return call(server, "DBSIZE") == 0 and "lazyfree_pending_objects:0" in call(server, "INFO", "memory")


def restore(released: Path, product: Filled) -> None:
    target = product.state / "restored"
    output(*ADMIN, "backup", "create", target)

    def into_empty(folder: Path, *words: object) -> tuple[float, float]:
        call(product.master(0), "FLUSHALL", "ASYNC")
        for server in product.pairs[0]:
            until("the keys are freed", functools.partial(is_empty, server), WAIT_MAX)
        until("the group has two copies", product.is_redundant, WAIT_MAX)
        return timed(folder / "codis-admin", *ADMIN[1:], *words)

    for words in (("import", "run", next(target.glob("*/group-1.rdb"))), ("backup", "restore", target, "--confirm")):
        (ours, memory), (theirs, _) = (into_empty(it, *words) for it in (BIN, released))
        row(f"`{words[0]} {words[1]}` in {memory:.0f} MB, s", ours, "the last release", theirs)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--size", type=options.size, default="3GB", help="the memory of the keys")
    parser.add_argument("--released", type=Path, required=True, help="the folder of the last release's programs")
    names = ["day", "create", "pause", "follow", "restore"]
    parser.add_argument("--rows", nargs="+", choices=names, default=names)
    given = parser.parse_args()
    if os.getpid() != 1:
        with tempfile.TemporaryDirectory(prefix="bench-backups-", dir=options.TARGET) as state:
            if "day" in given.rows:
                backup_day.generate(Path(state))
            return subprocess.run(unshared(), env=os.environ | {"TMPDIR": state}, check=False).returncode
    output("ip", "link", "set", "lo", "up")
    print("| | Figure | Baseline | Its figure | Ratio |\n|---|---|---|---|---|")
    folder, released = Path(os.environ["TMPDIR"]), given.released.resolve()
    if "day" in given.rows:
        for what, ours, theirs in backup_day.measure(folder, released):
            row(what, ours, "the last release, scaled", theirs)
    steps: list[Callable[[Filled], None]] = [create, pause, follow, functools.partial(restore, released)]
    if chosen := [step for name, step in zip(names[1:], steps, strict=True) if name in given.rows]:
        product = Filled(folder, given.size)
        product.start()
        until("the group has two copies", product.is_redundant, WAIT_MAX)
        for step in chosen:
            step(product)
    return 0


if __name__ == "__main__":
    sys.exit(main())
