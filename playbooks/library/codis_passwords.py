#!/usr/bin/python3
"""Compares the passwords of running processes with the wanted ones, and prepares a rotation."""

from __future__ import annotations

import json
import re
from contextlib import closing
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import (
    Admin,
    CodisError,
    Redis,
    redis_word,
    take_secrets,
    text_values,
)

DOCUMENTATION = r"""
module: codis_passwords
short_description: Compares the passwords of running processes with the wanted ones, and prepares a rotation
description:
  - C(compare) returns the running C(units), the names of the passwords that C(differ), those whose change
    clients would have C(noticed), and whether slots are C(moving). It reads the files that the plays wrote.
  - C(accept) makes the servers and the sentinel of this host accept the new password too, until they restart.
  - C(replicate) makes the servers use the new password for replication.
options:
  step: {description: What to do., type: str, choices: [compare, accept, replicate], default: compare}
  address: {description: The address of this host., type: str, required: true}
  wanted: {description: The settings with passwords of each kind of process., type: dict, required: true}
"""

# The variable behind each setting.
VARIABLES = {
    "server": {"requirepass": "codis_product_auth"},
    "sentinel": {"requirepass": "codis_sentinel_auth"},
    "dashboard": {
        "product_auth": "codis_product_auth",
        "admin_auth": "codis_admin_auth",
        "sentinel_auth_pass": "codis_sentinel_auth",
    },
    "proxy": {
        "product_auth": "codis_product_auth",
        "admin_auth": "codis_admin_auth",
        "sentinel_auth_pass": "codis_sentinel_auth",
        "session_auth": "codis_session_auth",
        "session_auth_previous": "codis_session_auth_previous",
    },
}


def toml_string(text: str) -> str:
    if text.startswith("'"):
        return text.split("'")[1]
    return str(json.JSONDecoder().raw_decode(text)[0])


class Process:
    """A running unit, with the passwords in its file and the wanted ones."""

    def __init__(self, unit: str, wanted: dict[str, Any]) -> None:
        self.kind, _, port = unit.removeprefix("codis-").partition("@")
        self.port = port or "26379"
        self.is_redis = self.kind in ("server", "sentinel")
        name = f"server/{port}" if port else self.kind
        self.file = Path(f"/etc/codis/{name}.{'conf' if self.is_redis else 'toml'}")
        self.wanted = text_values(wanted[self.kind])
        if self.is_redis:
            self.wanted = {name: redis_word(value) for name, value in self.wanted.items()}

    def current(self, setting: str) -> str:
        separator, parse = (r"[ \t]+", redis_word) if self.is_redis else (r"[ \t]*=[ \t]*", toml_string)
        values = re.findall(rf"(?m)^[ \t]*{setting}{separator}(.*)$", self.file.read_text(encoding="utf-8"))
        return parse(values[-1].strip()) if values else ""

    def connect(self, host: str) -> Redis:
        """Logs in with the new password, which an interrupted run may have set, or else the old one."""
        try:
            connection = Redis(f"{host}:{self.port}", self.wanted["requirepass"])
            connection.call("PING")
        except CodisError:
            connection = Redis(f"{host}:{self.port}", self.current("requirepass"))
        return connection


def running_units(module: Any) -> list[str]:
    command = ["systemctl", "list-units", "--plain", "--no-legend", "--state=active", "codis-*.service"]
    output = module.run_command(command, check_rc=True)[1]
    return re.findall(r"(?m)^(codis-(?:server@\d+|sentinel|dashboard|proxy))\.service", output)


def are_slots_moving(module: Any, dashboard: Process) -> bool:
    environment = {"CODIS_DASHBOARD": f"{module.params['address']}:18080"}
    if password := dashboard.current("admin_auth"):
        environment["CODIS_ADMIN_AUTH"] = password
    try:
        slots = Admin(environment)("stats")["slots"]
    except CodisError:
        # After an interrupted rotation the file may be newer than the process.
        return False
    return any(slot.get("action", {}).get("state") for slot in slots)


def is_noticed(process: Process, setting: str) -> bool:
    """Returns true if clients would get errors from the change of a password."""
    current, wanted = process.current(setting), process.wanted[setting]
    if setting in ("admin_auth", "session_auth_previous"):
        return False
    if bool(current) != bool(wanted):
        return True
    return setting == "session_auth" and current not in (wanted, process.wanted["session_auth_previous"] or wanted)


def compare(module: Any, processes: list[Process]) -> dict[str, Any]:
    differ, noticed = set(), set()
    for process in processes:
        for setting, variable in VARIABLES[process.kind].items():
            if process.current(setting) != process.wanted[setting]:
                differ.add(variable)
            if is_noticed(process, setting):
                noticed.add(variable)
    dashboards = [process for process in processes if process.kind == "dashboard"]
    moving = bool(differ) and any(are_slots_moving(module, process) for process in dashboards)
    return {"differ": sorted(differ), "noticed": sorted(noticed), "moving": moving}


def prepare(module: Any, process: Process) -> None:
    password = process.wanted["requirepass"]
    with closing(process.connect(module.params["address"])) as connection:
        if module.params["step"] == "accept":
            connection.call("ACL", "SETUSER", "default", f">{password}" if password else "nopass")
        elif process.kind == "server":
            connection.call("CONFIG", "SET", "masterauth", process.wanted["masterauth"])


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "step": {"type": "str", "choices": ["compare", "accept", "replicate"], "default": "compare"},
            "address": {"type": "str", "required": True},
            "wanted": {"type": "dict", "required": True, "no_log": True},
        },
        supports_check_mode=True,
    )
    wanted = take_secrets(module)["wanted"]
    units = running_units(module)
    processes = [process for process in (Process(unit, wanted) for unit in units) if process.file.exists()]
    try:
        if module.params["step"] == "compare":
            module.exit_json(changed=False, units=units, **compare(module, processes))
        targets = [process for process in processes if process.is_redis]
        if not module.check_mode:
            for process in targets:
                prepare(module, process)
        module.exit_json(changed=bool(targets))
    except (CodisError, OSError, ValueError) as error:
        module.fail_json(msg=str(error))


if __name__ == "__main__":
    main()
