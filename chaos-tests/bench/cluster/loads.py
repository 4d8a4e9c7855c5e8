"""The loads of overload.py. Each runs once against a system with one group, and returns its figures."""

import contextlib
import csv
import dataclasses
import re
import socket
import statistics
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from links import OBSERVER, sleep_until
from resp import WAIT_MAX, Client, Refusal, call, encode, read
from systems import System, output

Figures = dict[str, float]

RECOVERY = "from its end to normal service, s"
BACKLOG = "replies that wait at the master, MB"
LATER_WAIT = "longest wait after the first burst, s"
ERRORS = "errors of the neighbour"
LONGEST_WAIT = "longest wait, ms"
MEDIAN_WAIT = "median wait, ms"
DURATION = "duration, s"
LARGE_SET = "SET of 500 kB, ms"
LARGE_GET = "GET of 500 kB, ms"
SLOW_SCRIPT = "script of 20 ms, ms"
PIPELINE = "pipeline of 100, ms"
SMALL_READS = "HGETALL, ms"
SMALL_DELETES = "DEL, ms"
CPU = "CPU, µs"
TIME = "time, µs"

LINK_MBITS = 100
SPIKE_CLIENTS = 40
SPIKE_SECONDS = 8
HOT_VALUE = "v" * 1_000_000
# The link needs 3.2 s for one reply to each client, without headers.
FIRST_BURST_SECONDS = 4
# Service is normal once no request has failed or exceeded this wait for CALM_SECONDS.
NORMAL_WAIT = 0.1
CALM_SECONDS = 2
BATCH_REQUESTS = 10_000
# SINTER of two disjoint sets of this size takes about 0.3 ms.
SET_MEMBERS = 4_000
IDLE_SECONDS = 1
NEIGHBOUR_PAUSE = 0.005
KEYS = 10_000
# Lua runs about this many empty loops in a millisecond.
LOOPS_PER_MS = 200_000
LARGE_VALUE = "v" * 500_000
CROWD_SAMPLES = 5
JOB_REQUESTS = 3_000
JOB_SECONDS = 1
SMALL_KEYS = 50_000


@dataclasses.dataclass
class Sample:
    began: float
    wait: float
    has_failed: bool


def probe(neighbour: Client, command: str) -> Sample:
    began, has_failed = time.monotonic(), False
    try:
        neighbour.call(command, "neighbour")
    except Refusal:
        has_failed = True
    sample = Sample(began, time.monotonic() - began, has_failed)
    time.sleep(NEIGHBOUR_PAUSE)
    return sample


def receives(connection: socket.socket, size: int, deadline: float) -> bool:
    """Returns true if `size` bytes arrive in time."""
    with contextlib.suppress(TimeoutError):
        while size and (left := deadline - time.monotonic()) > 0:
            connection.settimeout(left)
            chunk = connection.recv(min(size, 1 << 16))
            # A system that refused the load would seem to recover at once.
            if not chunk or chunk.startswith(b"-"):
                raise SystemExit(f"overload: a read of the hot key has failed: {chunk[:200]!r}")
            size -= len(chunk)
    return not size


def read_hot_key(addr: str, start: float) -> None:
    """Reads once a second, and reconnects if the reply takes longer than that."""
    size, client = len(f"${len(HOT_VALUE)}\r\n\r\n") + len(HOT_VALUE), Client(addr)
    for second in range(SPIKE_SECONDS):
        sleep_until(start + second)
        client.socket.sendall(encode("GET", "hot"))
        if not receives(client.socket, size, start + second + 1):
            client.close()
            client = Client(addr)
    client.close()


def watch_spike(neighbour: Client, start: float) -> Figures:
    normal_at = end = start + SPIKE_SECONDS
    samples = []
    while time.monotonic() < normal_at + CALM_SECONDS:
        samples.append(sample := probe(neighbour, "INCR"))
        if sample.has_failed or sample.wait > NORMAL_WAIT:
            normal_at = max(end, sample.began + sample.wait)
        if normal_at > end + WAIT_MAX:
            raise SystemExit(f"overload: service is not normal {WAIT_MAX} s after the spike")
    return {
        RECOVERY: normal_at - end,
        LATER_WAIT: max(it.wait for it in samples if it.began + it.wait > start + FIRST_BURST_SECONDS),
        ERRORS: sum(it.has_failed for it in samples),
    }


def peak_backlog(master: Client, watch: Future[Figures]) -> int:
    peak = 0
    while not watch.done():
        buffers = re.findall(r" omem=(\d+)", master.call("CLIENT", "LIST", "TYPE", "normal"))
        peak = max(peak, sum(map(int, buffers)))
        time.sleep(0.05)
    return peak


def spike(system: System) -> Figures:
    master, neighbour = Client(system.master(0), source=OBSERVER), Client(system.entry(0))
    master.call("SET", "hot", HOT_VALUE)
    neighbour.call("INCR", "neighbour")
    start = time.monotonic() + IDLE_SECONDS
    with ThreadPoolExecutor(SPIKE_CLIENTS + 1) as pool:
        readers = [pool.submit(read_hot_key, system.entry(0), start) for _ in range(SPIKE_CLIENTS)]
        watch = pool.submit(watch_spike, neighbour, start)
        backlog = peak_backlog(master, watch)
        for reader in readers:
            reader.result()
        return watch.result() | {BACKLOG: backlog / 1e6}


def batch(system: System) -> Figures:
    # Redis serves 16 KB of a client in each turn, so its waits depend on the request size: 64 bytes.
    keys = ("{batch}:members:1", "{batch}:members:2")
    for key in keys:
        call(system.master(0), "SADD", key, *(f"{key[-1]}:{number}" for number in range(SET_MEMBERS)))
    client, neighbour = Client(system.entry(0)), Client(system.entry(0))
    neighbour.call("INCR", "neighbour")
    time.sleep(IDLE_SECONDS)

    def run() -> float:
        began = time.monotonic()
        client.socket.sendall(encode("SINTER", *keys) * BATCH_REQUESTS)
        if any(read(client.file) != [] for _ in range(BATCH_REQUESTS)):
            raise SystemExit("overload: SINTER of disjoint sets has returned a wrong reply")
        return time.monotonic() - began

    with ThreadPoolExecutor(1) as pool:
        duration, samples = pool.submit(run), []
        time.sleep(NEIGHBOUR_PAUSE)
        while not duration.done():
            samples.append(probe(neighbour, "GET"))
    seconds, waits = duration.result(), [it.wait * 1e3 for it in samples]
    errors = sum(it.has_failed for it in samples)
    return {LONGEST_WAIT: max(waits), MEDIAN_WAIT: statistics.median(waits), ERRORS: errors, DURATION: seconds}


def script_call(system: System, millis: float) -> tuple[object, ...]:
    """Returns a request that keeps the master busy for about that long, and writes."""
    text = f"for i = 1, {int(millis * LOOPS_PER_MS)} do end return redis.call('INCR', KEYS[1])"
    return "EVALSHA", call(system.master(0), "SCRIPT", "LOAD", text), 1, "runs"


def exchange(client: Client, request: bytes, count: int = 1) -> float:
    """Returns the milliseconds until `count` replies have arrived."""
    began = time.monotonic()
    client.socket.sendall(request)
    for _ in range(count):
        read(client.file)
    return (time.monotonic() - began) * 1e3


@contextlib.contextmanager
def saturated(system: System, clients: int, words: tuple[object, ...]) -> Iterator[None]:
    command = ["redis-benchmark", *system.benchmark_flags(), "-c", clients, "-n", 10**7, "-q", *words]
    with subprocess.Popen([str(it) for it in command], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
        try:
            time.sleep(IDLE_SECONDS)
            yield
            if load.poll() is not None:
                raise SystemExit("overload: redis-benchmark has ended, so the master was not busy")
        finally:
            load.kill()


def crowd(system: System, clients: int) -> Figures:
    light, client = script_call(system, 0.1), Client(system.entry(0))
    probes = {
        LARGE_SET: (encode("SET", "large", LARGE_VALUE), 1),
        LARGE_GET: (encode("GET", "large"), 1),
        SLOW_SCRIPT: (encode(*script_call(system, 20)), 1),
        PIPELINE: (encode(*light) * 100, 100),
    }
    with saturated(system, clients, light):
        return {
            row: statistics.median(exchange(client, *sent) for _ in range(CROWD_SAMPLES)) for row, sent in probes.items()
        }


def killed_job(system: System) -> Figures:
    request, neighbour = encode(*script_call(system, 1)), Client(system.entry(0))

    def stream() -> float:
        job, until = Client(system.entry(0)), time.monotonic() + JOB_SECONDS
        job.socket.sendall(request * JOB_REQUESTS)
        while time.monotonic() < until:
            read(job.file)
            job.socket.sendall(request)
        job.close()
        return time.monotonic()

    with ThreadPoolExecutor(1) as pool:
        killed, samples = pool.submit(stream), []
        while not killed.done() or time.monotonic() < killed.result() + JOB_SECONDS:
            samples.append(probe(neighbour, "INCR"))
    waits = [it.wait * 1e3 for it in samples if it.began + it.wait > killed.result()]
    return {LONGEST_WAIT: max(waits), ERRORS: sum(it.has_failed for it in samples)}


def small_keys(system: System) -> Figures:
    def run(command: str, *arguments: str) -> float:
        file = system.state / command
        if not file.exists():
            file.write_bytes(b"".join(encode(command, f"small:{number}", *arguments) for number in range(SMALL_KEYS)))
        return piped(system, file, SMALL_KEYS) * 1e3

    run("HSET", "field", "value")
    return {SMALL_READS: run("HGETALL"), SMALL_DELETES: run("DEL")}


def requests(system: System, command: str, clients: int, pipeline: int, count: int) -> Figures:
    flags = f"-t {command} -d 64 -r {KEYS} -c {clients} -P {pipeline} -n {count} --csv".split()
    before = system.cpu_seconds()["proxy"]
    (result,) = csv.DictReader(output("redis-benchmark", *system.benchmark_flags(), *flags).splitlines())
    return {CPU: (system.cpu_seconds()["proxy"] - before) * 1e6 / count, TIME: 1e6 / float(result["rps"])}


def pipe(system: System, passes: int) -> Figures:
    """Writes each key of `requests` that many times."""
    file = system.state / f"pipe-{passes}"
    if not file.exists():
        file.write_bytes(b"".join(encode("SET", f"key:{number:012}", "v" * 64) for number in range(KEYS)) * passes)
    return {TIME: piped(system, file, KEYS * passes) * 1e6 / (KEYS * passes)}


def piped(system: System, file: Path, count: int) -> float:
    """Returns the seconds that `redis-cli --pipe` needs for the `count` requests of a file."""
    with file.open() as given:
        command, began = ["redis-cli", *system.benchmark_flags(), "--pipe"], time.monotonic()
        done = subprocess.run(command, stdin=given, capture_output=True, text=True, check=False)
        seconds = time.monotonic() - began
    if f"errors: 0, replies: {count}\n" not in done.stdout:
        raise SystemExit(f"overload: redis-cli --pipe has failed: {done.stdout[-500:]}{done.stderr[-500:]}")
    return seconds
