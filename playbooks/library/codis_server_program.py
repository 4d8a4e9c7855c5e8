#!/usr/bin/python3
"""Checks that a server program can take over the data of the running servers."""

from __future__ import annotations

import re
from contextlib import closing

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import SERVERS, CodisError, ServerFile

DOCUMENTATION = r"""
module: codis_server_program
short_description: Compares a server program with the running servers of this host
options:
  program: {description: Its path. Empty for redis-server or else valkey-server., type: str, default: ""}
  address: {description: The address of this host., type: str, required: true}
"""

RETURN = r"""
outdated: {description: The running servers of another version., type: list, returned: success}
"""

# The last version whose files both families read.
FORK = (7, 2)

Version = tuple[str, tuple[int, ...]]


def numbers(text: str) -> tuple[int, ...]:
    return tuple(map(int, text.split(".")))


def version_of_program(text: str) -> Version:
    if not (found := re.search(r"^(Redis )?.*\bv=(\d+\.\d+\.\d+)", text)):
        raise CodisError(f"it reports no version: {text.strip()[:200]}")
    return "Redis" if found[1] else "Valkey", numbers(found[2])


def version_of_server(info: str) -> Version:
    fields = dict(line.split(":", 1) for line in info.splitlines() if ":" in line)
    family = "Valkey" if "valkey_version" in fields else "Redis"
    return family, numbers(fields[f"{family.lower()}_version"])


def can_follow(new: Version, old: Version) -> bool:
    return new[1][:2] >= old[1][:2] and (new[0] == old[0] or old[1][:2] <= FORK)


def shown(version: Version) -> str:
    return f"{version[0]} {'.'.join(map(str, version[1]))}"


def main() -> None:
    module = AnsibleModule(
        argument_spec={"program": {"type": "str", "default": ""}, "address": {"type": "str", "required": True}},
        supports_check_mode=True,
    )
    files = sorted(SERVERS.glob("[0-9]*.conf"))
    if not files:
        module.exit_json(changed=False, outdated=[])
    program = module.params["program"] or module.get_bin_path("redis-server") or "valkey-server"
    # The checks run before the play creates the user.
    has_user = module.run_command(["id", "codis"])[0] == 0
    status, output, error = module.run_command(["runuser", "-u", "codis", "--"] * has_user + [program, "--version"])
    try:
        new = version_of_program(error if status else output)
    except CodisError as cause:
        module.fail_json(msg=f"No server was restarted. {program} does not run as the user codis, since {cause}")
    outdated = []
    for server in (ServerFile(file, module.params["address"]) for file in files):
        try:
            with closing(server.connect()) as connection:
                old = version_of_server(connection.call("INFO", "server").decode(errors="replace"))
        except (CodisError, OSError) as cause:
            module.warn(f"{server.address} does not answer, so its version is unknown: {cause}")
            continue
        if not can_follow(new, old):
            module.fail_json(
                msg=f"No server was restarted. {shown(new)} cannot read the data of {server.address}, which runs "
                f"{shown(old)}. Restore codis_server_program, or import the data into a new cluster."
            )
        outdated += [server.address] if old != new else []
    module.exit_json(changed=False, version=shown(new), outdated=outdated)


if __name__ == "__main__":
    main()
