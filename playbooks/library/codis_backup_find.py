#!/usr/bin/python3
"""Finds the files of a backup on a host that may have no codis-admin, and verifies their checksums."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = r"""
module: codis_backup_find
short_description: Finds a backup on this host and verifies its checksums
description:
  - Returns the C(folder) of the backup and the C(files) that a restore needs, and whether it was C(chosen) among several.
options:
  path: {description: A backup or a folder of dated backups. The newest one is used., type: path, required: true}
  what: {description: What is to be restored., type: str, choices: [records, data], default: data}
"""

NAME_FORMAT = "%Y-%m-%dT%H%M%SZ"
DATED = "[0-9][0-9][0-9][0-9]-[0-9][0-9]-[0-9][0-9]T[0-9][0-9][0-9][0-9][0-9][0-9]Z"
# How far the clock of the host that named a backup may be ahead of this one.
CLOCK_SKEW_SECONDS = 300


def find(module: Any) -> None:
    path, is_data = Path(module.params["path"]).resolve(), module.params["what"] == "data"
    dated = [it for it in path.glob(DATED) if (it / "manifest.json").exists() or (it / "slots.json").exists()]
    folder = max(dated, default=path)
    if folder != path and folder.name > time.strftime(NAME_FORMAT, time.gmtime(time.time() + CLOCK_SKEW_SECONDS)):
        raise ValueError(f"{folder.name} is dated in the future, so the newest is unknown: name one in backup_folder")
    if is_data and (folder / "segments").exists():
        raise ValueError(f"a follower has written {folder.name}: restore it with `codis-admin backup restore`")
    sums = {}
    if (folder / "SHA256SUMS").exists():
        sums = {line[66:]: line[:64] for line in (folder / "SHA256SUMS").read_text().splitlines()}
        names = [*sums, "SHA256SUMS"]
    elif folder.match(DATED) or (folder / "slots.json").exists():
        raise ValueError("SHA256SUMS not found")
    else:
        module.warn(f"{folder} has no checksums")
        names = [file.name for pattern in ("group-*.rdb", "records.json") for file in folder.glob(pattern)]
    if not is_data:
        names = ["records.json"]
    elif not any(name.endswith(".rdb") for name in names):
        raise ValueError("it has no file group-N.rdb")
    if missing := [name for name in names if not (folder / name).is_file()]:
        raise ValueError(f"{', '.join(missing)} not found")
    if damaged := [name for name in names if name in sums and module.sha256(str(folder / name)) != sums[name]]:
        raise ValueError(f"wrong checksum of {', '.join(damaged)} in {folder}: name another backup in backup_folder")
    module.exit_json(changed=False, folder=str(folder), files=names, chosen=len(dated) > 1)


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
