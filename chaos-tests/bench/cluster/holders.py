"""Simulated proxies. They load the sentinels as real ones do, and have no clients.

Each subscribes to the topology, renews a lease for every group three times per lease, and releases
one when a reply shows a vote.
"""

import io
import multiprocessing
import re
import selectors
import time
from typing import Any

from resp import Client, Refusal, call, encode, read
from systems import Product, System

PERIOD = 0.5 / 3
RETRY = 0.02
# No fence is raised while the benchmark runs, so any high revision is current.
REVISION = "1000000.0"


class Session:
    """The connection of one holder to one sentinel."""

    def __init__(self, sentinel: str, holder: str, names: list[str]) -> None:
        self.socket, self.holder = Client(sentinel).socket, holder
        self.claims = dict.fromkeys(names, ("TABLE", f"0/{REVISION}/3"))
        self.changed = set(names)
        self.refused: set[str] = set()
        self.unread = b""
        # None while a request is in flight.
        self.due: float | None = 0.0
        self.sent = 0.0

    def send(self, now: float) -> None:
        words = [word for name in self.changed for word in (self.claims[name][0], name, self.claims[name][1])]
        self.socket.sendall(encode("SENTINEL", "LEASE", self.holder, time.monotonic_ns(), "CHANGES", *words))
        self.changed, self.due, self.sent = set(), None, now

    def receive(self) -> None:
        self.unread += self.socket.recv(1 << 20)
        if rows := self.take_rows():
            self.note(rows)
        if not self.unread:
            self.due = self.sent + (0 if self.changed else RETRY if self.refused else PERIOD)

    def take_rows(self) -> Any:
        count = re.match(rb"\*(\d+)\r\n", self.unread)
        if self.unread.startswith(b"-"):
            raise Refusal(self.unread)
        # Each row has 13 lines: its length, and six strings.
        if not count or self.unread.count(b"\r\n") < 1 + 13 * int(count[1]):
            return None
        rows, self.unread = read(io.BytesIO(self.unread)), b""
        return rows

    def note(self, rows: Any) -> None:
        for name, verdict, _, epoch, vote, _ in rows:
            has_vote = int(vote) > int(epoch) and verdict != "granted"
            claim = ("FENCED", vote) if has_vote else ("TABLE", f"{epoch}/{REVISION}/3")
            if claim != self.claims[name]:
                self.claims[name] = claim
                self.changed.add(name)
            (self.refused.discard if verdict == "granted" else self.refused.add)(name)


def run(sentinels: list[str], count: int, ready: Any) -> None:
    names = [it[1] for it in call(sentinels[0], "SENTINEL", "MASTERS")]
    sessions = [Session(it, f"simulated-{number}+sync", names) for number in range(count) for it in sentinels]
    selector = selectors.DefaultSelector()
    for session in sessions:
        selector.register(session.socket, selectors.EVENT_READ, session.receive)
    for subscriber in [Client(it) for it in sentinels * count]:
        subscriber.call("SUBSCRIBE", "+topology")
        selector.register(subscriber.socket, selectors.EVENT_READ, lambda it=subscriber: it.socket.recv(1 << 20))
    while True:
        now = time.monotonic()
        for session in sessions:
            if session.due is not None and session.due <= now:
                session.send(now)
        if not ready.is_set() and not any(it.refused or it.changed or it.due is None for it in sessions[-3:]):
            ready.set()
        time.sleep(0.005)
        for key, _ in selector.select(0):
            key.data()


class Holders:
    """Runs `count` simulated proxies beside a product."""

    def __init__(self, system: System, count: int) -> None:
        self.ready = multiprocessing.Event()
        self.process = None
        if isinstance(system, Product) and count:
            self.process = multiprocessing.Process(target=run, args=(system.sentinels, count, self.ready))

    def __enter__(self) -> None:
        if self.process:
            self.process.start()
            if not self.ready.wait(60):
                raise SystemExit("bench-cluster: the simulated proxies got no leases")

    def __exit__(self, *_: object) -> None:
        if self.process:
            has_ended = not self.process.is_alive()
            self.process.kill()
            if has_ended:
                raise SystemExit("bench-cluster: the simulated proxies have failed")
