#!/usr/bin/python3
"""Stops a server that has no keys, and deletes its files."""

from __future__ import annotations

import shutil
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import (
    SECRET_ENVIRONMENT,
    CodisError,
    count_keys,
    take_secrets,
    text_values,
)

DOCUMENTATION = r"""
module: codis_server_remove
short_description: Stops a server that has no keys, and deletes its files
description:
  - The data folder is deleted only if the server answered and had no keys.
options:
  address: {description: The address of this host., type: str, required: true}
  port: {description: The port of the server., type: int, required: true}
  env: {description: The variables of codis-admin., type: dict, default: {}}
"""


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "address": {"type": "str", "required": True},
            "port": {"type": "int", "required": True},
            "env": SECRET_ENVIRONMENT,
        },
        supports_check_mode=True,
    )
    password = text_values(take_secrets(module)["env"]).get("CODIS_PRODUCT_AUTH", "")
    port = module.params["port"]
    address = f"{module.params['address']}:{port}"
    settings, data = Path(f"/etc/codis/server/{port}.conf"), Path(f"/var/lib/codis/server-{port}")
    try:
        keys = count_keys(address, password)
    except ConnectionRefusedError:
        keys = None
    except (CodisError, OSError) as error:
        module.fail_json(msg=f"{address} was not stopped, since its keys cannot be counted: {error}. Run the play again.")
    if keys is not None and not settings.exists():
        module.fail_json(msg=f"{address} runs, but {settings} does not exist. Stop the server yourself.")
    if module.check_mode or not settings.exists():
        module.exit_json(changed=settings.exists())
    if keys:
        module.fail_json(
            msg=f"{address} was not stopped, since it has {keys} keys. If you do not need them, "
            f"run `systemctl stop codis-server@{port}` on its host, and then the play again."
        )
    module.run_command(["systemctl", "disable", "--now", f"codis-server@{port}"], check_rc=True)
    if keys == 0 and data.exists():
        shutil.rmtree(data)
    elif data.exists():
        module.warn(f"{address} was not running, so {data} is kept. Delete it before you use the port again.")
    settings.unlink()
    module.exit_json(changed=True)


if __name__ == "__main__":
    main()
