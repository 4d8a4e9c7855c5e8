#!/usr/bin/python3
"""Writes the records and a snapshot of each group to a folder of this host."""

from __future__ import annotations

from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import (
    SECRET_ENVIRONMENT,
    Admin,
    CodisError,
    take_secrets,
)
from ansible.module_utils.codis_snapshots import exclusive, exit_on_signals, take

DOCUMENTATION = r"""
module: codis_backup
short_description: Writes the records and a snapshot of each group to a folder of this host
description:
  - Returns the C(files), the C(name) for the backup, and the C(sources) of the snapshots.
options:
  folder: {description: An empty folder., type: path, required: true}
  product: {description: The name of the product., type: str, required: true}
  coordinator: {description: The option of codis-admin that names the coordinator., type: str, required: true}
  env: {description: Variables for codis-admin., type: dict, default: {}}
"""


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "folder": {"type": "path", "required": True},
            "product": {"type": "str", "required": True},
            "coordinator": {"type": "str", "required": True},
            "env": SECRET_ENVIRONMENT,
        },
    )
    admin = Admin(take_secrets(module)["env"])
    exit_on_signals()
    try:
        with exclusive():
            taken = take(admin, Path(module.params["folder"]), module.params["product"], module.params["coordinator"])
    except (CodisError, OSError) as error:
        module.fail_json(msg=str(error))
    else:
        module.exit_json(changed=True, **taken)


if __name__ == "__main__":
    main()
