"""Clients that know which values each of their keys may have."""

import random
import socket
import ssl
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from common import Failure, in_background
from pods import Pod

CLIENTS = 4
KEYS = 500
PAUSE_SECONDS = 0.02


@dataclass(frozen=True)
class Endpoint:
    """How a client reaches one proxy."""

    pod: Pod
    port: int
    password: str = ""
    tls: ssl.SSLContext | None = None
    name: str | None = None


class Refused(Exception):
    """An error reply."""


class Connection:
    def __init__(self, proxy: Endpoint) -> None:
        link = socket.create_connection((proxy.pod.address, proxy.port), timeout=20)
        if proxy.tls:
            link = proxy.tls.wrap_socket(link, server_hostname=proxy.name)
        self._stream = link.makefile("rwb")
        link.close()
        if proxy.password:
            self.call("AUTH", proxy.password)

    def call(self, *words: str) -> str | None:
        parts = "".join(f"${len(word.encode())}\r\n{word}\r\n" for word in words)
        self._stream.write(f"*{len(words)}\r\n{parts}".encode())
        self._stream.flush()
        line = self._line()
        if line.startswith("-"):
            raise Refused(line)
        if line == "$-1":
            return None
        return self._line() if line.startswith("$") else line[1:]

    def _line(self) -> str:
        line = self._stream.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the connection was closed")
        return line[:-2].decode()


class Client:
    """The only writer of its keys. Like a client of a service, it connects to a ready proxy."""

    def __init__(self, number: int, proxies: Callable[[], list[Endpoint]]) -> None:
        self.writes = 0
        self.errors: list[str] = []
        self.must_verify = threading.Event()
        self._number, self._proxies = number, proxies
        self._random = random.Random(number)
        self._keys = [f"client-{number}:{index}" for index in range(KEYS)]
        self._acknowledged: dict[str, str] = {}
        # A write without an answer may take effect at any later time.
        self._unanswered: dict[str, set[str]] = {key: set() for key in self._keys}
        self._serial = 0

    def work(self) -> None:
        while True:
            time.sleep(0.1)
            proxies = sorted(self._proxies(), key=lambda proxy: proxy.pod.name)
            if not proxies:
                continue
            proxy = proxies[self._number % len(proxies)]
            try:
                self._use(Connection(proxy), proxies)
            except (OSError, Refused) as error:
                # A proxy that stops closes its connections.
                if not proxy.pod.is_stopping:
                    now = time.strftime("%H:%M:%S", time.gmtime())
                    self.errors.append(f"{now} at {proxy.pod.name}: {error}")

    def _use(self, connection: Connection, proxies: list[Endpoint]) -> None:
        """Returns when there is another proxy, so that each has clients."""
        for key in self._keys:
            if key not in self._acknowledged:
                self._write(connection, key)
        while len(self._proxies()) <= len(proxies):
            time.sleep(PAUSE_SECONDS)
            if self.must_verify.is_set():
                for key in self._keys:
                    self._read(connection, key)
                self.must_verify.clear()
            # Reading first leaves no lost write hidden by a later one.
            key = self._random.choice(self._keys)
            self._read(connection, key)
            self._write(connection, key)

    def _write(self, connection: Connection, key: str) -> None:
        self._serial += 1
        value = str(self._serial)
        self._unanswered[key].add(value)
        connection.call("SET", key, value)
        self._unanswered[key].remove(value)
        self._acknowledged[key] = value
        self.writes += 1

    def _read(self, connection: Connection, key: str) -> None:
        value, expected = connection.call("GET", key), self._acknowledged[key]
        if value != expected and value not in self._unanswered[key]:
            raise Failure(f"{key} is {value or 'missing'}, but {expected} was acknowledged")


class Clients:
    def __init__(self, proxies: Callable[[], list[Endpoint]]) -> None:
        self._all = [Client(number, proxies) for number in range(CLIENTS)]
        for client in self._all:
            in_background(client.work)

    def verify(self) -> None:
        """Makes each client read all its keys."""
        for client in self._all:
            client.must_verify.set()

    def unverified(self) -> str | None:
        late = [client for client in self._all if client.must_verify.is_set()]
        return f"a client cannot read its keys: {late[0].errors[-1:]}" if late else None

    def take_writes(self) -> int:
        """Returns the number of acknowledged writes since the last call."""
        writes = 0
        for client in self._all:
            writes, client.writes = writes + client.writes, 0
        return writes

    def take_errors(self) -> list[str]:
        errors = []
        for client in self._all:
            taken, client.errors = client.errors, []
            errors += taken
        return sorted(errors)
