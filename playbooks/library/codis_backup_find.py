#!/usr/bin/python3
"""Finds a backup on this host and verifies its checksums."""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import DATED
from ansible.module_utils.codis_snapshots import NAME_FORMAT

DOCUMENTATION = r"""
module: codis_backup_find
short_description: Finds a backup on this host and verifies its checksums
description:
  - Returns the C(folder) of the backup and the C(files) that a restore needs, and whether it was C(chosen) among several.
options:
  path: {description: A backup or a folder of dated backups. The newest one is used., type: path, required: true}
  what: {description: What is to be restored., type: str, choices: [records, data], default: data}
"""

# How far the clock of the host that named a backup may be ahead of this one.
CLOCK_SKEW_SECONDS = 300


def needed_files(folder: Path, what: str, is_dated: bool) -> list[str]:
    if what == "records":
        return ["records.json"]
    if is_dated:
        slots = json.loads((folder / "slots.json").read_text())
        # The records have the pins, which decide the slots of keys.
        records = ["records.json"] if "records.json" in (folder / "SHA256SUMS").read_text() else []
        return ["slots.json", *records, *sorted({f"group-{group}.rdb" for groups in slots for group in groups})]
    names = {file.name for file in folder.glob("group-*.rdb")}
    if (folder / "records.json").exists():
        groups = json.loads((folder / "records.json").read_text()).get("group") or []
        names |= {f"group-{group['id']}.rdb" for group in groups if group.get("servers")}
    return sorted(names)


def find(module: Any) -> None:
    path = Path(module.params["path"]).resolve()
    folder = max(path.glob(DATED), default=path)
    if folder != path and folder.name > time.strftime(NAME_FORMAT, time.gmtime(time.time() + CLOCK_SKEW_SECONDS)):
        raise ValueError(f"{folder.name} is dated in the future, so the newest is unknown: name one in backup_folder")
    is_dated = folder.match(DATED) or (folder / "slots.json").exists() or (folder / "SHA256SUMS").exists()
    names = needed_files(folder, module.params["what"], is_dated)
    if not names:
        raise ValueError("it has no file group-N.rdb")
    if missing := [name for name in names if not (folder / name).is_file()]:
        raise ValueError(f"{', '.join(missing)} not found")
    if is_dated:
        lines = (folder / "SHA256SUMS").read_text().splitlines()
        sums = {line[66:]: line[:64] for line in lines}
        if damaged := [name for name in names if module.sha256(str(folder / name)) != sums.get(name)]:
            raise ValueError(f"wrong checksum of {', '.join(damaged)} in {folder}: name another backup in backup_folder")
    else:
        module.warn(f"{folder} has no checksums")
    module.exit_json(changed=False, folder=str(folder), files=names, chosen=len(list(path.glob(DATED))) > 1)


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "path": {"type": "path", "required": True},
            "what": {"type": "str", "choices": ["records", "data"], "default": "data"},
        },
        supports_check_mode=True,
    )
    try:
        find(module)
    except (OSError, ValueError) as error:
        module.fail_json(msg=f"no usable backup in {module.params['path']}: {error}")


if __name__ == "__main__":
    main()
