"""What the modules share: secrets, TLS, codis-admin, and clients for Redis and HTTP."""

from __future__ import annotations

import base64
import binascii
import http.client
import json
import os
import re
import socket
import ssl
import subprocess
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

SLOTS = 1024
# How long slot migrations may make no progress before a play gives up.
STALL_SECONDS = 30
# A replica that is further behind its master is catching up.
BEHIND_BYTES = 16 << 20
SECRET_ENVIRONMENT = {"type": "dict", "default": {}, "no_log": True}
SECRET = {"type": "str", "default": "", "no_log": True}
# Exists on the hosts of a product that uses TLS or is being converted.
TLS_FOLDER = Path("/etc/codis/tls")
SERVERS = Path("/etc/codis/server")
PROXY_TLS_PORT = 19443
ESCAPES = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}

Finding = dict[str, Any]
# The codes of findings that mean that the state is unknown, or that a process does not do its work.
UNKNOWN = {"no-dashboard", "no-leader", "settling"}
REPLICA_FAULTS = {"replica-down", "replica-strays", "replica-syncing", "sync-failed"}
PROXY_FAULTS = {"proxy-down", "proxy-fails"}


class CodisError(Exception):
    """A command failed or was refused."""


class InProgress(str):
    """A fault that ends by itself, after a time that depends on the size of the data."""


def take_secrets(module: Any) -> dict[str, Any]:
    """Removes the `no_log` parameters from a module and returns them.

    Ansible masks each occurrence of such a value in a result. That corrupts results if a password is
    also part of an address or a name, so masking is turned off: callers must return no secret.
    """
    names = [name for name, spec in module.argument_spec.items() if spec.get("no_log")]
    secrets = {name: module.params.pop(name) for name in names}
    module.no_log_values.clear()
    return secrets


def text_values(values: dict[str, Any]) -> dict[str, str]:
    """Converts values to strings, since YAML reads a password of digits as a number."""
    return {name: "" if value is None else str(value) for name, value in values.items()}


def redis_word(text: str) -> str:
    """Reads one argument as Redis does in its configuration file."""

    def unescape(match: re.Match[bytes]) -> bytes:
        return bytes.fromhex(match[1].decode()) if match[1] else ESCAPES.get(match[2], match[2])

    if text.startswith('"'):
        return re.sub(rb"\\(?:x([0-9a-fA-F]{2})|(.))", unescape, text[1:-1].encode()).decode(errors="replace")
    return text[1:-1].replace("\\'", "'") if text.startswith("'") else text


def tls_environment() -> dict[str, str]:
    """Returns the TLS variables of this host. Those of the ssh session may be outdated, and are emptied."""
    variables = {name: "" for name in os.environ if name.startswith("CODIS_TLS_")}
    with suppress(FileNotFoundError):
        variables.update(re.findall(r"(?m)^(\w+)=(.*)$", (TLS_FOLDER / "environment").read_text()))
    return variables


def tls_stage() -> str:
    """Returns `off`, `on`, or during a conversion `mixed`."""
    return tls_environment().get("CODIS_TLS_REDIS") or "off"


def tls_context(verify: bool = True) -> ssl.SSLContext:
    """Returns the settings of a client that presents the certificate of this host."""
    context = ssl.create_default_context(cafile=TLS_FOLDER / "ca.pem")
    context.load_cert_chain(TLS_FOLDER / "host.pem")
    if not verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context


def connect(address: str, stage: str, timeout: float, verify: bool = True) -> socket.socket:
    """Connects to a server or a sentinel. In the stage `mixed` it uses plaintext if the port accepts that."""
    host, _, port = address.rpartition(":")
    target = (host.strip("[]"), int(port))
    if stage == "mixed":
        # A plaintext Redis may never answer a TLS handshake.
        with socket.create_connection(target, timeout) as probe, suppress(ConnectionError):
            probe.sendall(b"PING\r\n")
            if probe.recv(1) in (b"+", b"-"):
                stage = "off"
    connection = socket.create_connection(target, timeout)
    return connection if stage == "off" else tls_context(verify).wrap_socket(connection, server_hostname=target[0])


def http_get(address: str, path: str, password: str = "", timeout: float = 30) -> tuple[int, str]:
    """Returns the status and the body. In the stage `mixed` it uses TLS if the port accepts that."""

    def get(connection: http.client.HTTPConnection) -> tuple[int, str]:
        login = base64.b64encode(f"codis:{password}".encode()).decode()
        with closing(connection):
            connection.request("GET", path, headers={"Authorization": f"Basic {login}"} if password else {})
            answer = connection.getresponse()
            return answer.status, answer.read().decode(errors="replace")

    if (stage := tls_stage()) != "off":
        try:
            return get(http.client.HTTPSConnection(address, timeout=timeout, context=tls_context()))
        except ssl.SSLError as error:
            if stage == "on" or error.reason not in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
                raise
    return get(http.client.HTTPConnection(address, timeout=timeout))


def proxies_behind(stderr: bytes) -> list[str]:
    """Returns the proxies that have not confirmed a change, from the last line of `codis-admin --output=json`."""
    with suppress(ValueError, LookupError, TypeError):
        return [proxy["admin_addr"] for proxy in json.loads(stderr.splitlines()[-1])["behind"]]
    return []


class Admin:
    """Runs codis-admin with passwords in its environment."""

    def __init__(self, environment: dict[str, Any], warn: Callable[[str], None] | None = None) -> None:
        self.environment = text_values(environment)
        self.warn = warn

    def run(self, *arguments: str, text: str = "") -> subprocess.CompletedProcess[bytes]:
        try:
            done = subprocess.run(
                ["codis-admin", *arguments, "--output=json"],
                env=os.environ | tls_environment() | self.environment,
                input=text.encode(),
                capture_output=True,
                check=False,
            )
        except FileNotFoundError:
            raise CodisError("codis-admin is not installed on this host: run site.yml") from None
        if self.warn and (behind := ", ".join(proxies_behind(done.stderr))):
            self.warn(f"codis-admin {arguments[0]}: the change is stored, but these proxies are behind: {behind}")
        return done

    def __call__(self, *arguments: str, text: str = "") -> Any:
        done = self.run(*arguments, text=text)
        if done.returncode:
            raise CodisError(f"codis-admin {' '.join(arguments)}: {done.stderr.decode(errors='replace').strip()}")
        return json.loads(done.stdout)

    def apply(self, text: str, *flags: str) -> list[str]:
        """Runs `codis-admin apply` on the text of a product file, and returns the changes."""
        report = self("apply", "-", *flags, text=text)
        for note in report.get("notes", []):
            if self.warn and note.startswith("the roles of the zones stay"):
                self.warn(f"codis_standby_zones and codis_preferred_zones: {note}")
        return [change["text"] for change in report["changes"]]

    def apply_and_migrate(self, text: Callable[[], str], *flags: str) -> None:
        """Like `apply`, and waits for the migrations for as long as they make progress.

        The file is built for each run, since the records may change during a long migration.
        """
        wait_for_moves(self)
        # It fails if a change must wait for the migrations. The second run reports any other error.
        self.run("apply", "-", *flags, text=text())
        wait_for_moves(self)
        self.apply(text(), *flags, f"--wait={STALL_SECONDS}s")

    def findings(self) -> list[Finding]:
        """Returns the findings of `codis-admin status`, each followed by its consequences."""
        # A finding changes the exit code.
        done = self.run("status")
        if not done.stdout:
            raise CodisError(f"codis-admin status: {done.stderr.decode(errors='replace').strip()}")
        causes = json.loads(done.stdout)["findings"]
        return [finding for cause in causes for finding in [cause, *cause.get("includes", [])]]


class Redis:
    """A connection to a server, a sentinel or a proxy: HOST:PORT, or the path of a socket."""

    def __init__(
        self, address: str, password: str = "", timeout: float = 5, stage: str = "", verify: bool = True
    ) -> None:
        self.address = address
        if address.startswith("/"):
            self.socket = socket.socket(socket.AF_UNIX)
            self.socket.settimeout(timeout)
            try:
                self.socket.connect(address)
            except OSError:
                self.socket.close()
                raise
        else:
            self.socket = connect(address, stage or tls_stage(), timeout, verify)
        self.stream = self.socket.makefile("rb")
        if password:
            self.call("AUTH", password)

    def close(self) -> None:
        self.stream.close()
        self.socket.close()

    def send(self, *words: str | bytes) -> None:
        parts = [word.encode() if isinstance(word, str) else word for word in words]
        body = b"".join(b"$%d\r\n%s\r\n" % (len(part), part) for part in parts)
        self.socket.sendall(b"*%d\r\n%s" % (len(parts), body))

    def call(self, *words: str | bytes) -> Any:
        self.send(*words)
        return self.reply()

    def line(self) -> bytes:
        line = self.stream.readline()
        if not line.endswith(b"\n"):
            raise CodisError(f"{self.address} closed the connection")
        if line.startswith(b"-"):
            # The reply to an unknown command quotes its arguments, which may be a password.
            reason = line[1:].decode(errors="replace").split(", with args")[0].strip()
            raise CodisError(f"{self.address}: {reason}")
        return line.rstrip(b"\r\n")

    def reply(self) -> Any:
        line = self.line()
        kind, rest = line[:1], line[1:]
        if kind == b"*":
            return [self.reply() for _ in range(int(rest))]
        if kind == b"$":
            return None if int(rest) < 0 else self.stream.read(int(rest) + 2)[:-2]
        return int(rest) if kind == b":" else rest


class ServerFile:
    """The settings that the plays have written for a server of this host."""

    def __init__(self, file: Path, host: str) -> None:
        self.file = file
        self.port = file.stem
        self.address = f"{host}:{self.port}"

    def value(self, name: str) -> str | None:
        values = re.findall(rf"(?mi)^{name} +(.*)$", self.file.read_text(encoding="utf-8"))
        return redis_word(values[-1].strip()) if values else None

    def connect(self) -> Redis:
        """Connects without verification: the address is local, and the certificate may have expired."""
        stage = "off" if tls_stage() == "off" else "mixed"
        return Redis(self.address, self.value("requirepass") or "", timeout=30, stage=stage, verify=False)


def connect_to_proxy(address: str, password: str) -> Redis:
    """Connects to the proxy that the dashboard lists at this address, on its TLS port if the product has TLS."""
    host, _, port = address.rpartition(":")
    if tls_stage() == "on" or port == str(PROXY_TLS_PORT):
        return Redis(f"{host}:{PROXY_TLS_PORT}", password, stage="on")
    return Redis(address, password, stage="off")


def count_keys(address: str, password: str) -> int:
    """Returns the number of keys in all databases of a server."""
    with closing(Redis(address, password)) as server:
        return sum(map(int, re.findall(rb":keys=(\d+)", server.call("INFO", "keyspace"))))


def wait_for_moves(admin: Admin) -> None:
    """Waits until no slot is migrating. Unlike `codis-admin --wait` it ends on an error that retries do not fix."""
    left, since = 0, time.monotonic()
    while True:
        try:
            stats = admin("stats")
        except CodisError as error:
            errors = [str(error)]
        else:
            moving = sum(bool(slot["action"].get("state")) for slot in stats["slots"])
            if not moving:
                return
            slots = stats["slot_action"].get("slots") or []
            errors = [f"slot {slot['id']}: {slot['error']}" for slot in slots if slot.get("error")]
            if moving != left or not errors:
                left, since = moving, time.monotonic()
        if errors and time.monotonic() - since > STALL_SECONDS:
            raise CodisError(
                f"slots are not migrating: {'; '.join(errors[:3])}. The cluster serves, and the dashboard keeps "
                "retrying. Fix the cause, and run the play again"
            )
        time.sleep(1)


def servers_in(stats: dict[str, Any]) -> dict[int, list[str]]:
    """Returns the servers of each group, the master first."""
    return {group["id"]: [server["server"] for server in group["servers"]] for group in stats["group"]["models"]}


def idle_in(stats: dict[str, Any]) -> list[str]:
    """Returns the recorded servers outside the groups: the spares, and those that spares have replaced."""
    placement = stats.get("placement", {})
    return [*placement.get("spares", []), *placement.get("retired", {})]


def replaced_in(stats: dict[str, Any]) -> set[str]:
    """Returns the servers that spares have replaced, and that have no other use since."""
    placement = stats.get("placement", {})
    retired = {it for it, record in placement.get("retired", {}).items() if not record.get("is_withdrawn")}
    # These remain after `spare remove`.
    replaced = retired.union(*placement.get("replaced", {}).values())
    return replaced.difference(placement.get("spares", []), *servers_in(stats).values())


def replaced_ports(admin: Admin, host: str) -> list[str]:
    """Returns the ports of the replaced servers of a host, or none if no dashboard answers."""
    try:
        replaced = replaced_in(admin("stats"))
    except CodisError:
        return []
    return sorted(it.rpartition(":")[2] for it in replaced if it.rpartition(":")[0] == host)


def product_file(groups: dict[Any, list[str]], pin: bool = False, zones: dict[str, Any] | None = None, **keys: Any) -> str:
    """Returns a file for `codis-admin apply`, without empty tables and without keys that are None."""
    lines = [f"{key} = {json.dumps(value)}" for key, value in keys.items() if value is not None]
    for group, servers in groups.items():
        lines += ["[[groups]]", f"id = {group}", f"servers = {json.dumps(servers)}"] if servers else []
    lines += ["[pins]", '"1-15" = "any"'] if pin else []
    lines += ["[zones]", *(f"{json.dumps(zone)} = {json.dumps(hosts)}" for zone, hosts in zones.items())] if zones else []
    return "\n".join([*lines, ""])


def slot_of(key: bytes) -> int:
    tag, closed, _ = key.partition(b"{")[2].partition(b"}")
    return binascii.crc32(tag if closed else key) % SLOTS


def read_info(server: Redis) -> dict[str, str]:
    return dict(re.findall(r"(?m)^(\w+):(.*?)\r$", server.call("INFO").decode(errors="replace")))


def is_copying(info: dict[str, str]) -> bool:
    """Returns true if a server loads data, or takes part in a sync.

    A replica does not answer while it flushes its old data. Its master then lists it with the offset 0.
    """
    if "1" in (info.get("loading"), info.get("async_loading"), info.get("master_sync_in_progress")):
        return True
    written = int(info.get("master_repl_offset", 0))
    replicas = (re.search(r"state=(\w+),offset=(\d+)", it) for name, it in info.items() if re.fullmatch(r"slave\d+", name))
    return any(
        it[1] != "online" or int(it[2]) == 0 < written or written - int(it[2]) > BEHIND_BYTES for it in replicas if it
    )


class Copies:
    """Asks the servers about their data, since a dashboard's report can be a poll behind. It serves one poll."""

    def __init__(self, admin: Admin, lines: list[dict[str, Any]]) -> None:
        """`lines` are those of `codis-admin --group-status`."""
        self.password = admin.environment.get("CODIS_PRODUCT_AUTH", "")
        self.groups = {line["server"]: line["group"] for line in lines}
        self.copying: dict[str, bool] = {}

    def is_copying(self, address: str) -> bool:
        if address not in self.copying:
            self.copying[address] = False
            with suppress(CodisError, OSError), closing(Redis(address, self.password)) as server:
                self.copying[address] = is_copying(read_info(server))
        return self.copying[address]

    def group_of(self, address: str) -> list[str]:
        return [it for it, group in self.groups.items() if group == self.groups.get(address)]

    def fault_of(self, address: str, text: str) -> str:
        """Returns the text, as `InProgress` if the server's group is copying data."""
        return InProgress(text) if any(map(self.is_copying, self.group_of(address))) else text

    def describe(self, finding: Finding) -> str:
        servers = (it for it, group in self.groups.items() if group in finding["groups"])
        is_passing = finding["code"] == "replica-syncing" or any(map(self.is_copying, servers))
        return InProgress(describe(finding)) if is_passing else describe(finding)

    def link_fault(self, address: str) -> str:
        """Returns why a server is neither a master with its data nor a linked replica, or an empty text."""
        try:
            with closing(Redis(address, self.password)) as server:
                info = read_info(server)
        except (CodisError, OSError) as error:
            return self.fault_of(address, f"{address} does not answer: {error}")
        if info["loading"] == "1":
            return InProgress(f"{address} is loading its data")
        # A replaced server is parked: it is in no group, and follows no master.
        if address in self.groups and info.get("master_link_status", "up") != "up":
            return self.fault_of(address, f"{address} does not have the data of its master yet")
        return ""

    def disk_fault(self, address: str) -> str:
        """Returns why the append-only file of a server may lack its data, or an empty text.

        INFO does not distinguish the first file after a full sync from a later rewrite, so both count.
        """
        if fault := self.link_fault(address):
            return fault
        with closing(Redis(address, self.password)) as server:
            info = read_info(server)
            is_on = info["aof_enabled"] == "1"
            # INFO shows 0 from the start of a full sync until the server begins its new file.
            if not is_on and server.call("CONFIG", "GET", "appendonly")[1:] != [b"yes"]:
                return ""
        if info["aof_last_bgrewrite_status"] != "ok" or info["aof_last_write_status"] != "ok":
            return f"{address} cannot write its append-only file: check its log and its disk, then run BGREWRITEAOF"
        if not is_on or "1" in (info["aof_rewrite_in_progress"], info["aof_rewrite_scheduled"]):
            return InProgress(f"{address} is still writing its append-only file")
        return self.link_fault(address)

    def stop_faults(self, address: str) -> list[str]:
        """Returns why a server must not stop: its group has other servers, but none has the data on disk."""
        faults = []
        for other in (it for it in self.group_of(address) if it != address):
            if not (fault := self.disk_fault(other)):
                return []
            faults.append(fault)
        if not faults:
            return []
        text = f"{address} was not stopped, since no other server of its group has the data on disk: {'; '.join(faults)}"
        return [InProgress(text) if any(isinstance(it, InProgress) for it in faults) else text]


def poll(find_faults: Callable[[], list[str]], seconds: float, sync_seconds: float) -> list[str]:
    """Polls until there are no faults, or returns the last ones after `seconds`.

    That time restarts whenever all faults are `InProgress`, up to a total of `sync_seconds`.
    """
    start = progressed = time.monotonic()
    while True:
        try:
            faults = find_faults()
        except (CodisError, OSError) as error:
            faults = [str(error)]
        now = time.monotonic()
        if all(isinstance(it, InProgress) for it in faults):
            progressed = now
        if not faults or now >= min(progressed + seconds, start + max(seconds, sync_seconds)):
            return faults
        time.sleep(0.5)


def wait_for(module: Any, what: str, find_faults: Callable[[], list[str]]) -> None:
    """Polls with the module's parameters `seconds` and `sync_seconds`, and fails it if faults remain."""
    sync_seconds = module.params["sync_seconds"]
    if faults := poll(find_faults, module.params["seconds"], sync_seconds):
        if sync_seconds and all(isinstance(it, InProgress) for it in faults):
            what += ". Data is still being copied: see `codis-admin status`, or raise codis_sync_seconds"
        module.fail_json(msg=what, faults=[str(it) for it in faults])


def stops_writes(finding: Finding) -> bool:
    """Returns true if a master is down or its writes fail, or if that is unknown."""
    # Waiting does not undo a loss, and a dead host is also reported by its consequences.
    is_of_group = finding["groups"] and finding["code"] not in {"data-lost", "host-down"}
    return finding["code"] in UNKNOWN | {"master-down", "master-follows", "group-lost"} or bool(
        is_of_group and finding["severity"] == "critical"
    )


def describe(finding: Finding) -> str:
    return " ".join(filter(None, map(finding.get, ["summary", "detail", "advice", "command"])))
