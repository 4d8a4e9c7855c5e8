#!/usr/bin/python3
"""Finds the files of a backup on a host that may have no codis-admin, and verifies their checksums."""

from __future__ import annotations

import json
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


def manifest_of(folder: Path) -> dict[str, Any]:
    try:
        return dict(json.loads((folder / "manifest.json").read_bytes()))
    except (OSError, ValueError):
        return {}


def check_newest(folder: Path, dated: list[Path]) -> None:
    """Refuses the backup with the latest name if the manifests make that choice doubtful."""

    def end(manifest: dict[str, Any]) -> tuple[int, int, int]:
        last = manifest.get("spans", [{}])[-1].get("last", {})
        return manifest.get("generation", 0), last.get("term", 0), last.get("micros", 0)

    own, others = manifest_of(folder), [(it, manifest_of(it)) for it in dated if not (it / "released").exists()]
    restored = {mark["owner"] for _, it in others for mark in it.get("restored", [])}
    for other, manifest in sorted(others, reverse=True) if own.get("generation") else []:
        owner = manifest.get("product_id")
        if owner == own["product_id"] and end(manifest) > end(own):
            raise ValueError(f"{other.name} may be newer than {folder.name}: name one in backup_folder")
        if owner and owner not in {own["product_id"], *restored} and (own["peak"] or {"keys": 1})["keys"]:
            raise ValueError(f"{other.name} is of a former cluster, and was not restored: name one in backup_folder")


def find(module: Any) -> None:
    path, is_data = Path(module.params["path"]).resolve(), module.params["what"] == "data"
    dated = [it for it in path.glob(DATED) if (it / "manifest.json").exists() or (it / "slots.json").exists()]
    folder = max(dated, default=path)
    if folder != path and folder.name > time.strftime(NAME_FORMAT, time.gmtime(time.time() + CLOCK_SKEW_SECONDS)):
        raise ValueError(f"{folder.name} is dated in the future, so the newest is unknown: name one in backup_folder")
    check_newest(folder, dated)
    if not is_data and (folder / "records").exists():
        raise ValueError(f"{folder.name}/records has newer records: restore its last file with --config-restore")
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
