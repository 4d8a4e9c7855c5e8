#!/usr/bin/python3
"""Finds the servers of this host that spares have replaced."""

from __future__ import annotations

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import SECRET_ENVIRONMENT, SERVERS, Admin, replaced_ports, take_secrets

DOCUMENTATION = r"""
module: codis_replaced
short_description: Finds the servers of this host that spares have replaced
description:
  - Returns the C(ports) of those that have a file on this host, or none if no dashboard answers.
options:
  address: {description: The address of this host., type: str, required: true}
  env: {description: Variables for codis-admin., type: dict, default: {}}
"""


def main() -> None:
    module = AnsibleModule(
        argument_spec={"address": {"type": "str", "required": True}, "env": SECRET_ENVIRONMENT},
        supports_check_mode=True,
    )
    admin = Admin(take_secrets(module)["env"])
    known = {file.stem for file in SERVERS.glob("[0-9]*.conf")}
    ports = replaced_ports(admin, module.params["address"]) if known else []
    module.exit_json(changed=False, ports=[port for port in ports if port in known])


if __name__ == "__main__":
    main()
