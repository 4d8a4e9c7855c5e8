#!/usr/bin/env python3
"""Changes the passwords of a cluster with TLS, under checked clients that use all proxies.

`playbooks/test install_rotate` starts it. Arguments name the steps to run; the default is all.
"""

import os
import shutil
import signal
import subprocess
import time

import install_outside as outside
import install_rounds as rounds
from hosts import ADDRESS, expect, power
from install_changes import USERS
from install_deploy import CLIENTS, DEPLOY, FIRST, FOUNDERS, HERE, SECOND, THIRD, expect_no_errors, prepare, read_until
from install_deploy import finish as await_exit
from install_deploy import start as start_commands
from install_protection import PAGES, PASSWORDS, PROXY_TLS_PORT, answer, check_ports, check_secrets, files_with, get, resp
from install_refusals import ADDRESSES
from install_shell import (
    BACKUP,
    as_root,
    back_up,
    blocks,
    eventually,
    execute,
    expect_in,
    expect_not_in,
    main,
    run,
    secret,
    substitute,
)
from install_state import await_well, masters, status, tls_context

ROTATE, FINISH = blocks("Change passwords", 2)
TARGET = "/var/backups/shop"
# Each value that a password has had.
SEEN: set[str] = set()
# All that the commands beside the folder have printed.
PRINTED: list[str] = []


def passwords() -> dict[str, str]:
    found = {name: secret(name) for name in PASSWORDS}
    SEEN.update(found.values())
    return found


def do(commands: str, code: int = 0) -> str:
    PRINTED.append(await_exit(start_commands(commands), code))
    return PRINTED[-1]


def opened(old: dict[str, str], names: list[str] = FOUNDERS) -> set[str]:
    """Returns the names of those passwords that open a port."""
    context, found = tls_context("tls", has_identity=True), set()
    # After `--recover`, the hosts still have certificates of the old CA.
    context.load_verify_locations(BACKUP / "secrets/tls-ca.pem")
    for host in names:
        for name, value in old.items():
            pages = [port for port in PAGES if host != THIRD or port < 18000]
            answers = [answer(host, port, resp("AUTH", value), context) for port in [6379, 6380, 26379, PROXY_TLS_PORT]]
            answers += [answer(host, port, get(PAGES[port], value), context) for port in pages]
            if not all(it.startswith(("-WRONGPASS", "-ERR invalid password", "HTTP/1.1 401")) for it in answers):
                found.add(name)
    return found


def reminder(host: str) -> str:
    return " ".join(it["summary"] for it in status(host)["findings"] if it["code"] == "rotation-unfinished")


def data_processes() -> list[str]:
    command = "systemctl show -p InvocationID 'codis-server@*' codis-sentinel | sort"
    return [run(host, command) for host in FOUNDERS]


def first_master() -> tuple[str, str]:
    """Returns the host and the port of the master of group 1."""
    address, port = status(SECOND)["groups"][0]["servers"][0]["addr"].split(":")
    return next(host for host in FOUNDERS if ADDRESS[host] == address), port


def signal_master(name: str) -> tuple[str, str]:
    """Sends a signal to that master, and waits for its successor."""
    host, port = first_master()
    run(host, f"sudo systemctl kill --kill-whom=main -s {name} codis-server@{port}")
    eventually("another master", lambda: first_master() != (host, port))
    CLIENTS.await_progress()
    return host, port


def await_new_backup() -> None:
    now = time.time() * 1000
    eventually("a newer restore point", lambda: status(THIRD)["backups"][0]["newest_ms"] > now)


def create() -> None:
    """a cluster with TLS, users, alerts and backups is created; checked clients start"""
    prepare()
    outside.start_receiver()
    do(f"codis-admin init shop {ADDRESSES} --tls")
    expect_in("does not exist yet", do(ROTATE, 1))
    (BACKUP / "users.acl").write_text(USERS)
    (BACKUP / "alerts.conf").write_text(f"webhook_url = {outside.WEBHOOK}\n")
    with (BACKUP / "cluster.toml").open("a") as file:
        file.write(f"\n[backup]\ntarget = '{TARGET}'\n")
    do(f"codis-admin init shop; {DEPLOY} --packages target/packages")
    shutil.copytree(BACKUP, HERE / "old/shop")
    CLIENTS.start(FOUNDERS)


def migration() -> None:
    """a rotation is refused while a slot migrates"""
    before = passwords()
    run(FIRST, "sudo codis-admin slots pause; sudo codis-admin slots move 0 --to 2")
    expect_in("slots are migrating", do(ROTATE, 1))
    expect("the files", [], list(BACKUP.glob("secrets/*.next")))
    expect("the passwords", before, passwords())
    run(FIRST, "sudo codis-admin slots cancel 0; sudo codis-admin slots resume")


def rotate_all() -> str:
    """all four passwords change, interrupted in each round and repeated; no request fails"""
    old, before, began = passwords(), data_processes(), time.monotonic()
    for step in [": joined", "restart codis-proxy", "next round: use", "restart codis-dashboard", "next round: end"]:
        process = start_commands(ROTATE)
        read_until(process, step)
        os.killpg(process.pid, signal.SIGINT)
        PRINTED.append(process.communicate()[0])
        expect_not_in("shop is ready", PRINTED[-1])
    expect_in("the old client password is still valid", do(ROTATE))
    new = passwords()
    expect("the unchanged passwords", set(), set(old.values()) & set(new.values()))
    expect("the old passwords that open a port", {"client-password", "admin-password"}, opened(old))
    expect_in("still valid: client, admin", reminder(FIRST))
    expect_in("--finish", do(ROTATE, 1))
    expect("Prometheus's password", new["admin-password"], (BACKUP / "prometheus/shop-password").read_text().strip())

    CLIENTS.use(FOUNDERS)
    do(FINISH)
    expect("the old passwords that open a port", set(), opened(old))
    expect("the reminder", "", reminder(FIRST))
    expect("the servers and sentinels", before, data_processes())
    expect_no_errors()
    check_ports(FOUNDERS, FIRST)
    await_new_backup()
    return f"{time.monotonic() - began:.0f} s, longest pause {CLIENTS.load.longest_pause():.1f} s"


def old_folder() -> None:
    """a copy of the folder from before the rotation is refused, until it has the hosts' passwords"""
    expect_in("A lost folder", do("cd old; codis-admin init shop --fetch", 1))
    shutil.copy(BACKUP / "secrets/admin-password", HERE / "old/shop/secrets")
    expect_in("it is an old copy", do("cd old; codis-admin init shop", 1))
    expect_in("passwords differ", do("cd old; codis-admin init shop --fetch", 1))
    files = execute(FIRST, as_root("cd /etc/codis/secrets; tar -c *-password*")).stdout
    subprocess.run(["tar", "-C", HERE / "old/shop/secrets", "-x"], input=files, check=True)
    do("cd old; codis-admin init shop")


def deposed() -> None:
    """a master that has run through the rotation is frozen and replaced: an alert, and its files are set aside"""
    count = len(outside.ALERTS)
    host, port = first_master()
    sets = f"sudo find /var/lib/codis/server-{port} -path '*/set-aside/*' -type f -printf '%i\\n'"
    before = run(host, sets)
    signal_master("STOP")
    run(host, f"sudo systemctl kill --kill-whom=main -s CONT codis-server@{port}")
    eventually("a new set of files", lambda: run(host, sets) != before)
    eventually("an alert", lambda: any(f"{ADDRESS[host]}:{port}" in it for it in outside.ALERTS[count:]))
    await_well(FIRST)


def by_hand() -> None:
    """without ssh; in each round, a master is killed while the hosts differ, is replaced, and rejoins"""

    def kill_master() -> None:
        expect_in("no receipt of this round", do("codis-admin init shop --advance 00000000", 1))
        await_well(SECOND)
        signal_master("KILL")
        await_well(SECOND)

    old = {name: value for name, value in passwords().items() if name.startswith("se")}
    expect("the rounds", 3, rounds.rotate("server,sentinel", FOUNDERS, do, kill_master))
    expect("the old passwords that open a port", set(), opened(old))
    expect("the reminder", "", reminder(FIRST))
    signal_master("KILL")
    await_well(SECOND)


def host_off() -> None:
    """a host with a dashboard is off during a whole rotation, does not lead, and returns with its data"""
    old, disks = passwords(), "sudo find /var/lib/codis -name 'server-id-*' | sort"
    before, skipping = run(FIRST, disks), f"{DEPLOY} --skip {ADDRESS[FIRST]}"
    power("off", FIRST)
    eventually(f"{FIRST} has no master", lambda: ADDRESS[FIRST] not in masters(SECOND))
    eventually("a leader", lambda: status(SECOND)["hosts"] != [])
    CLIENTS.use([SECOND, THIRD])
    expect_in("still has the old passwords", do(ROTATE.replace(DEPLOY, skipping), 1))
    CLIENTS.use([SECOND, THIRD])
    do(FINISH.replace(DEPLOY, skipping), 1)
    expect("the old passwords that open a port", set(), opened(old, [SECOND, THIRD]))
    expect_in(f"{ADDRESS[FIRST]} has missed", reminder(SECOND))

    run(SECOND, "sudo systemctl stop codis-dashboard")
    power("on", FIRST)
    eventually("it refuses to lead", lambda: run(FIRST, "sudo grep -r 'so it does not lead' /var/log/codis"))
    run(SECOND, "sudo systemctl start codis-dashboard")
    expect_in("shop is ready", do(DEPLOY))
    CLIENTS.use(FOUNDERS)
    expect("the old passwords that open a port", set(), opened(old))
    expect("the reminder", "", reminder(FIRST))
    expect("the disks", before, run(FIRST, disks))
    run(FIRST, "sudo codis-admin group balance")
    # No restore point is made while no dashboard leads, as after the power cut.
    eventually("no other finding", lambda: {it["code"] for it in status(FIRST)["findings"]} <= {"backup-gap"})
    expect_in(ADDRESS[FIRST], " ".join(masters(FIRST)))
    await_new_backup()


def lost_folder() -> None:
    """the folder is lost in round 2, and recovered on a host; deploy completes the rotation"""
    old = {"server-password": secret("server-password")}
    process = start_commands(substitute(ROTATE, "--rotate all", "--rotate server"))
    read_until(process, "restart codis-dashboard")
    os.killpg(process.pid, signal.SIGKILL)
    process.communicate()
    eventually("a leader", lambda: status(SECOND)["hosts"] != [])
    run(SECOND, blocks("A lost folder", 2)[0])
    back_up(SECOND)
    run(SECOND, "sudo rm -r shop")
    expect_in("shop is ready", do(DEPLOY))
    expect("the old passwords that open a port", set(), opened(old))
    do("codis-admin init shop")


def read_back() -> str:
    """no acknowledged write is lost, and no output, log or record has a password"""
    passwords()
    check_secrets(FOUNDERS)
    expect("outputs with a password", [], [it for it in PRINTED if any(value in it for value in SEEN)])
    for host in FOUNDERS:
        paths = "/etc/passwd /var/log /var/lib/etcd /etc/codis/joined.json"
        expect(f"passwords on {host}", [], files_with(host, "root", list(SEEN), paths))
    return CLIENTS.stop()


if __name__ == "__main__":
    main([create, migration, rotate_all, old_folder, deposed, by_hand, host_off, lost_folder, read_back])
