"""A minimal blocking Redis client, and waiting."""

import socket
import ssl
import time
from collections.abc import Callable
from typing import Any

WAIT_MAX = 120


class Refusal(Exception):
    """An error reply."""


def encode(*words: object) -> bytes:
    parts = [str(it).encode() for it in words]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in parts)


def read(file: Any) -> Any:
    """Reads one reply."""
    line = file.readline()
    kind, rest = line[:1], line[1:-2].decode()
    if kind == b"*":
        return [read(file) for _ in range(int(rest))]
    if kind == b"$":
        return None if rest == "-1" else file.read(int(rest) + 2)[:-2].decode()
    if kind == b"-":
        raise Refusal(rest)
    if not kind:
        raise ConnectionError("the connection was closed")
    return int(rest) if kind == b":" else rest


class Client:
    # Set by a benchmark whose processes all speak TLS.
    tls: ssl.SSLContext | None = None

    def __init__(self, addr: str, timeout: float = WAIT_MAX, source: str = "") -> None:
        host, port = addr.split(":")
        self.socket = socket.create_connection((host, int(port)), timeout, (source, 0) if source else None)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.tls:
            self.socket = self.tls.wrap_socket(self.socket, server_hostname=host)
        self.file = self.socket.makefile("rb")

    def call(self, *words: object) -> Any:
        self.socket.sendall(encode(*words))
        return read(self.file)

    def close(self) -> None:
        self.file.close()
        self.socket.close()


def call(addr: str, *words: object) -> Any:
    """Runs one command on a new connection."""
    return Client(addr, 10).call(*words)


def until(what: str, test: Callable[[], object], seconds: float = WAIT_MAX) -> None:
    """Waits until `test` is true. A process that does not answer yet counts as false."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        try:
            if test():
                return
        except (OSError, Refusal):
            pass
        time.sleep(0.2)
    raise SystemExit(f"bench: timed out waiting until {what}")
