#!/usr/bin/env python3
"""Follows the section Two lost hosts of the runbook, on a cluster that loses a group and both dashboards.

`playbooks/test install_two_lost` starts it. Arguments name the steps to run; the default is all.
"""

import re
import subprocess
import time
from contextlib import closing

import hosts
from hosts import ADDRESS, expect, power
from install_clients import await_values, await_writes, proxy
from install_shell import (
    BACKUP,
    LONG_SECONDS,
    back_up,
    blocks,
    eventually,
    execute,
    expect_in,
    install,
    join,
    main,
    on_each,
    output,
    run,
    send,
    substitute,
)
from install_state import await_well, expect_groups, expect_members, expect_records, masters, status
from load import Connection

FOUNDERS = ["codis01", "codis02", "codis03"]
# It has the folder.
REMAINING = "codis03"
NEW_ADDRESSES = {"codis01": "10.0.10.30", "codis02": "10.0.10.31"}
TARGET = "/srv/backups"
# A restore notices only the loss of many keys.
KEYS = [f"key:{number}" for number in range(1500)]

BLOCKS = blocks("Two lost hosts", 12)
ETCD, DASHBOARD, REBUILD, REMOVE, REPLACE, JOIN_OTHER, ADD, ADD_SERVER, PROMOTE, CONFIRM, RESTORE, APPLY = BLOCKS


def findings() -> list[str]:
    return [it["code"] for it in status(REMAINING)["findings"]]


def with_confirmation(block: str) -> None:
    """Runs a block, and repeats its last command with --confirm."""
    run(REMAINING, block)
    run(REMAINING, f"{block.splitlines()[-1]} --confirm")


def slots() -> dict[str, list[str]]:
    """Returns the ranges of each group."""
    rows = re.findall(r"(?m)^(\d+) .*% +(.+)$", run(REMAINING, "sudo codis-admin slots list"))
    return {group: ranges.split() for group, ranges in rows}


def create() -> None:
    """three groups on three hosts, with keys that a backup has"""
    on_each(FOUNDERS, install)
    run(REMAINING, blocks("Create a cluster", 4)[2])
    run(REMAINING, "cat >>shop/cluster.toml; codis-admin init shop", f"[backup]\ntarget = '{TARGET}'\n".encode())
    back_up(REMAINING)
    for host in FOUNDERS:
        join(host, ADDRESS[host], "--new")
    run(REMAINING, APPLY, seconds=LONG_SECONDS)
    await_well(REMAINING)
    with closing(Connection(proxy(REMAINING))) as connection:
        for key in KEYS:
            connection.call("SET", key, "before the loss")
    written = time.time()
    eventually("the backup has the keys", lambda: status(REMAINING)["backups"][0]["newest_ms"] > 1000 * written)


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
        steps = run(REMAINING, substitute(name_hosts, "10.0.10.20=10.0.10.30", f"{ADDRESS[host]}={address}"))
        expect_in('continue with "Two lost hosts"', steps)
        expect("init names deploy", False, "codis-admin deploy" in steps)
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


def promote() -> None:
    """steps 8 to 10: the lost group gets an empty master, and the others keep their remaining copy"""
    run(REMAINING, ADD)
    advice = output(execute(REMAINING, "sudo codis-admin status"))
    expect_in('see "A group is lost"', advice)
    expect("the status names remove-server", False, "remove-server" in advice)
    run(REMAINING, ADD_SERVER)
    eventually("the sentinels vote", lambda: not {"no-quorum", "sentinel-rejoining"} & set(findings()))
    done = execute(REMAINING, PROMOTE)
    if done.returncode:
        expect_in("the server was promoted", output(done))
    wanted = [ADDRESS["codis01"], ADDRESS[REMAINING], ADDRESS[REMAINING]]
    eventually("the masters", lambda: expect("the masters", wanted, masters(REMAINING)))


def restore() -> None:
    """steps 11 and 12: the records are confirmed, and the backup has the keys of the lost group"""
    ranges = slots()
    expect_in("records-unconfirmed", " ".join(findings()))
    owners = [f"--owner {it}={group}" for group, owned in ranges.items() for it in owned]
    with_confirmation(" ".join([CONFIRM.strip(), *owners]))
    command = substitute(substitute(RESTORE, "s3://backups/shop", TARGET), "0-340", ",".join(ranges["1"]))
    done = execute(REMAINING, command)
    if done.returncode:
        expect_in("may have lost keys", output(done))
        run(REMAINING, "sudo " + re.findall(r"(?m)^ +(codis-admin backup restore .*)$", output(done))[0])
    await_values(REMAINING, "before the loss", KEYS)


def complete() -> None:
    """step 13: the cluster is whole, also after a restart of etcd, and only the loss is reported"""
    expect_in("shop is ready", run(REMAINING, APPLY, seconds=LONG_SECONDS))
    run(REMAINING, "sudo systemctl restart etcd")
    eventually("three members", lambda: expect_members(FOUNDERS))
    for kind in ["sentinels", "proxies"]:
        expect_records(REMAINING, kind, FOUNDERS)
    expect_groups(REMAINING, 3)
    eventually("the findings", lambda: expect("the findings", {"data-lost"}, set(findings()) - {"backup-gap"}))
    for host in FOUNDERS:
        await_values(host, "before the loss", KEYS)
    await_writes(REMAINING, "after the repair")


if __name__ == "__main__":
    main([create, lose, restore_records, replace_hosts, promote, restore, complete])
