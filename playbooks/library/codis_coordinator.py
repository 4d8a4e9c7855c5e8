#!/usr/bin/python3
"""Restarts a member of etcd or ZooKeeper that is older than its settings, and waits for members."""

from __future__ import annotations

import time
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis_coordinator import CoordinatorError, await_members, restart_member

DOCUMENTATION = r"""
module: codis_coordinator
short_description: Restart a member of the coordinator, or wait until it serves
description:
  - With C(files), restarts the member on this host if one of them changed after its start. It fails instead
    if the other members would have no majority. Run it on one host at a time.
  - Without C(files), waits until the member serves.
options:
  kind: {description: Also the name of the unit., type: str, choices: [etcd, zookeeper], required: true}
  address: {description: The host of this member., type: str, required: true}
  members: {description: Those of all members., type: list, elements: str, default: []}
  files: {description: The files that it reads at startup., type: list, elements: path, default: []}
  tls: {description: Wait until it serves with TLS., type: bool, default: false}
"""

EXAMPLES = r"""
- codis_coordinator: {kind: etcd, address: 10.0.10.20}
"""

RETURN = r""" # """

WAIT_SECONDS = 60


def is_stale(module: AnsibleModule, unit: str, files: list[Path]) -> bool:
    command = ["systemctl", "show", unit, "--value", "--property=ExecMainStartTimestampMonotonic"]
    microseconds = int(module.run_command(command, check_rc=True)[1])
    started = time.time() - (time.monotonic() - microseconds / 1e6)
    return microseconds > 0 and any(file.exists() and file.stat().st_mtime > started for file in files)


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "kind": {"type": "str", "choices": ["etcd", "zookeeper"], "required": True},
            "address": {"type": "str", "required": True},
            "members": {"type": "list", "elements": "str", "default": []},
            "files": {"type": "list", "elements": "path", "default": []},
            "tls": {"type": "bool", "default": False},
        },
        supports_check_mode=True,
    )
    kind, address = module.params["kind"], module.params["address"]

    def restart() -> None:
        module.run_command(["systemctl", "stop", kind], check_rc=True)
        # The start of etcd ends only when it has found a majority.
        module.run_command(["systemctl", "start", "--no-block", kind], check_rc=True)

    if not module.params["files"]:
        tls = module.params["tls"]
        if not module.check_mode and (faults := await_members(kind, [address], 1, WAIT_SECONDS, tls)):
            module.fail_json(msg=f"{kind} does not serve: {faults[0]}. See `journalctl -u {kind}`.")
        module.exit_json(changed=False)
    stale = is_stale(module, kind, [Path(file) for file in module.params["files"]])
    if stale and not module.check_mode:
        try:
            restart_member(kind, address, module.params["members"], restart, WAIT_SECONDS)
        except CoordinatorError as error:
            module.fail_json(msg=str(error))
    module.exit_json(changed=stale)


if __name__ == "__main__":
    main()
