#!/usr/bin/python3
"""Describes the inventory's product to `codis-admin apply`."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import (
    SECRET_ENVIRONMENT,
    Admin,
    CodisError,
    idle_in,
    product_file,
    replaced_in,
    servers_in,
    take_secrets,
)

DOCUMENTATION = r"""
module: codis_product
short_description: Groups, slots, sentinels, spares and zones of a Codis product
description:
  - Adds what is missing, by C(codis-admin apply) on this host. It removes only what had the address
    C(remove_host), overwrites no keys, and never changes which server of a group is master.
  - It undoes no replacement of a server by a spare.
  - It completes a creation that was interrupted on this host.
  - Returns the C(acts) that were done, or would be done.
options:
  groups:
    description: Addresses of the servers by group. The first one of a new group becomes its master.
    type: dict
    required: true
  sentinels: {description: Addresses of the sentinels., type: list, elements: str, default: []}
  spares: {description: Addresses of the spare servers., type: list, elements: str, default: []}
  zones: {description: Addresses of the hosts by zone., type: dict, default: {}}
  standby: {description: The standby zones. No switch or takeover is undone., type: list, elements: str, default: []}
  preferred: {description: The preferred zones., type: list, elements: str, default: []}
  remove_host: {description: "IP address of a dead host, whose servers, spares, sentinel and proxy are removed.", type: str}
  has_served:
    description: Proxies are running, so a product without groups has lost its records and is refused.
    type: bool
    default: false
  rebalance: {description: "Migrate slots to the groups that have none, and wait for that.", type: bool, default: false}
  pin: {description: Pin the databases 1 to 15 of a new product., type: bool, default: false}
  write_ack:
    description: C(proxy_write_ack) of the inventory. It replaces a stored mode. Without it a new product gets C(sync).
    type: str
  env: {description: Variables for codis-admin., type: dict, default: {}}
"""

# Exists while a new product may have slots, but not yet its pins and its mode. The records cannot show
# that, since an operator may have removed the pins.
UNFINISHED = Path("/var/lib/codis/creation-unfinished")


def sentinels_in(stats: dict[str, Any]) -> list[str]:
    return stats["sentinels"]["model"].get("servers") or []


def has_slots(stats: dict[str, Any]) -> bool:
    return any(slot["group_id"] for slot in stats["slots"])


def note_creation() -> None:
    """Creates UNFINISHED, so that it survives a power cut."""
    # The account `codis` can write to the folder, so no link is followed.
    for path, flags in ((UNFINISHED, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW), (UNFINISHED.parent, os.O_RDONLY)):
        descriptor = os.open(path, flags, 0o644)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def describe_inventory(params: dict[str, Any], stats: dict[str, Any], is_unfinished: bool = False) -> str:
    """Returns the product file. An existing product keeps its pins, and its mode unless the inventory has one."""
    is_new = is_unfinished or not has_slots(stats)
    sentinels = [address for address in params["sentinels"] if address]
    if stats.get("write_ack", {}).get("stored"):
        mode = params["write_ack"]
    else:
        # The inventory's mode is in dashboard.toml.
        mode = "sync" if is_new and sentinels and params["write_ack"] is None else None
    return product_file(
        params["groups"],
        params["pin"] and is_new,
        params["zones"],
        sentinels=sentinels,
        # Without its key, `apply` leaves that part of the cluster alone.
        spares=params["spares"] or None,
        standby=params.get("standby") or None,
        preferred=params.get("preferred") or None,
        write_ack=mode,
        rebalance=params["rebalance"],
    )


def removals(admin: Admin, stats: dict[str, Any], host: str) -> list[tuple[str, ...]]:
    """Returns the commands that remove a dead host. `--prune` would also remove unlisted groups, and no proxy."""

    def is_there(address: str) -> bool:
        return address.rpartition(":")[0] == host

    answering = [line["server"] for line in admin("--group-status") if line["mark"] in " !X"]
    answering += [it["addr"] for it in stats.get("spares", []) if it["state"] in ("ready", "returned")]
    if server := next(filter(is_there, answering), None):
        raise CodisError(f"{server} answers, so {host} is not dead. Check old_address")
    proxies = filter(is_there, (proxy["admin_addr"] for proxy in stats["proxy"]["models"]))
    servers = [(group, it) for group, addresses in servers_in(stats).items() for it in filter(is_there, addresses)]
    return [
        *(("--remove-proxy", f"--addr={it}", "--force") for it in proxies),
        *(("--group-del", f"--gid={group}", f"--addr={it}") for group, it in servers),
        *(("spare", "remove", it) for it in filter(is_there, idle_in(stats))),
        *(("--sentinel-del", f"--addr={it}", "--force") for it in filter(is_there, sentinels_in(stats))),
    ]


def missing_from(stats: dict[str, Any], params: dict[str, Any]) -> list[str]:
    """Returns the servers and sentinels of the inventory that the product does not know."""
    known = replaced_in(stats).union(*servers_in(stats).values(), idle_in(stats), sentinels_in(stats))
    lists = [*params["groups"].values(), params["spares"], params["sentinels"]]
    return [it for addresses in lists for it in addresses if it and it not in known]


def converge(module: Any, admin: Admin, acts: list[str]) -> None:
    params, stats = module.params, admin("stats")
    if params["has_served"] and not servers_in(stats):
        raise CodisError(
            "Proxies are running, but the cluster has no groups: the coordinators may have lost the records. "
            "New records could assign slots to the wrong groups. Run codis-admin records recover, or restore.yml "
            "-e what=records. For a new cluster, run codis-admin records keep --force, stop codis-proxy.socket "
            "and codis-proxy on all hosts, and run site.yml again"
        )
    missing = missing_from(stats, params)
    text = describe_inventory(params, stats, UNFINISHED.exists())
    # First, so that a dead sentinel does not count towards the majority when the new one joins.
    for command in removals(admin, stats, params["remove_host"]) if params["remove_host"] else []:
        acts.append(" ".join(command))
        if not module.check_mode:
            admin(*command)
    if module.check_mode:
        # A check has not started the missing processes, so `apply` cannot examine them.
        acts += [f"add {it}" for it in missing] or admin.apply(text, "--dry-run")
        return
    if not has_slots(stats):
        # A product that has lost its records has no slots either. Its refusal must leave no intent.
        admin.apply(text, "--dry-run")
        note_creation()
    if params["rebalance"]:
        acts += admin.apply(text, "--dry-run")
        admin.apply_and_migrate(lambda: text)
    else:
        acts += admin.apply(text)
    UNFINISHED.unlink(missing_ok=True)


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "groups": {"type": "dict", "required": True},
            "sentinels": {"type": "list", "elements": "str", "default": []},
            "spares": {"type": "list", "elements": "str", "default": []},
            "zones": {"type": "dict", "default": {}},
            "standby": {"type": "list", "elements": "str", "default": []},
            "preferred": {"type": "list", "elements": "str", "default": []},
            "remove_host": {"type": "str"},
            "has_served": {"type": "bool", "default": False},
            "rebalance": {"type": "bool", "default": False},
            "pin": {"type": "bool", "default": False},
            "write_ack": {"type": "str"},
            "env": SECRET_ENVIRONMENT,
        },
        supports_check_mode=True,
    )
    admin = Admin(take_secrets(module)["env"], module.warn)
    acts: list[str] = []
    try:
        converge(module, admin, acts)
    except (CodisError, OSError) as error:
        module.fail_json(msg=f"{error}.", acts=acts)
    else:
        module.exit_json(changed=bool(acts), acts=acts)


if __name__ == "__main__":
    main()
