#!/usr/bin/python3
"""Reads the versions of the dashboards, proxies and sentinels that run on this host."""

from __future__ import annotations

import os
import re
import subprocess
from contextlib import suppress

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = r"""
module: codis_versions
short_description: Versions of the dashboards, proxies and sentinels that run on this host
description:
  - It asks the program of each process, which an upgrade of the package may have deleted. So it needs no password.
  - It finds the programs of the packages in any service, since those of from-codis.yml have other names.
options:
  host: {description: The name of this host., type: str, required: true}
"""

RETURN = r"""
running: {description: "Each process, as C(codis-proxy 0.7.0 on codis04).", type: list, returned: success}
"""

# A package manager may have renamed the file before it deleted it.
PROGRAM = re.compile(r"/usr/bin/(codis-(?:dashboard|proxy|sentinel))(?![\w-])")
SECONDS = 30


def describe(pid: str) -> str | None:
    """Returns the name and the version of a process, unless it runs another program or has ended."""
    program = f"/proc/{pid}/exe"
    with suppress(FileNotFoundError, ProcessLookupError):
        if name := PROGRAM.match(os.readlink(program)):
            printed = subprocess.check_output([program, "--version"], text=True, timeout=SECONDS)
            version = re.match(r"version: (\S+)", printed)
            return f"{name[1]} {version[1] if version else 'unknown'}"
    return None


def main() -> None:
    module = AnsibleModule(argument_spec={"host": {"type": "str", "required": True}}, supports_check_mode=True)
    services = module.run_command(["systemctl", "show", "*.service", "--property=MainPID"], check_rc=True)[1]
    try:
        found = [describe(pid) for pid in re.findall(r"(?m)^MainPID=([1-9]\d*)$", services)]
    except (OSError, subprocess.SubprocessError) as error:
        module.fail_json(msg=f"Nothing was changed. The version of a process is unknown: {error}")
    module.exit_json(changed=False, running=sorted(f"{it} on {module.params['host']}" for it in found if it))


if __name__ == "__main__":
    main()
