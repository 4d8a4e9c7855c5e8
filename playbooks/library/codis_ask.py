#!/usr/bin/python3
"""Reads from an HTTP port or a server, with TLS if this host uses it."""

from __future__ import annotations

import json
from contextlib import closing, suppress
from http.client import HTTPException
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import SECRET, CodisError, Redis, http_get, take_secrets

DOCUMENTATION = r"""
module: codis_ask
short_description: Reads from an HTTP port or a server, with TLS if this host uses it
description:
  - Returns the C(content) of the answer, and C(json) if it is JSON. Any HTTP status but 200 is a failure.
  - A proxy counts as ready if only a standby zone or a drained host keeps new clients from it.
options:
  address: {description: Host and port., type: str, required: true}
  path: {description: The path of a GET request., type: str}
  info: {description: A section of the INFO of a server., type: str}
  password: {description: The password of that port., type: str, default: ''}
"""

# In the answer to /ready of a proxy that serves, while clients should prefer another one.
IN_RESERVE = "or in a standby zone"


def ask(address: str, path: str | None, info: str, password: str) -> str:
    if path is None:
        with closing(Redis(address, password, timeout=30)) as server:
            return str(server.call("INFO", info).decode(errors="replace"))
    status, content = http_get(address, path, password)
    if status != 200 and not (status == 503 and path == "/ready" and IN_RESERVE in content):
        raise CodisError(f"status {status} for {path}: {content[:500]}")
    return content


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "address": {"type": "str", "required": True},
            "path": {"type": "str"},
            "info": {"type": "str"},
            "password": SECRET,
        },
        required_one_of=[["path", "info"]],
        supports_check_mode=True,
    )
    password = take_secrets(module)["password"]
    address = module.params["address"]
    try:
        result: dict[str, Any] = {"content": ask(address, module.params["path"], module.params["info"], password)}
    except (CodisError, OSError, HTTPException) as error:
        module.fail_json(msg=f"{address}: {error}", content="")
    with suppress(ValueError):
        result["json"] = json.loads(result["content"])
    module.exit_json(changed=False, **result)


if __name__ == "__main__":
    main()
