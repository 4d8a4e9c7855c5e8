"""Checked clients of a cluster that `init` has created."""

import os
from contextlib import ExitStack, closing

from hosts import ADDRESS, expect
from install_shell import BACKUP, eventually, secret
from load import Connection, Load

# No key may expire before it is read back.
KEY_SECONDS = 24 * 3600
# Enough keys to reach each group.
PROBES = [f"probe:{number}" for number in range(32)]


def proxy(host: str) -> str:
    """Returns the address of a host's proxy, and sets the variables that `load` needs for it."""
    os.environ["CODIS_SESSION_AUTH"] = secret("client-password")
    authority = BACKUP / "secrets/tls-ca.pem"
    if not authority.exists():
        return f"{ADDRESS[host]}:19000"
    os.environ["CODIS_TLS_CA_FILE"] = str(authority)
    return f"rediss://{ADDRESS[host]}:19443"


def await_writes(host: str, value: str) -> None:
    """Waits until a host's proxy writes a value to all groups."""

    def write() -> None:
        with closing(Connection(proxy(host))) as connection:
            for key in PROBES:
                connection.call("SET", key, value)

    eventually(f"the proxy of {host} writes to all groups", write)


def await_values(host: str, value: str, keys: list[str] = PROBES) -> None:
    """Waits until a host's proxy reads the keys. Its first complete answer must be right."""
    found: list[str] = []

    def read() -> None:
        with closing(Connection(proxy(host))) as connection:
            found[:] = [connection.call("GET", key) for key in keys]

    eventually(f"the proxy of {host} answers", read)
    expect(f"the values on {host}", [value] * len(keys), found)


class Clients:
    """A load that lasts for several steps. Without `start`, the other steps run without it."""

    def __init__(self) -> None:
        self.proxies: list[str] = []
        self.load = Load(self.proxies, pause=0.05, key_seconds=KEY_SECONDS)
        self.running = ExitStack()

    def use(self, names: list[str]) -> None:
        """Gives the clients the current addresses of these hosts."""
        self.proxies[:] = [proxy(name) for name in names]

    def start(self, names: list[str]) -> None:
        self.use(names)
        self.running.enter_context(self.load)
        self.await_progress()

    def await_progress(self) -> None:
        """Waits until each running client has had another write acknowledged."""
        before = [(client, len(client.acknowledged)) for client in self.load.clients if client.is_alive()]
        eventually("all clients write", lambda: all(len(client.acknowledged) > count for client, count in before))

    def stop(self) -> str:
        expect("all clients run", True, all(client.is_alive() for client in self.load.clients))
        self.await_progress()
        self.running.close()
        lost = self.load.lost()
        expect(f"{len(lost)} lost writes", [], lost[:5])
        return f"{self.load.count()} writes, {len(self.load.errors)} errors"
