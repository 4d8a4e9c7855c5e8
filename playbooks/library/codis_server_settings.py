#!/usr/bin/python3
"""Stores the servers' settings of the inventory with the product, as far as that needs no restart."""

from __future__ import annotations

import json
import re
import shlex
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import SECRET_ENVIRONMENT, Admin, CodisError, take_secrets

DOCUMENTATION = r"""
module: codis_server_settings
short_description: Applies settings through codis-admin server set
description:
  - A setting is stored for a group if it is on the allow-list, and all hosts of the group have the same value.
  - A setting that this module has stored is removed once that is no longer so. Those of operators stay.
  - If no dashboard answers, it changes nothing and returns no names.
options:
  lines: {description: The lines for redis.conf that the inventory has for each host., type: dict, required: true}
  groups: {description: The servers of each group as HOST:PORT., type: dict, required: true}
  addresses: {description: The address of each server and spare by its HOST:PORT., type: dict, required: true}
  env: {description: Variables for codis-admin., type: dict, default: {}}
"""

RETURN = r"""
in_force: {description: "How the lines of each server's stored settings begin.", type: dict, returned: always}
"""

# The names that this module has stored, by group.
RECORD = Path("/etc/codis/server-settings.json")
UNITS = {"": 1, "b": 1, "k": 10**3, "kb": 2**10, "m": 10**6, "mb": 2**20, "g": 10**9, "gb": 2**30}
ALL = "0"
LIMIT = "client-output-buffer-limit"
LIMIT_BYTES_MIN = 2**20

Values = dict[str, str]


def bytes_of(text: str) -> int | None:
    size = re.fullmatch(r"(\d+)([kmg]?b?)", text)
    return int(size[1]) * UNITS[size[2]] if size else None


def limits_of(lines: list[str], allowed: Values) -> Values:
    """Returns the limits of the output buffers. The filter `codis_redis_lines` writes a line for each class."""
    values = {}
    for line in (it.lower() for it in lines if it.lower().startswith(LIMIT)):
        if not (found := re.fullmatch(rf"{LIMIT} (\w+) (\w+) (\w+) (\d+)", line)):
            # It may override any class, so all of them are left to the file.
            return {}
        name = f"{LIMIT} {'replica' if found[1] == 'slave' else found[1]}"
        sizes, seconds = [bytes_of(found[2]), bytes_of(found[3])], int(found[4])
        is_valid = all(it is not None and (it == 0 or LIMIT_BYTES_MIN <= it < 2**63) for it in sizes) and seconds < 2**31
        values[name] = f"{sizes[0]} {sizes[1]} {seconds}" if is_valid else ""
    return {name: value for name, value in values.items() if value and name in allowed}


def spellings(values: Values) -> list[str]:
    return sorted([*values, f"{LIMIT} slave"] if f"{LIMIT} replica" in values else values)


def values_of(lines: list[str], allowed: Values) -> Values:
    """Returns the allowed settings in the form that the product stores, without values that it would refuse."""
    values = limits_of(lines, allowed)
    for name, _, value in (line.lower().partition(" ") for line in lines):
        value, kind = value.strip().strip("\"'"), allowed.get(name, "")
        limits = re.fullmatch(r"a number from (-?\d+) to (\d+)", kind)
        if limits and re.fullmatch(r"-?\d+", value) and int(limits[1]) <= int(value) <= int(limits[2]):
            values[name] = str(int(value))
        elif "bytes" in kind and (size := bytes_of(value)) is not None:
            values[name] = str(size)
        elif kind.startswith("one of ") and value in kind.removeprefix("one of ").split(", "):
            values[name] = value
    return values


def shared(all_values: list[Values]) -> Values:
    first = all_values[0] if all_values else {}
    return {name: value for name, value in first.items() if all(it.get(name) == value for it in all_values)}


def plan(wanted: dict[str, Values], stored: dict[str, Values], owned: dict[str, list[str]]) -> list[list[str]]:
    """Returns the commands. `wanted` is by group; `stored` and `owned` also have ALL."""
    common = shared(list(wanted.values()))
    scopes = {ALL: common} | {gid: {n: v for n, v in it.items() if n not in common} for gid, it in wanted.items()}
    commands = []
    for gid, values in scopes.items():
        flags = [] if gid == ALL else [f"--group={gid}"]
        present = stored.get(gid, {})
        # A group's own value would win over the common one.
        for name in sorted({*values, *common, *owned.get(gid, [])}):
            if name in values and present.get(name) != values[name]:
                commands.append(["server", "set", name, values[name], *flags])
            elif name not in values and name in present:
                commands.append(["server", "unset", name, *flags])
    owned.clear()
    owned.update({gid: sorted(values) for gid, values in scopes.items() if values})
    return commands


def apply(module: Any, admin: Admin, lines: dict[str, list[str]]) -> tuple[list[str], dict[str, list[str]]]:
    if admin.run("server", "settings").returncode:
        return [], {}
    allowed, record = admin("server", "settings", "--allowed"), admin("server", "settings")
    existing = {str(group["id"]): [it["server"] for it in group["servers"]] for group in admin("--list-group")}
    groups = {str(gid): servers for gid, servers in module.params["groups"].items() if str(gid) in existing}
    wanted = {
        gid: shared([values_of(lines.get(server.rpartition(":")[0], []), allowed) for server in servers])
        for gid, servers in groups.items()
    }
    owned = json.loads(RECORD.read_text(encoding="utf-8")) if RECORD.exists() else {}
    before = json.dumps(owned)
    commands = plan(wanted, {ALL: record["all"], **record["groups"]}, owned)
    if not module.check_mode:
        for command in commands:
            admin(*command)
        if json.dumps(owned) != before:
            RECORD.write_text(json.dumps(owned), encoding="utf-8")
    # The records decide who gets the settings of a group: a spare may have replaced one of its servers.
    stored = {address: spellings(wanted[gid]) for gid in groups for address in existing[gid]}
    in_force = {server: stored[address] for server, address in module.params["addresses"].items() if address in stored}
    return [shlex.join(command) for command in commands], in_force


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "lines": {"type": "dict", "required": True, "no_log": True},
            "groups": {"type": "dict", "required": True},
            "addresses": {"type": "dict", "required": True},
            "env": SECRET_ENVIRONMENT,
        },
        supports_check_mode=True,
    )
    secrets = take_secrets(module)
    if module.get_bin_path("codis-admin") is None:
        module.exit_json(changed=False, in_force={})
    try:
        commands, in_force = apply(module, Admin(secrets["env"]), secrets["lines"])
    except CodisError as error:
        module.fail_json(msg=f"{error}\nCorrect codis_server_settings, or run that command yourself, then the play again.")
    module.exit_json(changed=bool(commands), commands=commands, in_force=in_force)


if __name__ == "__main__":
    main()
