#!/usr/bin/python3
"""Waits until all groups are in sync, and returns their servers."""

from __future__ import annotations

from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import (
    SECRET_ENVIRONMENT,
    Admin,
    describe,
    take_secrets,
    wait_for,
)

DOCUMENTATION = r"""
module: codis_groups
short_description: Waits until all groups are in sync, and returns their servers
description:
  - Returns C(servers), the value of C(codis-admin --group-status --output=json).
options:
  require:
    description: With C(failover) each master must also be replaceable. With C(healthy) no data may be at risk either.
    type: str
    choices: [nothing, sync, failover, healthy]
    default: sync
  member: {description: A replica that must be in the in-sync set if its group has one., type: str}
  seconds: {description: Fail after this time., type: int, default: 60}
  env: {description: Variables for codis-admin., type: dict, default: {}}
"""

LEVELS = ["nothing", "sync", "failover", "healthy"]


def level_of(line: dict[str, Any]) -> str:
    if line["mark"] != " ":
        return "nothing"
    if line.get("blocked"):
        return "sync"
    # Waiting does not undo the loss of an earlier failover.
    if any(problem["kind"] != "data-lost" for problem in line.get("problems", [])):
        return "failover"
    return "healthy"


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "require": {"type": "str", "choices": LEVELS, "default": "sync"},
            "member": {"type": "str"},
            "seconds": {"type": "int", "default": 60},
            "env": SECRET_ENVIRONMENT,
        },
        supports_check_mode=True,
    )
    admin = Admin(take_secrets(module)["env"])
    accepted = LEVELS[LEVELS.index(module.params["require"]) :]
    servers: list[dict[str, Any]] = []

    def find_faults() -> list[str]:
        servers[:] = admin("--group-status")
        faults = [describe(line) for line in servers if level_of(line) not in accepted]
        outside = [line["server"] for line in servers if line.get("in_sync") is False]
        return faults + [f"{it} is not in the in-sync set" for it in outside if it == module.params["member"]]

    wait_for(module, "not all groups are ready", find_faults)
    module.exit_json(changed=False, servers=servers)


if __name__ == "__main__":
    main()
