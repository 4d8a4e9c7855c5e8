#!/usr/bin/python3
"""Makes a replica the master of its group."""

from __future__ import annotations

import time

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import SECRET_ENVIRONMENT, Admin, CodisError, take_secrets

DOCUMENTATION = r"""
module: codis_promote
short_description: Makes a replica the master of its group
description:
  - A promotion that fails is repeated only if the records show that it has not taken place.
options:
  group: {description: The id of the group., type: int, required: true}
  server: {description: The address of the replica., type: str, required: true}
  env: {description: Variables for codis-admin., type: dict, default: {}}
"""

ATTEMPTS = 6
PAUSE_SECONDS = 2


def is_master(admin: Admin, server: str) -> bool:
    return any(first["server"] == server for group in admin("--list-group") for first in group["servers"][:1])


def promote(admin: Admin, group: int, server: str) -> None:
    for attempt in range(1, ATTEMPTS + 1):
        try:
            admin("--promote-server", f"--gid={group}", f"--addr={server}")
        except CodisError:
            time.sleep(PAUSE_SECONDS)
            if is_master(admin, server):
                # This fails while a proxy may still send requests to the old master.
                admin("--resync-group", f"--gid={group}")
                return
            if attempt == ATTEMPTS:
                raise
        else:
            return


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "group": {"type": "int", "required": True},
            "server": {"type": "str", "required": True},
            "env": SECRET_ENVIRONMENT,
        },
        supports_check_mode=True,
    )
    admin = Admin(take_secrets(module)["env"], module.warn)
    try:
        if not module.check_mode:
            promote(admin, module.params["group"], module.params["server"])
    except CodisError as error:
        module.fail_json(msg=str(error))
    module.exit_json(changed=True)


if __name__ == "__main__":
    main()
