#!/usr/bin/python3
"""Writes the users of the web page."""

from __future__ import annotations

import ctypes
import re
import shutil
import tempfile
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import CodisError, take_secrets

DOCUMENTATION = r"""
module: codis_web_users
short_description: Writes the file for --users of codis-fe
description:
  - A hash stays while its password does, so that a repeated run changes nothing and ends no session.
options:
  path: {description: The file., type: path, required: true}
  users: {description: A password and a role for each name., type: dict, required: true}
"""


def is_hash_of(password: str, stored: str) -> bool:
    crypt = ctypes.CDLL("libcrypt.so.1").crypt
    crypt.argtypes, crypt.restype = [ctypes.c_char_p, ctypes.c_char_p], ctypes.c_char_p
    return bool(stored) and crypt(password.encode(), stored.encode()) == stored.encode()


def line(module: Any, name: str, user: Any, stored: str) -> str:
    if not re.fullmatch(r"[^\s:#][^:\x00-\x1f]*(?<! )", name):
        raise CodisError(f"the name {name!r} is empty, starts with `#`, or has a colon or surrounding blanks")
    if not isinstance(user, dict) or user.get("role") not in ("viewer", "operator") or user.get("password") in (None, ""):
        raise CodisError(f"{name} needs a password, and the role viewer or operator")
    password = str(user["password"])
    if not is_hash_of(password, stored):
        status, stored, error = module.run_command(["codis-fe", "--make-hash"], data=password)
        if status:
            raise CodisError(f"the password of {name} is refused: {error.strip()}")
    return f"{name}:{stored.strip()}:{user['role']}\n"


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "path": {"type": "path", "required": True},
            "users": {"type": "dict", "required": True, "no_log": True},
        },
        supports_check_mode=True,
    )
    users, path = take_secrets(module)["users"], Path(module.params["path"])
    old = path.read_text(encoding="utf-8") if path.exists() else ""
    hashes = dict(re.findall(r"(?m)^([^:\n]+):([^:\n]+):", old))
    try:
        new = "".join(line(module, str(name), user, hashes.get(str(name), "")) for name, user in users.items())
    except CodisError as error:
        module.fail_json(msg=f"In codis_web_users, {error}.")
    if new != old and not module.check_mode:
        with tempfile.NamedTemporaryFile("w", encoding="utf-8", dir=path.parent, delete=False) as file:
            file.write(new)
        shutil.chown(file.name, group="codis")
        Path(file.name).chmod(0o640)
        Path(file.name).replace(path)
    module.exit_json(changed=new != old)


if __name__ == "__main__":
    main()
