#!/usr/bin/python3
"""Waits until all groups are in sync, and returns their servers."""

from __future__ import annotations

from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import (
    REPLICA_FAULTS,
    SECRET_ENVIRONMENT,
    Admin,
    describe,
    stops_writes,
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

# The findings that each level does not accept, besides failing writes.
NO_FAILOVER = {"no-failover", "no-replica", "no-sentinels", "no-quorum", "sentinel-differs", "failover-paused"}
REFUSED = {
    "sync": REPLICA_FAULTS,
    "failover": REPLICA_FAULTS | NO_FAILOVER,
    "healthy": REPLICA_FAULTS | NO_FAILOVER | {"single-copy", "save-fails"},
}


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "require": {"type": "str", "choices": ["nothing", *REFUSED], "default": "sync"},
            "member": {"type": "str"},
            "seconds": {"type": "int", "default": 60},
            "env": SECRET_ENVIRONMENT,
        },
        supports_check_mode=True,
    )
    admin = Admin(take_secrets(module)["env"])
    refused = REFUSED.get(module.params["require"], set())
    servers: list[dict[str, Any]] = []

    def find_faults() -> list[str]:
        findings = admin.findings() if refused else []
        faults = [describe(it) for it in findings if stops_writes(it) or it["code"] in refused]
        servers[:] = admin("--group-status")
        outside = [line["server"] for line in servers if line.get("in_sync") is False]
        return faults + [f"{it} is not in the in-sync set" for it in outside if it == module.params["member"]]

    wait_for(module, "not all groups are ready", find_faults)
    module.exit_json(changed=False, servers=servers)


if __name__ == "__main__":
    main()
