#!/usr/bin/python3
"""Finds the services of Codis whose process is older than its program or its settings."""

import os
import time
from contextlib import suppress
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = r"""
module: codis_stale
short_description: Services of Codis that need a restart
description:
  - An upgrade of a package and a change of settings restart nothing. This names the services that
    still run the old program or were started with other settings.
options: {}
"""

EXAMPLES = r"""
- codis_stale:
  register: stale
"""

RETURN = r"""
units:
  description: The units to restart, as C(codis-server@6379).
  type: list
  returned: always
"""

# What a service reads at its start.
SETTINGS = {
    "codis-sentinel": ["/etc/codis/sentinel.conf", "/etc/codis/tls/environment"],
    "codis-fe": ["/etc/codis/tls/environment"],
    "codis-dashboard": ["/etc/codis/dashboard.toml"],
    "codis-proxy": ["/etc/codis/proxy.toml"],
}
# A server's process is Redis. This program has supplied its defaults, and runs beside it.
COMPANION = "/usr/bin/codis-server-start"


def settings(unit):
    name, _, instance = unit.partition("@")
    files = [f"/etc/default/{name}", *SETTINGS.get(name, [])]
    if instance:
        files.append(f"/etc/codis/server/{instance}.conf")
    return [Path(file) for file in files]


def started_at(microseconds):
    """The wall clock's time of a moment of the monotonic clock."""
    return time.time() - (time.monotonic() - microseconds / 1e6)


def has_old_companion(pid: str) -> bool:
    """Returns true if a process of the same unit runs another version of COMPANION."""
    for folder in Path("/proc").glob("[0-9]*"):
        # A process can end at any time.
        with suppress(OSError):
            # A package manager may have renamed the file before it deleted it.
            if (
                os.readlink(folder / "exe").startswith(COMPANION)
                and (folder / "cgroup").read_bytes() == Path(f"/proc/{pid}/cgroup").read_bytes()
                and (folder / "exe").read_bytes() != Path(COMPANION).read_bytes()
            ):
                return True
    return False


def is_stale(unit, pid, started):
    try:
        program = os.readlink(f"/proc/{pid}/exe")
    except FileNotFoundError:
        # It has just ended: the next start has the new program and settings.
        return False
    if program.endswith(" (deleted)") or (unit.startswith("codis-server@") and has_old_companion(pid)):
        return True
    return any(file.exists() and file.stat().st_mtime > started for file in settings(unit))


def services(module):
    """Name, process id and start of each running service."""
    _, output, _ = module.run_command(
        ["systemctl", "show", "codis-*.service", "--property=Id,MainPID,ExecMainStartTimestampMonotonic"],
        check_rc=True,
    )
    for block in output.split("\n\n"):
        values = dict(line.split("=", 1) for line in block.splitlines() if "=" in line)
        if values.get("MainPID", "0") != "0":
            started = started_at(int(values["ExecMainStartTimestampMonotonic"]))
            yield values["Id"].removesuffix(".service"), values["MainPID"], started


def main():
    module = AnsibleModule(argument_spec={}, supports_check_mode=True)
    units = sorted(unit for unit, pid, started in services(module) if is_stale(unit, pid, started))
    module.exit_json(changed=False, units=units)


if __name__ == "__main__":
    main()
