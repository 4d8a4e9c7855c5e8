#!/usr/bin/python3
"""Migrates the slots of a group to the others, and deletes its records."""

from __future__ import annotations

import itertools
import time
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import (
    REPLICA_FAULTS,
    SECRET_ENVIRONMENT,
    STALL_SECONDS,
    Admin,
    CodisError,
    count_keys,
    describe,
    stops_writes,
    take_secrets,
    wait_for_moves,
)

DOCUMENTATION = r"""
module: codis_group_remove
short_description: Migrates the slots of a group to the others, and deletes its records
description:
  - The records are deleted only when the group has no slots and its master no keys.
  - Returns the C(servers) of the group, from the records and the inventory, and the C(moves).
options:
  group: {description: The number of the group., type: int, required: true}
  inventory: {description: The addresses of the servers of each group in the inventory., type: dict, required: true}
  hosts: {description: The addresses of the hosts of servers., type: list, elements: str, required: true}
  env: {description: Variables for codis-admin., type: dict, default: {}}
"""


def plan(owners: list[int], group: int, others: list[int]) -> list[tuple[int, int, int]]:
    """Returns ranges of slots with their targets. The groups with the fewest slots get them."""
    slots = [slot for slot, owner in enumerate(owners) if owner == group]
    counts = {other: owners.count(other) for other in others}
    targets = []
    for _ in slots:
        targets.append(min(counts, key=counts.__getitem__))
        counts[targets[-1]] += 1
    moves = []
    pairs = enumerate(zip(slots, sorted(targets)))
    for (_, target), run in itertools.groupby(pairs, lambda pair: (pair[1][0] - pair[0], pair[1][1])):
        numbers = [slot for _, (slot, _) in run]
        moves.append((numbers[0], numbers[-1], target))
    return moves


class Removal:
    def __init__(self, module: Any) -> None:
        self.admin = Admin(take_secrets(module)["env"])
        self.group: int = module.params["group"]
        self.hosts: list[str] = module.params["hosts"]
        self.inventory = {int(group): servers for group, servers in module.params["inventory"].items()}

    def read(self) -> None:
        self.stats = self.admin("stats")
        self.groups = {
            group["id"]: [server["server"] for server in group["servers"]] for group in self.stats["group"]["models"]
        }
        self.slots = sorted(self.stats["slots"], key=lambda slot: int(slot["id"]))

    def servers(self) -> list[str]:
        return sorted({*self.groups.get(self.group, []), *self.inventory.get(self.group, [])})

    def others(self) -> list[int]:
        return [group for group, servers in self.groups.items() if servers and group != self.group]

    def check(self) -> None:
        if self.group not in self.groups and self.group not in self.inventory:
            raise CodisError(f"there is no such group. The product has {sorted(self.groups)}")
        if not self.others():
            raise CodisError("it is the last group with servers, so its keys have no other place. Add a group first")
        for server in self.servers():
            if server.rpartition(":")[0] not in self.hosts:
                raise CodisError(f"{server} is on no host of `servers`. Add its host, or use codis-admin group remove-server")
            for other, servers in [*self.groups.items(), *self.inventory.items()]:
                if other != self.group and server in servers:
                    raise CodisError(f"{server} also belongs to group {other}. Correct codis_groups")
        if any(slot["action"].get("state") and slot["group_id"] != self.group for slot in self.slots):
            raise CodisError("other slots are migrating. Wait for them, or use codis-admin slots cancel 0-1023")
        if self.stats["slot_action"]["disabled"]:
            raise CodisError(
                "slot migrations are suspended. Wait for the backup, or use codis-admin slots resume"
            )
        findings = self.admin.findings() if self.moves() else []
        elsewhere = [it for it in findings if it["code"] in REPLICA_FAULTS and it["groups"] != [self.group]]
        if faults := [describe(it) for it in findings if stops_writes(it) or it in elsewhere]:
            raise CodisError(f"its slots cannot migrate until these servers are repaired: {', '.join(faults)}")

    def moves(self) -> list[tuple[int, int, int]]:
        return plan([slot["group_id"] for slot in self.slots], self.group, self.others())

    def wait_until_empty(self, master: str) -> None:
        password = self.admin.environment.get("CODIS_PRODUCT_AUTH", "")
        fewest, since = None, time.monotonic()
        while keys := count_keys(master, password):
            if fewest is None or keys < fewest:
                fewest, since = keys, time.monotonic()
            if time.monotonic() - since > STALL_SECONDS:
                raise CodisError(
                    f"it has no slots, but its master {master} still has {keys} keys, which no client can read. "
                    "Save those that you need, delete them with FLUSHALL on that server, and run the play again"
                )
            time.sleep(0.5)

    def remove(self) -> None:
        # An earlier run may have queued migrations.
        wait_for_moves(self.admin)
        self.read()
        for first, last, target in self.moves():
            self.admin("--slot-action", "--create-range", f"--beg={first}", f"--end={last}", f"--gid={target}")
        wait_for_moves(self.admin)
        self.read()
        if self.moves():
            raise CodisError("it still has slots: their migrations were cancelled, or it got new ones. Run the play again")
        if servers := self.groups[self.group]:
            self.wait_until_empty(servers[0])
        # The master is the first one, and can only be removed last.
        for server in reversed(servers):
            self.admin("--group-del", f"--gid={self.group}", f"--addr={server}")
        self.admin("--remove-group", f"--gid={self.group}")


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
        moves = [f"slots {first}-{last} to group {target}" for first, last, target in removal.moves()]
        result = {"changed": exists, "servers": removal.servers(), "moves": moves}
        if exists and not module.check_mode:
            removal.remove()
    except (CodisError, OSError) as error:
        module.fail_json(msg=f"Group {removal.group} was not removed: {error}.")
    else:
        module.exit_json(**result)


if __name__ == "__main__":
    main()
