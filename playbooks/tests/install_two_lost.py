#!/usr/bin/env python3
"""Follows the section Two lost hosts of the runbook, on a cluster that loses both dashboards.

`playbooks/test install_two_lost` starts it. Arguments name the steps to run; the default is all.
"""

import re
import subprocess

import hosts
from hosts import ADDRESS, expect, power
from install_clients import Clients, await_values, await_writes
from install_shell import (
    BACKUP,
    LONG_SECONDS,
    back_up,
    blocks,
    eventually,
    execute,
    expect_in,
    expect_not_in,
    install,
    join,
    main,
    on_each,
    output,
    run,
    send,
    substitute,
)
from install_state import await_well, expect_members, expect_records, masters, status

FOUNDERS = ["codis01", "codis02", "codis03"]
# It has the folder.
REMAINING = "codis03"
NEW_ADDRESSES = {"codis01": "10.0.10.30", "codis02": "10.0.10.31"}
CLIENTS = Clients()

ETCD, DASHBOARD, REBUILD, REMOVE, REPLACE, JOIN_OTHER, ADD, CONFIRM, PROMOTE, APPLY = blocks("Two lost hosts", 10)


def findings() -> list[str]:
    return [it["code"] for it in status(REMAINING)["findings"]]


def with_confirmation(block: str) -> None:
    """Runs a block, and repeats its last command with --confirm."""
    run(REMAINING, block)
    run(REMAINING, f"{block.splitlines()[-1]} --confirm")


def create() -> None:
    """three groups with a copy on each host; checked clients start"""
    on_each(FOUNDERS, install)
    run(REMAINING, f"{blocks('Create a cluster', 4)[2].strip()} --replicas 2")
    back_up(REMAINING)
    for host in FOUNDERS:
        join(host, ADDRESS[host], "--new")
    run(REMAINING, APPLY, seconds=LONG_SECONDS)
    await_well(REMAINING)
    await_writes(REMAINING, "before the loss")
    CLIENTS.start(FOUNDERS)


def lose() -> None:
    """step 1: two hosts lose their power and their disks"""
    power("off", *NEW_ADDRESSES)
    eventually("no dashboard", lambda: expect_in("no-dashboard", output(execute(REMAINING, "sudo codis-admin status"))))


def restore_records() -> None:
    """steps 2 to 4: etcd has a quorum, and a new dashboard leads"""
    run(REMAINING, ETCD)
    text = run(REMAINING, "cat shop/cluster.toml")
    roles = rf'(address = "{ADDRESS[REMAINING]}"\n(?:.+\n)*?roles = \[)'
    edited, count = re.subn(roles, r'\1"dashboard", ', text)
    expect("the edited lines", 1, count)
    run(REMAINING, "cat >shop/cluster.toml", edited.encode())
    run(REMAINING, substitute(DASHBOARD, "join ", "join shop/"), seconds=LONG_SECONDS)
    eventually("a dashboard leads", lambda: not {"no-dashboard", "no-leader"} & set(findings()))
    if "records-outdated" in findings():
        with_confirmation(REBUILD)


def replace_hosts() -> None:
    """steps 5 to 7: the lost sentinels are removed, and two empty hosts join at new addresses"""
    run(REMAINING, REMOVE)
    name_hosts, on_new_host = re.split(r"(?m)^#.*\n", REPLACE)
    running = [REMAINING]
    for host, address in NEW_ADDRESSES.items():
        run(REMAINING, substitute(name_hosts, "10.0.10.20=10.0.10.30", f"{ADDRESS[host]}={address}"))
        back_up(REMAINING)
        subprocess.run([hosts.POWER, "new", host, address], check=True)
        ADDRESS[host] = address
        install(host)
        send(host, BACKUP / f"{address}.tar")
        run(host, substitute(on_new_host, "10.0.10.30", address), seconds=LONG_SECONDS)
        for other in running:
            send(other, BACKUP / f"{ADDRESS[other]}.tar")
            run(other, substitute(JOIN_OTHER, "10.0.10.22", ADDRESS[other]), seconds=LONG_SECONDS)
        running.append(host)


def fail_over() -> None:
    """steps 8 and 9: with three sentinels, each group fails over to its remaining copy"""
    run(REMAINING, ADD)
    if "records-unconfirmed" in findings():
        with_confirmation(CONFIRM)
    # Each remaining copy was in sync, so no group needs PROMOTE.
    eventually("the failovers", lambda: expect("the masters", [ADDRESS[REMAINING]] * 3, masters(REMAINING)))
    await_values(REMAINING, "before the loss")


def complete() -> str:
    """steps 11 and 12: the cluster is whole, also after a restart of etcd, and has each acknowledged write"""
    run(REMAINING, APPLY, seconds=LONG_SECONDS)
    await_well(REMAINING)
    run(REMAINING, "sudo systemctl restart etcd")
    eventually("three members", lambda: expect_members(FOUNDERS))
    for kind in ["sentinels", "proxies"]:
        expect_records(REMAINING, kind, FOUNDERS)
    for host in FOUNDERS:
        await_well(host)
        await_values(host, "before the loss")
    expect_not_in("data-lost", " ".join(findings()))
    CLIENTS.use(FOUNDERS)
    return CLIENTS.stop()


if __name__ == "__main__":
    main([create, lose, restore_records, replace_hosts, fail_over, complete])
