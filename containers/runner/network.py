"""The network of the pods: a bridge, addresses that change, and a name server with a cache."""

import random
import socket
import struct
import threading
import time
from collections.abc import Callable

from common import in_background, run

# The runner has its own network namespace, so this subnet collides with none.
SUBNET = "10.244.0"
GATEWAY = f"{SUBNET}.1"
# For this long a name can lead to a pod's old address, which another pod may have by then.
CACHE_SECONDS = 2


class Network:
    def __init__(self, seed: int) -> None:
        self.resolve: Callable[[str], str | None] = lambda name: None
        self.reused = 0
        self._random = random.Random(seed)
        self._lock = threading.Lock()
        self._unused = list(range(254, 1, -1))
        self._released: list[int] = []
        self._last: dict[str, int] = {}
        self._cache: dict[str, tuple[float, str | None]] = {}
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        _ip(
            "link set lo up",
            f"link add pods address {_mac(1)} up type bridge",
            f"address add {GATEWAY}/24 dev pods",
        )
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.bind((GATEWAY, 53))
        in_background(self._serve)

    def attach(self, pod: str) -> str:
        """Creates a namespace, named as its address: if possible one that another pod had."""
        with self._lock:
            others = [host for host in self._released if host != self._last.get(pod)]
            if others:
                host = self._random.choice(others)
                self._released.remove(host)
                self.reused += 1
            else:
                host = self._unused.pop()
            self._last[pod] = host
        address = f"{SUBNET}.{host}"
        _ip(
            f"netns add {address}",
            f"link add pod{host} type veth peer name eth0 address {_mac(host)} netns {address}",
            f"link set pod{host} master pods up",
        )
        _ip(
            "link set lo up",
            f"address add {address}/24 dev eth0",
            "link set eth0 up",
            f"route add default via {GATEWAY}",
            namespace=address,
        )
        return address

    def detach(self, address: str) -> None:
        host = int(address.rpartition(".")[2])
        _ip(f"link delete pod{host}", f"netns delete {address}")
        with self._lock:
            self._released.append(host)

    def _lookup(self, name: str) -> str | None:
        expiry, address = self._cache.get(name, (0, None))
        if expiry < time.monotonic():
            address = self.resolve(name)
            self._cache[name] = (time.monotonic() + CACHE_SECONDS, address)
        return address

    def _serve(self) -> None:
        while True:
            query, client = self._socket.recvfrom(4096)
            labels, at = [], 12
            while length := query[at]:
                labels.append(query[at + 1 : at + 1 + length].decode().lower())
                at += 1 + length
            address = self._lookup(".".join(labels))
            is_for_ipv4 = query[at + 1 : at + 3] == b"\0\1"
            answer = b""
            if address and is_for_ipv4:
                # The name of the question, type A, class IN, no TTL.
                answer = struct.pack("!HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(address)
            no_error, no_such_name = 0x8580, 0x8583
            flags = no_error if address else no_such_name
            header = query[:2] + struct.pack("!5H", flags, 1, bool(answer), 0, 0)
            self._socket.sendto(header + query[12 : at + 5] + answer, client)


def _mac(host: int) -> str:
    """Follows the address, so that a reused one needs no new ARP entries."""
    return f"02:00:00:00:00:{host:02x}"


def _ip(*commands: str, namespace: str | None = None) -> None:
    run("ip", *(["-n", namespace] if namespace else []), "-batch", "-", stdin="\n".join(commands))
