#!/usr/bin/python3
"""Waits until the processes of this host serve the product."""

from __future__ import annotations

import itertools
from contextlib import closing, suppress
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import (
    PROXY_FAULTS,
    REPLICA_FAULTS,
    SECRET,
    SECRET_ENVIRONMENT,
    Admin,
    CodisError,
    Copies,
    InProgress,
    Redis,
    connect_to_proxy,
    replaced_ports,
    slot_of,
    stops_writes,
    take_secrets,
    wait_for,
)

DOCUMENTATION = r"""
module: codis_serves
short_description: Waits until the processes of this host serve the product
description:
  - Enabled units must run, all masters must accept writes, and the servers of this host must be in sync.
  - A server that a spare has replaced need not run.
  - Its proxy must reach each group, and its sentinel must have a quorum for each.
options:
  address: {description: The address of this host., type: str, required: true}
  units: {description: The units of this host., type: list, elements: str, required: true}
  session_auth: {description: Password of the proxy., type: str, default: ''}
  session_auth_previous: {description: Its second password., type: str, default: ''}
  sentinel_auth: {description: Password of the sentinel., type: str, default: ''}
  seconds: {description: Fail after this time without a load or a sync in progress., type: int, default: 60}
  sync_seconds: {description: The longest wait with one in progress., type: int, default: 0}
  env: {description: Variables for codis-admin., type: dict, default: {}}
"""


def key_in(slot: int) -> bytes:
    keys = (b"codis-verify:%d" % number for number in itertools.count())
    return next(key for key in keys if slot_of(key) == slot)


class Host:
    def __init__(self, module: Any) -> None:
        self.module = module
        self.secrets = take_secrets(module)
        self.admin = Admin(self.secrets["env"])
        self.units: list[str] = module.params["units"]

    def owns(self, address: str) -> bool:
        return bool(address.rpartition(":")[0] == self.module.params["address"])

    def stopped_units(self) -> list[str]:
        command = ["systemctl", "show", "--property=Id,UnitFileState,ActiveState", *self.units]
        blocks = self.module.run_command(command, check_rc=True)[1].strip().split("\n\n")
        units = [dict(line.split("=", 1) for line in block.splitlines()) for block in blocks]
        stopped = [it for it in units if it.get("UnitFileState") == "enabled" and it["ActiveState"] != "active"]
        ports = replaced_ports(self.admin, self.module.params["address"]) if stopped else []
        replaced = {f"codis-server@{port}.service" for port in ports}
        return [self.unit_fault(it) for it in stopped if it["Id"] not in replaced]

    def unit_fault(self, unit: dict[str, str]) -> str:
        text = f"{unit['Id']} is {unit['ActiveState']}: see journalctl -u {unit['Id']} and /var/log/codis"
        # A server's unit is active only once the data is loaded.
        port = unit["Id"].removesuffix(".service").partition("@")[2]
        is_loading = port and Copies(self.admin, []).is_copying(f"{self.module.params['address']}:{port}")
        return InProgress(text) if is_loading else text

    def proxy_faults(self) -> list[str]:
        lines = [line for line in self.admin("--proxy-status") if self.owns(line["admin_addr"])]
        if not lines:
            return ["the dashboard does not list the proxy of this host"]
        slots = {slot["backend_addr"]: slot["id"] for slot in self.admin("--slots-status") if slot.get("backend_addr")}
        if not slots:
            return ["no slot has a group"]
        for line in lines:
            with closing(connect_to_proxy(line["proxy_addr"], self.secrets["session_auth"])) as proxy:
                if previous := self.secrets["session_auth_previous"]:
                    proxy.call("AUTH", previous)
                for slot in slots.values():
                    proxy.call("EXISTS", key_in(slot))
        return []

    def check_sentinel(self, groups: set[int]) -> None:
        overview = self.admin()
        for address in filter(self.owns, overview["stats"]["sentinels"]["model"].get("servers") or []):
            with closing(Redis(address, self.secrets["sentinel_auth"])) as sentinel:
                for group in groups:
                    sentinel.call("SENTINEL", "CKQUORUM", f"{overview['model']['product_name']}-{group}")

    def copies(self) -> Copies:
        # Without a dashboard the findings say more than this error.
        with suppress(CodisError):
            return Copies(self.admin, self.admin("--group-status"))
        return Copies(self.admin, [])

    def find_faults(self) -> list[str]:
        if self.units and (faults := self.stopped_units()):
            return faults
        local = REPLICA_FAULTS | PROXY_FAULTS
        findings = [it for it in self.admin.findings() if stops_writes(it) or (it["code"] in local and self.owns(it["object"]))]
        if findings:
            return list(map(self.copies().describe, findings))
        faults = []
        if "codis-proxy" in self.units:
            faults += self.proxy_faults()
        if "codis-sentinel" in self.units:
            self.check_sentinel({line["group"] for line in self.admin("--group-status")})
        return faults


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "address": {"type": "str", "required": True},
            "units": {"type": "list", "elements": "str", "required": True},
            "session_auth": SECRET,
            "session_auth_previous": SECRET,
            "sentinel_auth": SECRET,
            "seconds": {"type": "int", "default": 60},
            "sync_seconds": {"type": "int", "default": 0},
            "env": SECRET_ENVIRONMENT,
        },
        supports_check_mode=True,
    )
    wait_for(module, "the cluster does not serve", Host(module).find_faults)
    module.exit_json(changed=False)


if __name__ == "__main__":
    main()
