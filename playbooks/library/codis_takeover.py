#!/usr/bin/python3
"""Runs a program of Codis HA in the service of its predecessor, or the predecessor again."""

import os
import re
import time
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = r"""
module: codis_takeover
short_description: Another program in the service of an old one
description:
  - Finds the services of this host that run a program of Codis 3.2 or a stock sentinel.
  - With C(service), it runs C(program) in that service instead. User, settings file, options and
    addresses stay. If the new program does not start, the old one is started again.
  - The change is one file, C(zz-codis-ha.conf), beside the unit. The unit itself stays as it is.
options:
  program:
    description: Path of the new program.
    type: path
    required: true
  old:
    description: Names of the programs that it replaces.
    type: list
    elements: str
    required: true
  back:
    description: Return to the old program.
    type: bool
    default: false
  service:
    description: The service to change. Without it the services are only listed.
    type: str
"""

EXAMPLES = r"""
- codis_takeover:
    program: /usr/bin/codis-proxy
    old: [codis-proxy]
  register: found

- codis_takeover:
    program: /usr/bin/codis-proxy
    old: [codis-proxy]
    service: "{{ found.services[0] }}"
"""

RETURN = r"""
services:
  description: The services that run the other program, as C(codis-proxy.service).
  type: list
  returned: without C(service)
command:
  description: What the service runs, or would run.
  type: str
  returned: with C(service)
"""

FOLDER = Path("/etc/systemd/system")
NAME = "zz-codis-ha.conf"
# Servers that are sentinels only with an option.
SERVERS = ("codis-server", "redis-server", "valkey-server")
# A program that fails at its start has ended by then.
START_SECONDS = 2


class Service:
    """A unit of systemd."""

    def __init__(self, module, name):
        self.module = module
        self.name = name
        self.file = FOLDER / f"{name}.d" / NAME

    def systemctl(self, *arguments, check=True):
        _, output, _ = self.module.run_command(["systemctl", *arguments], check_rc=check)
        return output

    def is_taken(self):
        return self.file.exists()

    def old_command(self):
        """What the unit starts without the file of this module, as the operator wrote it."""
        text, commands = "", []
        for part in re.split(r"(?m)^(?=# /)", self.systemctl("cat", self.name)):
            if not part.startswith(f"# {self.file}\n"):
                text += part
        for line in text.replace("\\\n", " ").splitlines():
            if line.startswith("ExecStart="):
                value = line.partition("=")[2].strip()
                commands = [*commands, value] if value else []
        if len(commands) != 1:
            self.module.fail_json(msg=f"{self.name} has {len(commands)} lines ExecStart, expected one")
        return " ".join(commands[0].split())

    def new_command(self, program):
        return re.sub(r"^([-:+!]*)\S+", lambda match: match[1] + program, self.old_command())

    def settings(self, program):
        lines = [
            f"# Written by the playbook `from-codis.yml`: {program} runs in place of the old program.",
            "[Service]",
            "ExecStart=",
            f"ExecStart={self.new_command(program)}",
        ]
        # Debian's redis-sentinel.service allows one program only.
        if self.systemctl("show", "--value", "--property=NoExecPaths", self.name).strip():
            lines.append(f"ExecPaths={program}")
        return "\n".join(lines) + "\n"

    def check_settings(self, program):
        """The new program reads the old settings file before the old program is stopped."""
        config = re.search(r"\s(?:--config[= ]|-c ?)(\S+)", self.new_command(program))
        if not config or not program.endswith(("-proxy", "-dashboard")):
            return
        status, output, error = self.module.run_command(
            [program, "--check-config", f"--config={config[1].strip(chr(34))}"]
        )
        if status:
            self.module.fail_json(msg=f"{config[1]}: {(error or output).strip()}")

    def restart(self):
        """Returns true if the service starts and keeps running."""
        self.systemctl("daemon-reload")
        status, _, _ = self.module.run_command(["systemctl", "restart", self.name])
        if status:
            return False
        time.sleep(START_SECONDS)
        state = self.systemctl("show", "--property=ActiveState,NRestarts", self.name).split()
        return set(state) == {"ActiveState=active", "NRestarts=0"}

    def take(self, program):
        self.check_settings(program)
        self.file.parent.mkdir(exist_ok=True)
        self.file.write_text(self.settings(program))
        if self.restart():
            return
        log = self.module.run_command(["journalctl", "--unit", self.name, "--lines=15", "--output=cat"])[1]
        self.give_back()
        self.module.fail_json(
            msg=f"{program} does not start in {self.name}; the old program runs there again", log=log
        )

    def give_back(self):
        self.file.unlink()
        if not any(self.file.parent.iterdir()):
            self.file.parent.rmdir()
        if not self.restart():
            self.module.fail_json(msg=f"{self.name} does not start with the old program: see its log")


def runs(command, names):
    """Whether a command line starts one of the programs."""
    program, *arguments = command.split() or [""]
    name = os.path.basename(program)
    if name in SERVERS:
        return "redis-sentinel" in names and "--sentinel" in arguments
    return name in names


def services(module):
    """Name of each running service of either program, and whether it runs the new one."""
    _, output, _ = module.run_command(
        ["systemctl", "show", "*.service", "--property=Id,ActiveState,ExecStart"], check_rc=True
    )
    for block in output.split("\n\n"):
        name = re.search(r"(?m)^Id=(.*)$", block)
        command = re.search(r"argv\[\]=(.*?) ; ", block)
        if not name or not command or "ActiveState=inactive" in block:
            continue
        if Service(module, name[1]).is_taken():
            if command[1].split()[0] == module.params["program"]:
                yield name[1], True
        elif runs(command[1], module.params["old"]):
            yield name[1], command[1].split()[0] == module.params["program"]


def main():
    module = AnsibleModule(
        argument_spec={
            "program": {"type": "path", "required": True},
            "old": {"type": "list", "elements": "str", "required": True},
            "back": {"type": "bool", "default": False},
            "service": {"type": "str"},
        },
        supports_check_mode=True,
    )
    program, back = module.params["program"], module.params["back"]
    if not module.params["service"]:
        found = sorted(services(module))
        module.exit_json(
            changed=False,
            services=[name for name, is_new in found if is_new == back],
            changed_before=[name for name, is_new in found if is_new != back],
        )
    service = Service(module, module.params["service"])
    old, new = service.old_command(), service.new_command(program)
    before, after = (new, old) if back else (old, new)
    if service.is_taken() != back:
        module.exit_json(changed=False, command=after)
    if not module.check_mode:
        if back:
            service.give_back()
        else:
            service.take(program)
    diff = {"before": before + "\n", "after": after + "\n", "before_header": service.name}
    module.exit_json(changed=True, command=after, diff=diff)


if __name__ == "__main__":
    main()
