#!/usr/bin/env python3
"""Measures the default settings beside one Redis that syncs each write, and prints a Markdown table.

Both use TLS and the same disk, and take turns. That is repeated with a disk whose fsync takes 2 ms
longer. It runs in namespaces of its own, so it needs root or unprivileged user namespaces. BIN is
the directory of the programs.
"""

import argparse
import contextlib
import csv
import os
import re
import ssl
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import resp
from main import isolate
from resp import Client, call, until
from systems import BIN, ROOT, SENTINELS, OneRedis, Product, System, bound_to, host_of, output

LOCAL, SLOW = "local", "slow"
DELAY_MICROS = 2000
ONE_REDIS = "127.1.9.1:6379"
PROXY_TLS_PORT = 19443
# The number of keys for each size of values. A GET must find a value of its own size.
KEYS = {64: 100_000, 4096: 5_000}


class Load(NamedTuple):
    title: str
    command: str
    clients: int = 50
    pipeline: int = 1
    size: int = 64
    # The least ratio to one Redis, on the local disk and on the slow one.
    goals: tuple[float | None, float | None] = (None, None)
    # What else happens meanwhile: "writes" or "rewrite".
    beside: str = ""


LOADS = {
    "set-1": Load("SET, 50 clients", "set", goals=(1.0, 1.5)),
    "set-16": Load("SET, pipelines of 16", "set", pipeline=16, goals=(1.0, 1.0)),
    "get-1": Load("GET, 50 clients", "get", goals=(1.0, None)),
    "get-16": Load("GET, pipelines of 16", "get", pipeline=16, goals=(0.9, None)),
    "set-one-client": Load("SET, one client", "set", clients=1),
    "get-one-client": Load("GET, one client", "get", clients=1),
    "get-beside-set": Load("GET of 25 clients, beside 25 that write", "get", clients=25, beside="writes"),
    "rewrite": Load("SET during a rewrite, 99th percentile in ms", "set", beside="rewrite"),
    "set-4k": Load("SET of 4 kB, 50 clients", "set", size=4096),
    "get-4k": Load("GET of 4 kB, 50 clients", "get", size=4096),
}


class Files:
    """A certificate for all processes, and the library of the slow disk."""

    def __init__(self, folder: Path) -> None:
        self.ca, self.cert, self.key = (folder / it for it in ("ca.pem", "host.pem", "host.key"))
        self.library = folder / "slow_disk.so"
        addrs = ["127.1.1.1", "127.1.1.2", "127.3.0.1", ONE_REDIS, *SENTINELS]
        names = "subjectAltName=" + ",".join(f"IP:{host_of(it)}" for it in addrs)
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365".split()
        ca_key = folder / "ca.key"
        output(*request, "-subj", "/CN=ca", "-addext", "keyUsage=keyCertSign", "-keyout", ca_key, "-out", self.ca)
        signed = ["-CA", self.ca, "-CAkey", ca_key, "-addext", "basicConstraints=CA:false", "-addext", names]
        output(*request, "-subj", "/CN=host", *signed, "-keyout", self.key, "-out", self.cert)
        source = Path(__file__).with_name("slow_disk.c")
        output("cc", "-O2", "-shared", "-fPIC", f"-DDELAY_MICROS={DELAY_MICROS}", "-o", self.library, source)

    def settings(self) -> dict[str, object]:
        return {"tls_redis": "on", "tls_ca_file": self.ca, "tls_cert_file": self.cert, "tls_key_file": self.key}

    def conf(self, name: str, addr: str) -> str:
        """Returns a file of conf/ for a server or a sentinel that speaks only TLS."""
        text = bound_to(addr, (ROOT / "conf" / name).read_text())
        text += f"port 0\ntls-port {addr.partition(':')[2]}\ntls-replication yes\ntls-auth-clients no\n"
        return text + f"tls-ca-cert-file {self.ca}\ntls-cert-file {self.cert}\ntls-key-file {self.key}\n"

    def server_conf(self, addr: str) -> str:
        # Otherwise a rewrite would hit some rounds of any load.
        return self.conf("server.conf", addr) + f"bind-source-addr {host_of(addr)}\nauto-aof-rewrite-percentage 0\n"

    def on_disk(self, disk: str) -> list[str]:
        """Returns the command that runs a server on a disk."""
        return ["env", f"LD_PRELOAD={self.library}"] if disk == SLOW else ["env"]


class Defaults(Product):
    """One group, whose files and description say nothing about durability."""

    def __init__(self, state: Path, files: Files, disk: str, workers: int) -> None:
        super().__init__(state, groups=1, proxies=1)
        self.files, self.disk, self.workers, self.description = files, disk, [workers], ""
        self.dashboard_settings |= files.settings()
        self.proxy_settings = {"product_name": self.proxy_settings["product_name"], **files.settings()}
        self.proxy_settings["proxy_tls_addr"] = self.entry(0)

    def start_sentinels(self) -> None:
        for addr in self.sentinels:
            conf = self.write(f"sentinel-{addr}", self.files.conf("sentinel.conf", addr))
            self.spawn(f"sentinel-{addr}", BIN / "codis-sentinel", conf)

    def start_servers(self, more: str) -> None:
        variables = [f"CODIS_SENTINELS={','.join(self.sentinels)}", "CODIS_TLS_REDIS=on"]
        for addr in self.pairs[0]:
            conf = self.write(addr, self.files.server_conf(addr) + more.format(host=host_of(addr)))
            start = [BIN / "codis-server-start", conf, "--state-dir", self.state / addr / "data"]
            (self.state / addr / "data").mkdir()
            self.spawn(addr, *self.files.on_disk(self.disk), *variables, *start)
        until("the servers run", lambda: all(call(it, "ROLE") for it in self.pairs[0]))

    def entry(self, group: int) -> str:
        return f"{host_of(self.proxy)}:{PROXY_TLS_PORT}"


class SyncingRedis(OneRedis):
    def __init__(self, state: Path, files: Files, disk: str) -> None:
        super().__init__(state)
        self.files, self.disk, self.pairs = files, disk, [[ONE_REDIS]]

    def start(self) -> None:
        conf = self.write(ONE_REDIS, self.files.server_conf(ONE_REDIS) + "appendfsync always\n")
        self.spawn(ONE_REDIS, *self.files.on_disk(self.disk), "redis-server", conf)
        until("the server runs", lambda: call(ONE_REDIS, "PING"))


def benchmark(system: System, load: Load, count: int) -> list[str]:
    host, port = system.entry(0).split(":")
    flags = f"-t {load.command} -d {load.size} -r {KEYS[load.size]} -c {load.clients} -P {load.pipeline} -n {count}"
    return ["redis-benchmark", "--tls", "--insecure", "-h", host, "-p", port, "--csv", *flags.split()]


@contextlib.contextmanager
def loaded(system: System, load: Load) -> Iterator[None]:
    command = benchmark(system, load, 10**9)
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as clients:
        try:
            yield
            if clients.poll() is not None:
                raise SystemExit(f"durable: a client of {system.name} has received an error; run {' '.join(command)}")
        finally:
            clients.kill()


@contextlib.contextmanager
def rewriting(system: System) -> Iterator[None]:
    """Has the master rewrite its append-only file again and again."""
    master, is_over = Client(system.master(0)), threading.Event()

    def is_idle() -> bool:
        return "aof_rewrite_in_progress:0" in master.call("INFO", "persistence")

    def repeat() -> None:
        while not is_over.wait(0.02):
            if is_idle():
                master.call("BGREWRITEAOF")

    master.call("BGREWRITEAOF")
    (thread := threading.Thread(target=repeat)).start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()
    until("the rewrite has ended", is_idle)


def rate(system: System, load: Load, seconds: float) -> float:
    """Returns the requests per second, counted at the master. redis-benchmark would include its handshakes."""
    master = Client(system.master(0))

    def sample() -> tuple[int, float]:
        calls = re.findall(rf"cmdstat_{load.command}:calls=(\d+)", master.call("INFO", "commandstats"))
        return sum(map(int, calls)), time.monotonic()

    with contextlib.ExitStack() as running:
        running.callback(master.close)
        before, _ = sample()
        running.enter_context(loaded(system, load))
        if load.beside == "writes":
            running.enter_context(loaded(system, load._replace(command="set")))
        until("the clients have connected", lambda: sample()[0] > before + 3 * load.clients * load.pipeline)
        time.sleep(seconds / 4)
        first, began = sample()
        time.sleep(seconds)
        last, ended = sample()
    return (last - first) / (ended - began)


def run(system: System, load: Load, seconds: float) -> float:
    """Returns the figure of a load."""
    if load.beside != "rewrite":
        return rate(system, load, seconds)
    # The first request of each client waits for its handshake, and must not reach the percentile.
    command = benchmark(system, load, int(load.clients * max(300, 400 * seconds)))
    with rewriting(system):
        (result,) = csv.DictReader(output(*command).splitlines())
    return float(result["p99_latency_ms"])


def fill(system: System, size: int) -> None:
    """Gives each key of redis-benchmark a value."""
    client, step = Client(system.entry(0)), 1_000_000 // (size + 100)
    for first in range(0, KEYS[size], step):
        client.call("MSET", *(it for number in range(first, first + step) for it in (f"key:{number:012}", "v" * size)))
    client.close()


def compare(systems: list[System], load: Load, options: argparse.Namespace) -> list[list[float]]:
    """Returns the figures of each system."""
    figures: list[list[float]] = [[] for _ in systems]
    for number in range(options.rounds):
        for system, own in list(zip(systems, figures, strict=True))[:: -1 if number % 2 else 1]:
            own.append(run(system, load, options.seconds))
    return figures


def figure(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}"


def show(load: Load, disk: str, ours: list[float], theirs: list[float]) -> None:
    ratios = sorted(a / b for a, b in zip(ours, theirs, strict=True))
    ratio, goal = statistics.median(ratios), load.goals[disk == SLOW]
    medians = [figure(statistics.median(it)) for it in (ours, theirs)]
    verdict = f"{goal}: {'met' if ratio >= goal else 'MISSED'}" if goal else ""
    cells = [load.title, disk, *medians, f"{ratio:.2f} ({ratios[0]:.2f} - {ratios[-1]:.2f})", verdict]
    print(f"| {' | '.join(cells)} |", flush=True)


def check_durability(product: Defaults) -> None:
    """A master that does not sync would give figures that only look good."""
    master = product.master(0)
    values = {it: call(it, "CONFIG", "GET", "appendfsync")[1] for it in product.pairs[0]}
    print(f"durable: {product.disk} disk, master {master}, appendfsync {values}", file=sys.stderr)
    if values[master] != "always":
        raise SystemExit("durable: the master of the product does not sync before it replies")


def measure(state: Path, files: Files, disk: str, options: argparse.Namespace) -> None:
    """Prints the rows of one disk."""
    product = Defaults(state / f"product-{disk}", files, disk, options.workers)
    systems: list[System] = [product, SyncingRedis(state / f"redis-{disk}", files, disk)]
    loads = [it for name, it in LOADS.items() if name in options.parts]
    # Reads alone never reach the disk.
    loads = [it for it in loads if disk == LOCAL or it.command == "set" or it.beside]
    size = 0
    with contextlib.ExitStack() as running:
        for system in systems:
            running.callback(system.stop)
            system.start()
            until(f"{system.name} is redundant", system.is_redundant)
        for load in loads:
            if load.size != size:
                size = load.size
                for system in systems:
                    fill(system, size)
            show(load, disk, *compare(systems, load, options))
        check_durability(product)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="3 rounds of 0.5 s, in about two minutes")
    parser.add_argument("--parts", nargs="+", default=LOADS, choices=LOADS)
    parser.add_argument("--disks", nargs="+", default=[LOCAL, SLOW], choices=[LOCAL, SLOW])
    parser.add_argument("--rounds", type=int, choices=range(1, 101), metavar="N", help="default: 7")
    parser.add_argument("--workers", type=int, default=1, choices=range(1, 65), metavar="N", help="of the proxy")
    parser.add_argument("--dir", type=Path, default=Path("/var/tmp"), help="on the disk to measure; default: /var/tmp")
    options = parser.parse_args()
    options.rounds, options.seconds = options.rounds or (3 if options.quick else 7), 0.5 if options.quick else 2
    isolate()
    with tempfile.TemporaryDirectory(dir=options.dir.resolve()) as scratch:
        files = Files(Path(scratch))
        resp.Client.tls = ssl.create_default_context(cafile=files.ca)
        os.environ |= {f"CODIS_{key.upper()}": str(value) for key, value in files.settings().items()}
        print(f"| Requests a second | Disk | {Product.name} | {OneRedis.name} | Ratio | Target |\n" + "|---" * 6 + "|")
        for disk in options.disks:
            measure(Path(scratch), files, disk, options)


if __name__ == "__main__":
    main()
