#!/usr/bin/python3
"""Clients that write through the proxies and remember every acknowledged write.

  load.py SECONDS PROXY...     writes for so long, reads everything back, and prints the result as JSON

The keys begin with `codis-drill:` and expire after ten minutes. CODIS_SESSION_AUTH is the
password of the proxies. A PROXY is HOST:PORT, or rediss://HOST:PORT with the CA in CODIS_TLS_CA_FILE and
optionally a client certificate in CODIS_TLS_CERT_FILE and CODIS_TLS_KEY_FILE.
"""

import json
import os
import socket
import ssl
import sys
import threading
import time

TIMEOUT_SECONDS = 10
KEY_SECONDS = 600
PIPELINE = 200


class Refused(Exception):
    """The server answered with an error."""


class Connection:
    """One connection to a proxy."""

    def __init__(self, address):
        host, port = address.removeprefix("rediss://").split(":")
        self.socket = socket.create_connection((host, int(port)), timeout=TIMEOUT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if address.startswith("rediss://"):
            context = ssl.create_default_context(cafile=os.environ.get("CODIS_TLS_CA_FILE"))
            if os.environ.get("CODIS_TLS_CERT_FILE"):
                context.load_cert_chain(os.environ["CODIS_TLS_CERT_FILE"], os.environ.get("CODIS_TLS_KEY_FILE"))
            self.socket = context.wrap_socket(self.socket, server_hostname=host)
        self.replies = self.socket.makefile("rb")
        if os.environ.get("CODIS_SESSION_AUTH"):
            self.call("AUTH", os.environ["CODIS_SESSION_AUTH"])

    def call(self, *words):
        self.send(*words)
        return self.reply()

    def send(self, *words):
        parts = [f"*{len(words)}\r\n".encode()]
        for word in words:
            data = str(word).encode()
            parts.append(b"$%d\r\n%s\r\n" % (len(data), data))
        self.socket.sendall(b"".join(parts))

    def reply(self):
        line = self.replies.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the proxy closed the connection")
        if line[:1] == b"-":
            raise Refused(line[1:].decode().strip())
        if line[:1] != b"$":
            return line[1:].decode().strip()
        length = int(line[1:])
        return None if length < 0 else self.replies.read(length + 2)[:-2].decode()

    def close(self):
        self.replies.close()
        self.socket.close()


class Client(threading.Thread):
    """Writes a new key every few milliseconds, and switches to the next proxy if one closes."""

    def __init__(self, run_id, number, proxies, pause, key_seconds):
        super().__init__(daemon=True)
        self.run_id = run_id
        self.number = number
        self.proxies = proxies
        self.pause = pause
        self.key_seconds = key_seconds
        self.is_over = threading.Event()
        self.acknowledged = []
        self.errors = []
        # When it started, when writes were acknowledged, and when it stopped.
        self.ends = []

    def run(self):
        connection, turn, count = None, self.number, 0
        self.ends.append(time.monotonic())
        while not self.is_over.is_set():
            count += 1
            key = f"codis-drill:{self.run_id}:{self.number}:{count}"
            try:
                if connection is None:
                    connection = Connection(self.proxies[turn % len(self.proxies)])
                try:
                    connection.call("SET", key, count, "EX", self.key_seconds)
                except (ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError):
                    # Common clients do the same: a proxy that stops closes idle connections.
                    turn += 1
                    connection = Connection(self.proxies[turn % len(self.proxies)])
                    connection.call("SET", key, count, "EX", self.key_seconds)
                self.acknowledged.append((key, str(count)))
                self.ends.append(time.monotonic())
            except Refused as error:
                self.errors.append((time.time(), str(error)))
            except OSError as error:
                self.errors.append((time.time(), str(error)))
                connection = None
                turn += 1
            self.is_over.wait(self.pause)
        self.ends.append(time.monotonic())
        if connection:
            connection.close()


class Load:
    """Some clients at once: `with Load(proxies) as load: ...`."""

    def __init__(self, proxies, clients=4, pause=0.005, key_seconds=KEY_SECONDS):
        self.proxies = proxies
        run_id = f"{os.getpid()}-{time.time_ns()}"
        self.clients = [Client(run_id, number, proxies, pause, key_seconds) for number in range(clients)]

    def __enter__(self):
        for client in self.clients:
            client.start()
        return self

    def __exit__(self, *_):
        for client in self.clients:
            client.is_over.set()
        for client in self.clients:
            client.join()

    @property
    def errors(self):
        return sorted(error for client in self.clients for error in client.errors)

    def longest_pause(self):
        """The longest time in which a client had no write acknowledged: its keys are in all groups."""
        return max(
            after - before
            for client in self.clients
            for before, after in zip(client.ends, client.ends[1:])
        )

    def lost(self):
        """Acknowledged writes that the product does not have. Call it when the load is over."""
        connection = self.connect()
        writes = [write for client in self.clients for write in client.acknowledged]
        missing = []
        for start in range(0, len(writes), PIPELINE):
            batch = writes[start : start + PIPELINE]
            for key, _ in batch:
                connection.send("GET", key)
            missing += [key for key, value in batch if connection.reply() != value]
        connection.close()
        return missing

    def connect(self):
        """A connection to the first live proxy."""
        for proxy in self.proxies[:-1]:
            try:
                return Connection(proxy)
            except OSError:
                continue
        return Connection(self.proxies[-1])

    def count(self):
        return sum(len(client.acknowledged) for client in self.clients)

    def result(self):
        return {
            "acknowledged": self.count(),
            "lost": self.lost(),
            "pause_ms": round(self.longest_pause() * 1000),
            "errors": [text for _, text in self.errors],
        }


def main():
    with Load(sys.argv[2:]) as load:
        time.sleep(float(sys.argv[1]))
    print(json.dumps(load.result()))


if __name__ == "__main__":
    main()
