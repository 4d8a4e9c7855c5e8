#!/usr/bin/python3
"""Adds missing groups, servers and sentinels to a product, and assigns the slots of a new one."""

import json
import os
import time

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import tls_environment

DOCUMENTATION = r"""
module: codis_product
short_description: Groups, slots and sentinels of a Codis product
description:
  - Adds what is missing, by C(codis-admin) on this host. It removes only what had the address
    C(remove_host), and never changes which server of a group is master.
  - The slots are assigned only while no group has any; later C(codis-admin --rebalance) migrates them.
options:
  dashboards:
    description: Addresses of the dashboards, separated by commas.
    type: str
    required: true
  groups:
    description: Addresses of the servers by group. The first one of a new group becomes its master.
    type: dict
    default: {}
  sentinels:
    description: Addresses of the sentinels.
    type: list
    elements: str
    default: []
  admin_auth:
    description: Password of the dashboards.
    type: str
    default: ""
  remove_host:
    description: IP address of a dead host, whose servers, sentinel and proxy are removed.
    type: str
  has_served:
    description: Proxies are running, so a product without groups has lost its records and is refused.
    type: bool
    default: false
  assign:
    description: Assign the slots if no group has any.
    type: bool
    default: true
  pin:
    description: Pin the databases 1 to 15 when the slots are assigned.
    type: bool
    default: false
  write_ack:
    description: C(proxy_write_ack) of the inventory. It replaces a stored mode. Without it a new product gets C(sync).
    type: str
"""

EXAMPLES = r"""
- codis_product:
    dashboards: 10.0.10.25:18080
    groups: {1: [10.0.10.20:6379, 10.0.10.21:6380]}
    sentinels: [10.0.10.23:26379]
"""

RETURN = r"""
acts:
  description: What was done, or would be done.
  type: list
  returned: always
"""

SLOTS = 1024
PIN = ("db", "pin", "1-15")
PIN_ATTEMPTS = 10


class Product:
    """The records of a product, and the commands that change them."""

    def __init__(self, module):
        self.module = module
        self.acts = []
        os.environ.update(tls_environment())
        os.environ["CODIS_DASHBOARD"] = module.params["dashboards"]
        if module.params["admin_auth"]:
            os.environ["CODIS_ADMIN_AUTH"] = module.params["admin_auth"]
        self.stats = json.loads(self.admin("stats"))
        self.groups = {
            group["id"]: [server["server"] for server in group["servers"]]
            for group in self.stats["group"]["models"]
        }

    def admin(self, *arguments):
        status, output, error = self.module.run_command(["codis-admin", *arguments])
        if status != 0:
            command = " ".join(arguments)
            self.module.fail_json(msg=f"codis-admin {command}: {error.strip()}", acts=self.acts)
        return output

    def change(self, *arguments):
        self.acts.append(" ".join(arguments))
        if not self.module.check_mode:
            self.admin(*arguments)

    def add_servers(self, gid, addresses):
        if gid not in self.groups:
            self.change("--create-group", f"--gid={gid}")
        known = self.groups.setdefault(gid, [])
        for address in addresses:
            if address in known:
                continue
            self.change("--group-add", f"--gid={gid}", f"--addr={address}")
            known.append(address)
            if known[0] != address:
                self.change("--sync-action", "--create", f"--addr={address}")

    def has_slots(self):
        return any(slot["group_id"] for slot in self.stats["slots"])

    def set_write_ack(self, mode, is_new):
        present = self.stats.get("write_ack", {})
        if mode is None and is_new and not present.get("stored"):
            if "--write-ack" in self.admin("--help"):
                self.change("--write-ack=sync")
            else:
                self.module.warn("These packages are too old for proxy_write_ack = sync. Upgrade, then set it.")
        elif mode is not None and present.get("stored") and str(present["mode"]) != mode:
            self.change(f"--write-ack={mode}")

    def assign_slots(self):
        """Assigns an equal range of slots to each group."""
        gids = sorted(gid for gid, servers in self.groups.items() if servers)
        for index, gid in enumerate(gids):
            first = SLOTS * index // len(gids)
            last = SLOTS * (index + 1) // len(gids) - 1
            self.change(
                "--slots-assign", f"--beg={first}", f"--end={last}", f"--gid={gid}", "--confirm"
            )

    def pin_databases(self):
        """Pins the databases of a new product. A refusal is a warning: the product works without pins."""
        if self.module.run_command(["codis-admin", "db", "list"])[0] != 0:
            self.module.warn("These packages are too old for pinned databases. Upgrade, then pin them.")
            return
        for _ in range(PIN_ATTEMPTS):
            status, _, error = (0, "", "") if self.module.check_mode else self.module.run_command(["codis-admin", *PIN])
            if status == 0:
                self.acts.append(" ".join(PIN))
                return
            time.sleep(1)
        self.module.warn(f"{error.strip()}. Fix the cause, then run codis-admin {' '.join(PIN)}.")

    def add_sentinels(self, addresses):
        known = self.stats["sentinels"]["model"].get("servers") or []
        for address in addresses:
            if address not in known:
                self.change("--sentinel-add", f"--addr={address}")

    def remove_host(self, host):
        for line in json.loads(self.admin("--group-status", "--output=json")):
            if is_at(line["server"], host) and line["mark"] in " !X":
                self.module.fail_json(msg=f"{line['server']} answers, so {host} is not dead. Check old_address.")
        for proxy in self.stats["proxy"]["models"]:
            if is_at(proxy["admin_addr"], host):
                self.change("--remove-proxy", f"--addr={proxy['admin_addr']}", "--force")
        for gid, addresses in self.groups.items():
            for address in [address for address in addresses if is_at(address, host)]:
                self.change("--group-del", f"--gid={gid}", f"--addr={address}")
                addresses.remove(address)
        for address in self.stats["sentinels"]["model"].get("servers") or []:
            if is_at(address, host):
                self.change("--sentinel-del", f"--addr={address}", "--force")


def is_at(address, host):
    return address.rpartition(":")[0] == host


def main():
    module = AnsibleModule(
        argument_spec={
            "dashboards": {"type": "str", "required": True},
            "groups": {"type": "dict", "default": {}},
            "sentinels": {"type": "list", "elements": "str", "default": []},
            "admin_auth": {"type": "str", "default": "", "no_log": True},
            "remove_host": {"type": "str"},
            "has_served": {"type": "bool", "default": False},
            "assign": {"type": "bool", "default": True},
            "pin": {"type": "bool", "default": False},
            "write_ack": {"type": "str"},
        },
        supports_check_mode=True,
    )
    product = Product(module)
    if module.params["has_served"] and not product.groups:
        module.fail_json(
            msg="Proxies are running, but the product has no groups: the coordinators may have lost the records. "
            "New records could assign slots to the wrong groups. Run restore.yml -e what=records, or for a new "
            "product stop codis-proxy.socket and codis-proxy on all hosts and run site.yml again."
        )
    # First, so that a dead sentinel does not count towards the majority when the new one joins.
    if module.params["remove_host"]:
        product.remove_host(module.params["remove_host"])
    for gid, addresses in module.params["groups"].items():
        product.add_servers(int(gid), addresses)
    product.add_sentinels(module.params["sentinels"])
    # The slots come last, so that a run that is interrupted leaves a product that is still new.
    is_new = module.params["assign"] and not product.has_slots()
    product.set_write_ack(module.params["write_ack"], is_new and any(module.params["sentinels"]))
    if is_new:
        product.assign_slots()
        if module.params["pin"]:
            product.pin_databases()
    module.exit_json(changed=bool(product.acts), acts=product.acts)


if __name__ == "__main__":
    main()
