#!/usr/bin/python3
"""Waits until all of a product works: its groups, its proxies and its sentinels."""

import json
import os
import socket
import time

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import PROXY_FAULTS, REPLICA_FAULTS, Admin, CodisError, describe, stops_writes

DOCUMENTATION = r"""
module: codis_works
short_description: Wait until all of a Codis product works
description:
  - Asks the dashboard for the state of all servers and proxies, reads a key through each proxy, and asks
    each sentinel whether it could replace each master (C(SENTINEL CKQUORUM)).
  - Works with dashboards, proxies and sentinels of Codis 3.2 and of Codis HA.
options:
  dashboards:
    description: Addresses of the dashboards, separated by commas.
    type: str
    required: true
  session_auth:
    description: Password of the proxies' clients.
    type: str
    default: ""
  sentinel_auth:
    description: Password of the sentinels.
    type: str
    default: ""
  admin_auth:
    description: Password of the dashboards.
    type: str
    default: ""
  seconds:
    description: Fail after this time.
    type: int
    default: 60
"""

EXAMPLES = r"""
- codis_works:
    dashboards: 10.0.10.25:18080
"""

RETURN = r"""
faults:
  description: What does not work.
  type: list
  returned: on failure
notes:
  description: The other findings of the product.
  type: list
  returned: success
"""

ANSWER_SECONDS = 5


def ask(address, *commands):
    """Sends commands to a server and returns the first line of each reply."""
    host, _, port = address.rpartition(":")
    with socket.create_connection((host.strip("[]"), int(port)), ANSWER_SECONDS) as connection:
        replies = connection.makefile("rb")
        answers = []
        for words in commands:
            parts = [f"*{len(words)}\r\n"] + [f"${len(word.encode())}\r\n{word}\r\n" for word in words]
            connection.sendall("".join(parts).encode())
            answers.append(replies.readline().decode(errors="replace").strip())
            if answers[-1].startswith("$") and answers[-1] != "$-1":
                replies.read(int(answers[-1][1:]) + 2)
        return answers


class Product:
    def __init__(self, module):
        self.module = module
        self.notes = []
        os.environ["CODIS_DASHBOARD"] = module.params["dashboards"]
        if module.params["admin_auth"]:
            os.environ["CODIS_ADMIN_AUTH"] = module.params["admin_auth"]

    def admin(self, *arguments):
        """Output of codis-admin, or None with the error among the faults."""
        status, output, error = self.module.run_command(["codis-admin", *arguments])
        if status:
            self.faults.append(error.strip())
            return None
        return output

    def check(self, address, auth, *command):
        """The reply must not be an error."""
        login = [("AUTH", auth)] if auth else []
        try:
            answer = ask(address, *login, command)[-1]
        except OSError as error:
            answer = f"-{error}"
        if answer.startswith("-") or not answer:
            self.faults.append(f"{address}: {' '.join(command)}: {answer[1:] or 'no answer'}")

    def find_faults(self):
        self.faults = []
        try:
            findings = Admin({}).findings()
        except CodisError as error:
            self.faults.append(str(error))
            return self.faults
        self.faults += [
            describe(it) for it in findings if stops_writes(it) or it["code"] in REPLICA_FAULTS | PROXY_FAULTS
        ]
        self.notes = [describe(it) for it in findings]
        output = self.admin("stats")
        if output is None:
            return self.faults
        stats = json.loads(output)
        parameters = self.module.params
        for proxy in stats["proxy"]["models"]:
            self.check(proxy["proxy_addr"], parameters["session_auth"], "GET", "codis")
        name = json.loads(self.admin("model") or "{}").get("product_name")
        for sentinel in stats["sentinels"]["model"].get("servers") or []:
            for group in stats["group"]["models"]:
                if group["servers"]:
                    words = ("SENTINEL", "CKQUORUM", f"{name}-{group['id']}")
                    self.check(sentinel, parameters["sentinel_auth"], *words)
        return self.faults


def main():
    module = AnsibleModule(
        argument_spec={
            "dashboards": {"type": "str", "required": True},
            "session_auth": {"type": "str", "default": "", "no_log": True},
            "sentinel_auth": {"type": "str", "default": "", "no_log": True},
            "admin_auth": {"type": "str", "default": "", "no_log": True},
            "seconds": {"type": "int", "default": 60},
        },
        supports_check_mode=True,
    )
    product = Product(module)
    deadline = time.monotonic() + module.params["seconds"]
    while product.find_faults():
        if time.monotonic() > deadline:
            module.fail_json(msg="the product does not work", faults=product.faults)
        time.sleep(1)
    module.exit_json(changed=False, notes=product.notes)


if __name__ == "__main__":
    main()
