#!/usr/bin/python3
"""Writes the records and a snapshot of each group to a folder of this host."""

from __future__ import annotations

import hashlib
import json
import signal
import time
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import (
    SECRET_ENVIRONMENT,
    Admin,
    CodisError,
    Redis,
    take_secrets,
)

DOCUMENTATION = r"""
module: codis_backup
short_description: Writes the records and a snapshot of each group to a folder of this host
description:
  - Slot migrations are suspended meanwhile. A suspended migration can leave keys in two groups, so
    C(slots.json) lists the groups whose keys count for each slot.
  - Returns the C(files), the C(name) for the backup, and the C(sources) of the snapshots.
options:
  folder: {description: An empty folder., type: path, required: true}
  product: {description: The name of the product., type: str, required: true}
  coordinator: {description: The option of codis-admin that names the coordinator., type: str, required: true}
  env: {description: Variables for codis-admin., type: dict, default: {}}
"""

CHUNK = 1 << 20
# A server sends a newline each second while it prepares a snapshot.
SILENCE_SECONDS = 60
ATTEMPTS = 3


def download(address: str, password: str, path: Path) -> None:
    """Receives a snapshot as a new replica does."""
    with closing(Redis(address, password, SILENCE_SECONDS)) as server, path.open("wb") as file:
        for option in (("capa", "eof"), ("rdb-only", "1")):
            # Old servers know neither.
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


def save_group(servers: list[dict[str, Any]], password: str, path: Path) -> str:
    """Saves a replica that is in sync, or else the master, and returns its address."""
    errors = []
    for line in reversed(servers):
        if line["mark"] not in " !":
            errors.append(f"{line['server']} is marked [{line['mark']}]")
            continue
        try:
            download(line["server"], password, path)
        except (CodisError, OSError) as error:
            errors.append(f"{line['server']}: {error}")
        else:
            return str(line["server"])
    raise CodisError(f"no server of group {servers[0]['group']} sent its data: {'; '.join(errors)}")


def owners(admin: Admin) -> list[list[int]]:
    names = ("backend_addr_group_id", "migrate_from_group_id")
    slots = sorted(admin("--slots-status"), key=lambda slot: int(slot["id"]))
    return [[slot[name] for name in names if slot.get(name)] for slot in slots]


def save(admin: Admin, folder: Path) -> dict[str, str]:
    password = admin.environment.get("CODIS_PRODUCT_AUTH", "")
    # A slot that was changing hands when migrations were suspended completes that step.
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


def dump_records(module: Any, admin: Admin) -> str:
    records = admin("--config-dump", f"--product={module.params['product']}", module.params["coordinator"])
    return json.dumps(records, indent=4)


def checksum(path: Path) -> str:
    digest = hashlib.sha256()
    with path.open("rb") as file:
        while chunk := file.read(CHUNK):
            digest.update(chunk)
    return digest.hexdigest()


def interrupt(number: int, _frame: object) -> None:
    raise SystemExit(128 + number)


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "folder": {"type": "path", "required": True},
            "product": {"type": "str", "required": True},
            "coordinator": {"type": "str", "required": True},
            "env": SECRET_ENVIRONMENT,
        },
    )
    admin = Admin(module, take_secrets(module)["env"])
    folder = Path(module.params["folder"])
    name = time.strftime("%Y-%m-%dT%H%M%SZ", time.gmtime())
    # Only the main thread may handle signals, and Mitogen runs modules in another.
    with suppress(ValueError):
        for number in (signal.SIGHUP, signal.SIGTERM):
            signal.signal(number, interrupt)
    try:
        # Before the suspension, which is among the records and must not be restored.
        (folder / "records.json").write_text(dump_records(module, admin))
        was_suspended = admin("stats")["slot_action"]["disabled"]
        try:
            admin("--slot-action", "--disabled=1")
            sources = save(admin, folder)
        finally:
            if not was_suspended:
                admin("--slot-action", "--disabled=0")
        files = sorted(folder.iterdir())
        (folder / "SHA256SUMS").write_text("".join(f"{checksum(file)}  {file.name}\n" for file in files))
    except (CodisError, OSError) as error:
        module.fail_json(msg=str(error))
    else:
        names = [*(file.name for file in files), "SHA256SUMS"]
        module.exit_json(changed=True, name=name, files=names, sources=sources)


if __name__ == "__main__":
    main()
