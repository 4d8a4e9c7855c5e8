"""Calls to members of etcd and ZooKeeper, which may be in any stage of a conversion to TLS."""

from __future__ import annotations

import http.client
import json
import socket
import ssl
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

# Where the role `coordinator` keeps a member's certificates. It exists only with TLS.
TLS_FOLDER = Path("/etc/codis-coordinator")
# The client ports, without and with TLS.
PORTS = {"etcd": (2379, 2479), "zookeeper": (2181, 2181)}
PROBE_SECONDS = 2
CALL_SECONDS = 10


class CoordinatorError(Exception):
    """A member did not answer, or refused."""


def contexts() -> list[ssl.SSLContext | None]:
    """The ways to reach a member: TLS if this host has certificates, then plaintext."""
    if not (TLS_FOLDER / "host.pem").exists():
        return [None]
    try:
        context = ssl.create_default_context(cafile=TLS_FOLDER / "ca.pem")
        context.load_cert_chain(TLS_FOLDER / "host.pem")
    except OSError as error:
        raise CoordinatorError(f"cannot load the certificates in {TLS_FOLDER}: {error}") from error
    return [context, None]


def connect(kind: str, address: str, context: ssl.SSLContext | None, seconds: float) -> socket.socket:
    plain = socket.create_connection((address, PORTS[kind][context is not None]), seconds)
    return context.wrap_socket(plain, server_hostname=address) if context else plain


def exchange(kind: str, address: str, seconds: float, talk: Callable[[socket.socket], Any], tls: bool = False) -> Any:
    """Runs `talk` on the first kind of connection on which it succeeds.

    Unless `tls` is set, that may be plaintext, so `talk` may send secrets only to a member on this host.
    """
    reasons = []
    for context in filter(None, contexts()) if tls else contexts():
        try:
            with closing(connect(kind, address, context, seconds)) as connection:
                return talk(connection)
        except (OSError, ValueError, http.client.HTTPException) as error:
            reasons.append(f"{'TLS' if context else 'plaintext'}: {error}")
    raise CoordinatorError("; ".join(reasons))


def request(connection: socket.socket, method: str, path: str, **options: Any) -> tuple[int, Any]:
    """The status and JSON body of etcd's response."""
    client = http.client.HTTPConnection("etcd")
    client.sock = connection
    client.request(method, path, **options)
    response = client.getresponse()
    return response.status, json.load(response)


def etcd_serves(connection: socket.socket) -> bool:
    return request(connection, "GET", "/health")[1].get("health") == "true"


def zookeeper_serves(connection: socket.socket) -> bool:
    connection.sendall(b"srvr")
    with connection.makefile("rb") as reply:
        lines = reply.read(4096).splitlines()
    if not lines:
        raise ConnectionError("the connection was closed")
    return any(line.startswith(b"Mode:") for line in lines)


def fault(kind: str, address: str, tls: bool = False) -> str | None:
    """Why the member at `address` does not serve, or None if it does."""
    try:
        serves = exchange(kind, address, PROBE_SECONDS, etcd_serves if kind == "etcd" else zookeeper_serves, tls)
    except CoordinatorError as error:
        return f"{address}: {error}"
    return None if serves else f"{address}: it is not part of a majority"


def await_members(kind: str, addresses: list[str], needed: int, seconds: float, tls: bool = False) -> list[str]:
    """Waits until `needed` of the members serve. Returns their faults if that does not happen."""
    deadline = time.monotonic() + seconds
    while True:
        faults = [found for address in addresses if (found := fault(kind, address, tls))]
        if len(addresses) - len(faults) >= needed:
            return []
        if time.monotonic() > deadline:
            return faults
        time.sleep(0.5)


def restart_member(kind: str, address: str, members: list[str], restart: Callable[[], None], seconds: float) -> None:
    """Restarts a member, unless that costs a cluster of three or more its majority."""
    if await_members(kind, [address], 1, seconds / 4):
        # It adds nothing to a majority, and may serve only after the others have restarted too.
        restart()
        return
    others = [member for member in members if member != address]
    if len(others) >= 2 and (faults := await_members(kind, others, len(members) // 2 + 1, seconds)):
        raise CoordinatorError(
            f"{kind} at {address} was not restarted, because the other members would have no majority: "
            f"{', '.join(faults)}. Start or replace them, and run the playbook again."
        )
    restart()
    if faults := await_members(kind, [address], 1, seconds):
        raise CoordinatorError(f"{kind} does not serve after its restart: {faults[0]}. See `journalctl -u {kind}`.")


class Etcd:
    """The HTTP interface of etcd 3.4 and newer, at the member on this host."""

    def __init__(self, address: str, login: str) -> None:
        self.address = address
        self.login = login

    def post(self, path: str, arguments: dict[str, Any], headers: dict[str, str]) -> Any:
        body = json.dumps(arguments)
        try:
            status, answer = exchange(
                "etcd", self.address, CALL_SECONDS,
                lambda connection: request(connection, "POST", f"/v3/{path}", body=body, headers=headers),
            )
        except CoordinatorError as error:
            raise CoordinatorError(f"etcd at {self.address}: {path}: {error}") from error
        if status != 200:
            reason = answer.get("message", answer)
            if "permission denied" in reason or "user name is empty" in reason:
                reason += ". To change members, codis_coordinator_auth must be a user with the role root."
            raise CoordinatorError(f"etcd at {self.address}: {path}: {reason}")
        return answer

    def call(self, what: str, arguments: dict[str, Any]) -> Any:
        headers = {}
        if self.login:
            name, _, password = self.login.partition(":")
            try:
                headers["Authorization"] = self.post("auth/authenticate", {"name": name, "password": password}, {})["token"]
            except CoordinatorError as error:
                if "authentication is not enabled" not in str(error):
                    raise
        return self.post(f"cluster/member/{what}", arguments, headers)

    def announce(self, peer: str, only: bool, dry_run: bool = False) -> bool:
        """Adds `peer` to this member's peer URLs, or makes it the only one. Returns true if they change."""
        listed = self.call("list", {})
        own = next(member for member in listed["members"] if member["ID"] == listed["header"]["member_id"])
        wanted = {peer} if only else {peer, *own["peerURLs"]}
        if wanted == set(own["peerURLs"]):
            return False
        if not dry_run:
            self.call("update", {"ID": own["ID"], "peerURLs": sorted(wanted)})
        return True
