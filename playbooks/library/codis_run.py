#!/usr/bin/python3
"""Runs a command with passwords in its environment."""

from __future__ import annotations

import shlex

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import SECRET_ENVIRONMENT, take_secrets, text_values, tls_environment

DOCUMENTATION = r"""
module: codis_run
short_description: Runs a command with passwords in its environment
description:
  - The keyword C(environment) puts values on a command line, which ps shows and sudo logs. This module does not.
  - The command also gets the TLS variables of this host.
options:
  cmd: {description: The command. No shell runs it., type: str, required: true}
  stdin: {description: Its input., type: str}
  reads_only: {description: It changes nothing and also runs in check mode., type: bool, default: false}
  env: {description: Its variables., type: dict, default: {}}
"""


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "cmd": {"type": "str", "required": True},
            "stdin": {"type": "str", "no_log": True},
            "reads_only": {"type": "bool", "default": False},
            "env": SECRET_ENVIRONMENT,
        },
        supports_check_mode=True,
    )
    secrets = take_secrets(module)
    changed = not module.params["reads_only"]
    if module.check_mode and changed:
        module.exit_json(changed=True, rc=0, stdout="", stderr="")
    status, output, error = module.run_command(
        shlex.split(module.params["cmd"]),
        data=secrets["stdin"],
        environ_update=tls_environment() | text_values(secrets["env"]),
        expand_user_and_vars=False,
    )
    result = {"changed": changed, "rc": status, "stdout": output.rstrip("\n"), "stderr": error.rstrip("\n")}
    if status:
        module.fail_json(msg=f"exit code {status}", **result)
    module.exit_json(**result)


if __name__ == "__main__":
    main()
