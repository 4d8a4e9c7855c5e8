#!/usr/bin/python3
"""Waits until all of a product works: its groups, its proxies and its sentinels."""

import json
import os
import time
from contextlib import closing, suppress

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import (
    PROXY_FAULTS,
    REPLICA_FAULTS,
    Admin,
    CodisError,
    Redis,
    connect_to_proxy,
    describe,
    stops_writes,
    tls_environment,
)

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


class Product:
    def __init__(self, module):
        self.module = module
        self.notes = []
        os.environ.update(tls_environment())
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

    def check(self, connect, address, auth, *command):
        """The reply must not be an error."""
        try:
            with closing(connect(address, "")) as connection:
                # A process without a password refuses AUTH.
                with suppress(CodisError):
                    if auth:
                        connection.call("AUTH", auth)
                connection.call(*command)
        except (CodisError, OSError) as error:
            self.faults.append(f"{' '.join(command)} at {address}: {error}")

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
            self.check(connect_to_proxy, proxy["proxy_addr"], parameters["session_auth"], "GET", "codis")
        name = json.loads(self.admin("model") or "{}").get("product_name")
        for sentinel in stats["sentinels"]["model"].get("servers") or []:
            for group in stats["group"]["models"]:
                if group["servers"]:
                    words = ("SENTINEL", "CKQUORUM", f"{name}-{group['id']}")
                    self.check(Redis, sentinel, parameters["sentinel_auth"], *words)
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
            module.fail_json(msg="the cluster does not work", faults=product.faults)
        time.sleep(1)
    module.exit_json(changed=False, notes=product.notes)


if __name__ == "__main__":
    main()
