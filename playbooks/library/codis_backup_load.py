#!/usr/bin/python3
"""Checks that the snapshots of a backup load, and removes leftovers of slot migrations."""

from __future__ import annotations

import json
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import CodisError, Redis, pins_in, slot_of

DOCUMENTATION = r"""
module: codis_backup_load
short_description: Checks that the snapshots of a backup load, and removes leftovers of slot migrations
description:
  - Loads each snapshot into a temporary server, and deletes the keys of slots that belonged to other groups.
  - Returns C(counts), the number of keys in each file.
options:
  folder: {description: A copy of the backup. Its files are changed., type: path, required: true}
"""

SAVE_SECONDS = 3600
# Neither reads the newest files of the other. `codis-admin import` tries them in the same order.
PROGRAMS = ("redis-server", "valkey-server")


def delete_foreign(server: Redis, slots: set[int], pin: int | None) -> int:
    deleted, cursor = 0, b"0"
    while True:
        cursor, keys = server.call("SCAN", cursor, "COUNT", "1000")
        if foreign := [key for key in keys if (slot_of(key) if pin is None else pin) not in slots]:
            deleted += server.call("DEL", *foreign)
        if cursor == b"0":
            return deleted


def clean(server: Redis, slots: set[int] | None, pins: dict[int, int]) -> int:
    count = deleted = 0
    for line in server.call("INFO", "keyspace").splitlines():
        if line.startswith(b"db"):
            db = line[2:].partition(b":")[0]
            server.call("SELECT", db)
            if slots is not None:
                deleted += delete_foreign(server, slots, pins.get(int(db)))
            count += server.call("DBSIZE")
    if deleted:
        server.call("SAVE")
    return count


def load(file: Path, slots: set[int] | None, pins: dict[int, int]) -> int:
    failures = []
    for program in filter(shutil.which, PROGRAMS):
        with serve(program, file) as server:
            if server:
                return clean(server, slots, pins)
        lines = file.with_suffix(".log").read_text(errors="replace").splitlines()
        failures.append(f"{program}: {' '.join(lines[-3:])}")
    raise CodisError(
        f"{file.name} cannot be loaded: {'; '.join(failures) or 'no server is installed'}. "
        "Put a redis-server or valkey-server that is as new as the one that wrote it first in PATH on this host"
    )


@contextmanager
def serve(program: str, file: Path) -> Iterator[Redis | None]:
    """Yields a connection to a temporary server that has loaded the file, or None if the server refuses it."""
    path, log = file.with_suffix(".sock"), file.with_suffix(".log")
    command = [program, "--port", "0", "--unixsocket", str(path)]
    command += ["--dir", str(file.parent), "--dbfilename", file.name, "--logfile", str(log)]
    command += ["--save", "", "--databases", "1024"]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL) as process:
        try:
            while process.poll() is None:
                # It refuses connections, and then commands, until it has loaded the file.
                with suppress(CodisError, OSError), closing(Redis(str(path))) as probe:
                    probe.call("DBSIZE")
                    break
                time.sleep(0.05)
            else:
                yield None
                return
            with closing(Redis(str(path), timeout=SAVE_SECONDS)) as server:
                yield server
        finally:
            process.kill()


def main() -> None:
    module = AnsibleModule(argument_spec={"folder": {"type": "path", "required": True}})
    folder = Path(module.params["folder"])
    counts = {}
    try:
        table = folder / "slots.json"
        owners = json.loads(table.read_text()) if table.exists() else []
        records = folder / "records.json"
        pins = pins_in(json.loads(records.read_text())) if records.exists() else {}
        for file in sorted(folder.glob("group-*.rdb")):
            slots = {slot for slot, groups in enumerate(owners) if file.stem in map("group-{}".format, groups)}
            counts[file.name] = load(file, slots if owners else None, pins)
    except (CodisError, OSError) as error:
        module.fail_json(msg=str(error))
    module.exit_json(changed=False, counts=counts)


if __name__ == "__main__":
    main()
