#!/usr/bin/python3
"""Waits until all groups are in sync, and returns their servers."""

from __future__ import annotations

from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import (
    REPLICA_FAULTS,
    SECRET_ENVIRONMENT,
    Admin,
    Copies,
    stops_writes,
    take_secrets,
    wait_for,
)

DOCUMENTATION = r"""
module: codis_groups
short_description: Waits until all groups are in sync, and returns their servers
description:
  - Returns C(servers), the value of C(codis-admin --group-status --output=json). Each has its C(zone_role),
    and a master has its C(successor), which is empty if the dashboard would promote no replica.
  - A replica in a standby zone is never a member, and is no copy for a server of another zone.
options:
  require:
    description: With C(failover) each master must also be replaceable. With C(healthy) no data may be at risk either.
    type: str
    choices: [nothing, sync, failover, healthy]
    default: sync
  member: {description: A replica that must be in the in-sync set if its group has one., type: str}
  linked: {description: A server that must have loaded its data. A replica of a group must have that of its master., type: str}
  stopping:
    description: A server that is about to stop. Another one of its group, if any, must have its append-only file.
    type: str
  seconds: {description: Fail after this time without a load or a sync in progress., type: int, default: 60}
  sync_seconds: {description: The longest wait with one in progress., type: int, default: 0}
  env: {description: Variables for codis-admin., type: dict, default: {}}
"""

# The findings that each level does not accept, besides failing writes.
NO_FAILOVER = {"no-failover", "no-replica", "no-sentinels", "no-quorum", "sentinel-differs", "failover-paused"}
REFUSED = {
    "sync": REPLICA_FAULTS,
    "failover": REPLICA_FAULTS | NO_FAILOVER,
    "healthy": REPLICA_FAULTS | NO_FAILOVER | {"single-copy", "save-fails"},
}


def zone_roles(stats: dict[str, Any]) -> dict[str, str]:
    """Returns the role of the zone of each server. Without another zone, a host is in the data centre of a server."""
    zones = stats.get("placement", {}).get("zones", {})
    servers = [it for group in stats["group"]["models"] for it in group["servers"]]
    hosts = {it["server"]: it["server"].rpartition(":")[0] for it in servers}
    named = {hosts[it["server"]]: it["datacenter"] for it in reversed(servers) if it.get("datacenter")} | zones
    return {server: zones.get(f"zone:{named.get(host, '')}", "active") for server, host in hosts.items()}


def successor(master: dict[str, Any], servers: list[dict[str, Any]]) -> str:
    """Returns the replica to hand over to. Members of the in-sync set come first: only they are promoted."""
    peers = [it for it in servers if it["group"] == master["group"] and it is not master and it["zone_role"] != "standby"]
    if master["zone_role"] == "preferred":
        peers = [it for it in peers if it["zone_role"] == "preferred" and it.get("in_sync") is not False]
    peers.sort(key=lambda it: (not it.get("in_sync"), it["zone_role"] != "preferred"))
    return str(peers[0]["server"]) if peers else ""


def find_faults(
    admin: Admin, params: dict[str, Any], servers: list[dict[str, Any]], roles: dict[str, str] | None = None
) -> list[str]:
    """Also replaces the content of `servers`. `roles` are those of `zone_roles`."""
    refused = REFUSED.get(params["require"], set())
    findings = admin.findings() if refused else []
    servers[:] = [line | {"zone_role": (roles or {}).get(line["server"], "active")} for line in admin("--group-status")]
    for line in servers:
        line["successor"] = successor(line, servers) if line.get("index") == 0 else ""
    active = [line for line in servers if line["zone_role"] != "standby"]
    copies = Copies(admin, servers)
    faults = [copies.describe(it) for it in findings if stops_writes(it) or it["code"] in refused]
    if params["linked"] and (fault := copies.link_fault(params["linked"])):
        faults.append(fault)
    if any(line["server"] == params["member"] and line.get("in_sync") is False for line in active):
        faults.append(copies.fault_of(params["member"], f"{params['member']} is not in the in-sync set"))
    if any(line["server"] == params["stopping"] for line in active):
        copies = Copies(admin, active)
    return faults + (copies.stop_faults(params["stopping"]) if params["stopping"] else [])


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "require": {"type": "str", "choices": ["nothing", *REFUSED], "default": "sync"},
            "member": {"type": "str"},
            "linked": {"type": "str"},
            "stopping": {"type": "str"},
            "seconds": {"type": "int", "default": 60},
            "sync_seconds": {"type": "int", "default": 0},
            "env": SECRET_ENVIRONMENT,
        },
        supports_check_mode=True,
    )
    admin = Admin(take_secrets(module)["env"], module.warn)
    servers: list[dict[str, Any]] = []
    wait_for(module, "not all groups are ready", lambda: find_faults(admin, module.params, servers, zone_roles(admin("stats"))))
    module.exit_json(changed=False, servers=servers)


if __name__ == "__main__":
    main()
