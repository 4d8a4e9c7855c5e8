#!/usr/bin/python3
"""Migrates the slots of a group to the others, and deletes its records."""

from __future__ import annotations

from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import (
    REPLICA_FAULTS,
    SECRET_ENVIRONMENT,
    Admin,
    CodisError,
    describe,
    idle_in,
    product_file,
    servers_in,
    stops_writes,
    take_secrets,
)

DOCUMENTATION = r"""
module: codis_group_remove
short_description: Migrates the slots of a group to the others, and deletes its records
description:
  - It uses C(codis-admin apply --prune).
  - The records are deleted only when the group has no slots and its master no keys.
  - Returns the C(servers) of the group, from the records and the inventory, and the C(acts).
  - A server that a spare has replaced is not among them: it may have keys, or another use.
options:
  group: {description: The number of the group., type: int, required: true}
  inventory: {description: The addresses of the servers of each group in the inventory., type: dict, required: true}
  hosts: {description: The addresses of the hosts of servers., type: list, elements: str, required: true}
  env: {description: Variables for codis-admin., type: dict, default: {}}
"""


class Removal:
    def __init__(self, module: Any) -> None:
        self.admin = Admin(take_secrets(module)["env"], module.warn)
        self.group: int = module.params["group"]
        self.hosts: list[str] = module.params["hosts"]
        self.listed = {int(group): servers for group, servers in module.params["inventory"].items()}

    def read(self) -> None:
        self.stats = self.admin("stats")
        self.groups = servers_in(self.stats)
        idle, replaced = idle_in(self.stats), self.stats.get("placement", {}).get("replaced", {})
        self.inventory = {
            group: [it for it in servers if it not in idle and it not in replaced.get(str(group), [])]
            for group, servers in self.listed.items()
        }

    def servers(self) -> list[str]:
        return sorted({*self.groups.get(self.group, []), *self.inventory.get(self.group, [])})

    def others(self) -> list[int]:
        return [group for group, servers in self.groups.items() if servers and group != self.group]

    def check(self) -> None:
        if self.group not in self.groups and self.group not in self.inventory:
            raise CodisError(f"there is no such group. The cluster has {sorted(self.groups)}")
        if not self.others():
            raise CodisError("it is the last group with servers, so its keys have no other place. Add a group first")
        for server in self.servers():
            if server.rpartition(":")[0] not in self.hosts:
                raise CodisError(f"{server} is on no host of `servers`. Add its host, or use codis-admin group remove-server")
            for other, servers in [*self.groups.items(), *self.inventory.items()]:
                if other != self.group and server in servers:
                    raise CodisError(f"{server} also belongs to group {other}. Correct codis_groups")
        slots = self.stats["slots"]
        if any(slot["action"].get("state") and slot["group_id"] != self.group for slot in slots):
            raise CodisError("other slots are migrating. Wait for them, or use codis-admin slots cancel 0-1023")
        if self.stats["slot_action"]["disabled"]:
            raise CodisError(
                "slot migrations are suspended. Wait for the backup, or use codis-admin slots resume"
            )
        findings = self.admin.findings() if any(slot["group_id"] == self.group for slot in slots) else []
        elsewhere = [it for it in findings if it["code"] in REPLICA_FAULTS and it["groups"] != [self.group]]
        if faults := [describe(it) for it in findings if stops_writes(it) or it in elsewhere]:
            raise CodisError(f"its slots cannot migrate until these servers are repaired: {', '.join(faults)}")

    def file(self) -> str:
        """Describes the recorded product without the group, so that `--prune` removes no other servers."""
        self.read()
        return product_file({group: self.groups[group] for group in self.others()}, rebalance=False)


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "group": {"type": "int", "required": True},
            "inventory": {"type": "dict", "required": True},
            "hosts": {"type": "list", "elements": "str", "required": True},
            "env": SECRET_ENVIRONMENT,
        },
        supports_check_mode=True,
    )
    removal = Removal(module)
    try:
        removal.read()
        removal.check()
        exists = removal.group in removal.groups
        acts = removal.admin.apply(removal.file(), "--prune", "--dry-run") if exists else []
        result = {"changed": exists, "servers": removal.servers(), "acts": acts}
        if exists and not module.check_mode:
            removal.admin.apply_and_migrate(removal.file, "--prune")
    except (CodisError, OSError) as error:
        module.fail_json(msg=f"Group {removal.group} was not removed: {error}.")
    else:
        module.exit_json(**result)


if __name__ == "__main__":
    main()
