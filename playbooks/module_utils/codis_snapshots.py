"""Takes a backup, for backup.yml and for the timer. It needs only Python's standard library.

Slot migrations are suspended meanwhile. A suspended migration can leave keys in two groups, so
`slots.json` lists the groups whose keys count for each slot. The pins in `records.json` decide the
slots of keys in pinned databases.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import re
import signal
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

from .codis import Admin, CodisError, Redis, pins_in

CHUNK = 1 << 20
# A server sends a newline each second while it prepares a snapshot.
SILENCE_SECONDS = 60
ATTEMPTS = 3
# Marks of `codis-admin --group-status`.
MARKS = {"X": "it is out of sync, or has the wrong role", "?": "the dashboard has not polled it yet"}
NAME_FORMAT = "%Y-%m-%dT%H%M%SZ"
# Backups on one host lock this folder.
STATE = Path("/var/lib/codis")
# It exists while a backup has suspended slot migrations, and remains if that backup is killed.
SUSPENDED = STATE / "backup-suspended"


def download(address: str, password: str, path: Path) -> None:
    """Receives a snapshot as a new replica does."""
    with closing(Redis(address, password, SILENCE_SECONDS)) as server, path.open("wb") as file:
        options = [("capa", "eof"), ("rdb-only", "1")]
        # Valkey sends a replica of unknown version an old format, and fails if that cannot hold the data.
        if version := re.search(rb"valkey_version:([\d.]+)", server.call("INFO", "server")):
            options.append(("version", version[1].decode()))
        for option in options:
            # Old servers know none of them.
            with suppress(CodisError):
                server.call("REPLCONF", *option)
        server.send("SYNC")
        while not (header := server.line()):
            pass
        mark = header[5:] if header.startswith(b"$EOF:") else b""
        size = 0 if mark else int(header[1:])
        tail = b""
        while tail != mark or file.tell() < size:
            chunk = server.stream.read1(CHUNK if mark else min(CHUNK, size - file.tell()))
            if not chunk:
                raise CodisError(f"{address} closed the connection during the snapshot")
            file.write(chunk)
            if mark:
                tail = (tail + chunk)[-len(mark) :]
        file.truncate(file.tell() - len(mark))


def condition(address: str, password: str) -> str:
    """Returns what a server reports about itself, if that is unusual."""
    try:
        with closing(Redis(address, password)) as server:
            if b"rdb_last_bgsave_status:err" in server.call("INFO", "persistence"):
                return "it cannot save to its disk: free some space, or set `repl-diskless-sync yes`"
            server.call("PING")
    except (CodisError, OSError) as error:
        return str(error)
    return ""


def save_group(servers: list[dict[str, Any]], password: str, path: Path) -> str:
    """Saves a replica that is in sync, or else the master, and returns its address."""
    errors = {}
    for line in reversed(servers):
        address = str(line["server"])
        if line["mark"] in " !":
            try:
                download(address, password, path)
                return address
            except (CodisError, OSError) as error:
                errors[address] = str(error)
        else:
            errors[address] = MARKS.get(line["mark"], "the dashboard cannot read its state")
    causes = []
    for address, failure in errors.items():
        texts = [text.removeprefix(address).lstrip(": ") for text in (failure, condition(address, password)) if text]
        causes.append(f"{address}: {', '.join(dict.fromkeys(texts))}")
    raise CodisError(
        f"no server of group {servers[0]['group']} sent its data: {'; '.join(causes)}. "
        "See `codis-admin status` and the servers' logs, and run the backup again"
    )


def owners(admin: Admin) -> list[list[int]]:
    names = ("backend_addr_group_id", "migrate_from_group_id")
    slots = sorted(admin("--slots-status"), key=lambda slot: int(slot["id"]))
    return [[slot[name] for name in names if slot.get(name)] for slot in slots]


def save(admin: Admin, folder: Path) -> dict[str, str]:
    password = admin.environment.get("CODIS_PRODUCT_AUTH", "")
    # A slot that was changing its owner when migrations were suspended completes that step.
    for _ in range(ATTEMPTS):
        before = owners(admin)
        groups: dict[int, list[dict[str, Any]]] = {}
        for line in admin("--group-status"):
            groups.setdefault(line["group"], []).append(line)
        if not groups:
            raise CodisError("the product has no servers")
        sources = {
            str(group): save_group(servers, password, folder / f"group-{group}.rdb")
            for group, servers in groups.items()
        }
        if not admin("stats")["slot_action"]["disabled"]:
            raise CodisError("slot migrations were resumed during the backup: run it again")
        if owners(admin) == before:
            (folder / "slots.json").write_text(json.dumps(before))
            return sources
    raise CodisError("slots kept changing their groups during the backup: run it again")


def checksum(path: Path) -> str:
    digest = hashlib.sha256()
    with path.open("rb") as file:
        while chunk := file.read(CHUNK):
            digest.update(chunk)
    return digest.hexdigest()


def exit_on_signals() -> None:
    """Lets a backup clean up when it is stopped."""

    def interrupt(number: int, _frame: object) -> None:
        raise SystemExit(128 + number)

    # Only the main thread may handle signals, and Mitogen runs modules in another.
    with suppress(ValueError):
        for number in (signal.SIGHUP, signal.SIGTERM):
            signal.signal(number, interrupt)


@contextmanager
def exclusive() -> Iterator[None]:
    """Waits until no other backup runs on this host."""
    descriptor = os.open(STATE, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def resume(admin: Admin) -> None:
    """Resumes slot migrations if a backup of this host has suspended them."""
    if SUSPENDED.exists():
        try:
            admin("--slot-action", "--disabled=0")
        except CodisError as error:
            advice = "they stay suspended until the next backup, or `codis-admin slots resume`"
            raise CodisError(f"slot migrations were not resumed; {advice}: {error}") from error
        SUSPENDED.rmdir()


def take(admin: Admin, folder: Path, product: str, coordinator: str) -> dict[str, Any]:
    """Fills an empty folder, and returns the backup's name, files and sources. Call it inside `exclusive`."""
    name = time.strftime(NAME_FORMAT, time.gmtime())
    resume(admin)
    # Before the suspension, which is among the records and must not be restored.
    records = admin("--config-dump", f"--product={product}", coordinator)
    (folder / "records.json").write_text(json.dumps(records, indent=4))
    try:
        if not admin("stats")["slot_action"]["disabled"]:
            SUSPENDED.mkdir()
            admin("--slot-action", "--disabled=1")
        sources = save(admin, folder)
        if pins_in(admin("--config-dump", f"--product={product}", coordinator)) != pins_in(records):
            raise CodisError("databases were pinned or unpinned during the backup: run it again")
    finally:
        resume(admin)
    files = sorted(folder.iterdir())
    (folder / "SHA256SUMS").write_text("".join(f"{checksum(file)}  {file.name}\n" for file in files))
    return {"name": name, "files": [*(file.name for file in files), "SHA256SUMS"], "sources": sources}
