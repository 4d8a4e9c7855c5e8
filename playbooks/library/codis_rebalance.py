#!/usr/bin/python3
"""Distributes the slots evenly among the groups."""

from __future__ import annotations

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import (
    SECRET_ENVIRONMENT,
    Admin,
    CodisError,
    take_secrets,
    wait_for_moves,
)

DOCUMENTATION = r"""
module: codis_rebalance
short_description: Distributes the slots evenly among the groups
description:
  - Waits until the slots have migrated, also those of an earlier run. Returns the number of C(slots) in its plan.
options:
  env: {description: Variables for codis-admin., type: dict, default: {}}
"""


def rebalance(admin: Admin) -> None:
    if admin("stats")["slot_action"]["disabled"]:
        raise CodisError("slot migrations are suspended. Wait for the backup, or use codis-admin slots resume")
    wait_for_moves(admin)
    admin("--rebalance", "--confirm")
    wait_for_moves(admin)
    if admin("--rebalance"):
        raise CodisError("some migrations were cancelled. Run the play again")


def main() -> None:
    module = AnsibleModule(argument_spec={"env": SECRET_ENVIRONMENT}, supports_check_mode=True)
    admin = Admin(take_secrets(module)["env"])
    try:
        slots = len(admin("--rebalance"))
        changed = slots > 0 or any(slot["action"].get("state") for slot in admin("stats")["slots"])
        if changed and not module.check_mode:
            rebalance(admin)
    except (CodisError, OSError) as error:
        module.fail_json(msg=f"The slots are not balanced: {error}.")
    else:
        module.exit_json(changed=changed, slots=slots)


if __name__ == "__main__":
    main()
