#!/usr/bin/env python3
"""Follows docs/install.md word for word on bare systems, which then lose their power and their disks.

`playbooks/test install_page` starts it. Arguments name the steps to run; the default is all.
"""

import re
import shutil
import subprocess
import time
from functools import partial

import hosts
from hosts import ADDRESS, Failed, expect, power
from install_clients import Clients, await_values, await_writes
from install_protection import check_ports, check_secrets, expect_answer, get
from install_refusals import ADDRESSES, dry_run, harmless, used_etcd, used_host, used_redis, wrong_commands
from install_shell import (
    BACKUP,
    LONG_SECONDS,
    as_root,
    back_up,
    before_deploy,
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
    refused,
    restart_as_told,
    run,
    secret,
    send,
    substitute,
)
from install_state import (
    await_certificate,
    await_well,
    expect_groups,
    expect_members,
    expect_records,
    masters,
    processes,
    served_certificate,
)

FOUNDERS = ["codis01", "codis02", "codis03"]
# It has the folder.
FIRST = FOUNDERS[0]
DASHBOARDS = FOUNDERS[:2]
ADDED = "codis04"
NEW_ADDRESS = "10.0.10.31"
# The hosts that have joined so far.
JOINED = list(FOUNDERS)
# The folder as the first `init` has left it.
ORIGINAL = BACKUP.parent / "original"
CLIENTS = Clients()

_, _, INIT, CREATE = blocks("Create a cluster", 4)
_, JOIN_AGAIN, _, APPLY = blocks("The steps of deploy", 4)
JOIN = f"{JOIN_AGAIN.strip()} --new"
FINISH = APPLY + CREATE.split("\n", 1)[1]


def join_by_page(host: str, block: str, example: str) -> str:
    """Runs a block with the host's own bundle in the place of the page's example."""
    name = f"{ADDRESS[host]}.tar"
    if host != FIRST:
        send(host, BACKUP / name)
    return run(host, substitute(block, example, f"shop/{name}" if host == FIRST else name))


def packages() -> None:
    """section Create a cluster: the packages, on hosts that do not resolve each other's names"""
    on_each(FOUNDERS, install)


def init() -> None:
    """section Create a cluster: init"""
    expect_in("shop has 3 groups", run(FIRST, INIT))
    back_up(FIRST)
    shutil.copytree(BACKUP, ORIGINAL)


def kill_join(host: str) -> None:
    """Kills `join` when it has begun to write its files."""
    name = f"{ADDRESS[host]}.tar"
    send(host, BACKUP / name)
    script = f"""codis-admin join {name} --new &
        while [ ! -e /etc/codis/joined.json ] && kill -0 $!; do sleep 0.01; done
        kill -KILL $!
        wait $! || echo "join has exited with $?" """
    expect_in("join has exited with 137", run(host, as_root(script)))
    expect_in('"is_complete": false', run(host, "sudo cat /etc/codis/joined.json"))


def create() -> None:
    """section Create a cluster: the hosts join in turn, one after a killed attempt; apply"""
    for host in FOUNDERS:
        if host == "codis02":
            kill_join(host)
        join_by_page(host, JOIN, "10.0.10.21.tar")
    printed = run(FIRST, FINISH, seconds=LONG_SECONDS)
    expect_in("shop is ready", printed)
    expect_not_in("warning", printed)
    expect_in("\nOK\n", printed)
    back_up(FIRST)
    for host in FOUNDERS:
        await_well(host)
        await_values(host, "v", ["k"])
    expect_groups(FIRST, 3)
    expect_members(FOUNDERS)


def protection() -> None:
    """every port requires a secret, and no secret is public"""
    check_ports(JOINED, FIRST)
    check_secrets(JOINED)


def renew() -> None:
    """init and join again renew the certificates, restart nothing, and keep an edited file"""
    file = "/etc/codis/proxy.toml"
    edited = run(FIRST, as_root(f"echo '# An edit.' >>{file}; sha256sum {file}"))
    before = {host: (processes(host), served_certificate(host, 2379, "etcd")) for host in FOUNDERS}
    run(FIRST, INIT)
    back_up(FIRST)
    for host in FOUNDERS:
        printed = join(host, ADDRESS[host])
        if host == FIRST:
            expect_in(f"{file} has your edits", printed)
        else:
            expect_not_in("codis-admin restart", printed)
        await_certificate(host, ADDRESS[host], 2379, "etcd")
        expect(f"{host} has its old certificate", False, served_certificate(host, 2379, "etcd") == before[host][1])
    await_well(FIRST)
    for host in FOUNDERS:
        expect(f"the processes of {host}", before[host][0], processes(host))
    expect("the edited file", edited, run(FIRST, f"sudo sha256sum {file}"))


def wrong_bundles() -> None:
    """a host refuses an older bundle, and one from another folder of the same name"""
    name = f"{ADDRESS[FIRST]}.tar"
    send(FIRST, ORIGINAL / name)
    harmless(FIRST, f"sudo codis-admin join {name}", "has used a newer bundle")
    run(FIRST, f"mkdir other; codis-admin init other/shop {ADDRESSES} --data 1gb")
    for options in ["", "--new"]:
        harmless(FIRST, f"sudo codis-admin join other/shop/{name} {options}", "it is from another folder")
    run(FIRST, f"rm -r other {name}")


def apply_copy(edit: str) -> subprocess.CompletedProcess[bytes]:
    """Applies a copy of the folder, after a shell command has edited it."""
    script = f"cp -a shop copy; (cd copy; {edit}); trap 'rm -r copy' EXIT; codis-admin apply copy/cluster.toml"
    return execute(FIRST, script)


def unapplied_edits() -> None:
    """apply announces nothing that the hosts do not have"""
    printed = output(apply_copy("echo wrong >secrets/client-password"))
    expect_in("refuses the password in copy/secrets/client-password", printed)
    expect_not_in("REDISCLI_AUTH", printed)
    done = apply_copy("printf '[proxy]\\nproxy_allow_monitor = true\\n' >>cluster.toml")
    expect("the exit code", 1, done.returncode)
    expect_in("that its bundles lack", output(done))
    run(FIRST, """sed -i 's/masters = ../masters = ["m"]/' shop/cluster.toml""")
    refused(FIRST, "codis-admin apply shop/cluster.toml", "19379 does not answer")
    run(FIRST, """sed -i 's/masters = .*/masters = []/' shop/cluster.toml; codis-admin apply shop/cluster.toml""")


def start_clients() -> None:
    """checked clients start"""
    CLIENTS.start(JOINED)


def lose_power(lost: str) -> None:
    """Cuts the power of a host, uses the cluster from the others, and waits until the host has rejoined."""
    others = [host for host in FOUNDERS if host != lost]
    group = 100 + FOUNDERS.index(lost)
    await_well(lost)
    await_writes(lost, f"before {lost}")
    power("off", lost)
    began = time.monotonic()
    for host in others:
        await_values(host, f"before {lost}")
    for host in others:
        await_writes(host, f"without {lost}")
    written = time.monotonic() - began

    def change_records() -> None:
        # A call that fails may still have created the group.
        execute(others[0], f"sudo codis-admin group create {group}")
        run(others[1], f"sudo codis-admin group remove {group}")

    eventually("a change of the records", change_records)
    changed = time.monotonic() - began
    for host in others:
        shows_loss = partial(refused, host, "sudo codis-admin status", f"host-down:{ADDRESS[lost]}")
        eventually(f"the status on {host} shows the loss", shows_loss)
        if host in DASHBOARDS:
            request = get("/topom?forward=shop", secret("admin-password"))
            eventually("the web page reaches a dashboard", partial(expect_answer, host, 18090, request, " 200"))

    # Without its cache, a proxy serves only after it has reached a dashboard.
    units = "codis-proxy.socket codis-proxy"
    run(others[1], as_root(f"systemctl stop {units}; rm /var/lib/codis/proxy.routes; systemctl start {units}"))
    await_values(others[1], f"without {lost}")
    CLIENTS.await_progress()

    power("on", lost)
    await_values(lost, f"without {lost}")
    if lost in DASHBOARDS:
        eventually(f"the dashboard of {lost} is ready", partial(expect_answer, lost, 18080, get("/ready"), " 200"))
    await_well(lost)
    hosts.say(f"          without {lost}: writes after {written:.1f} s, changes after {changed:.1f} s")


def power_cuts() -> None:
    """each host loses its power in turn"""
    for host in FOUNDERS:
        lose_power(host)


def replace_running() -> None:
    """init --replace refuses a host that runs"""
    digests = "sha256sum shop/cluster.toml shop/state.json shop/*.tar"
    before = run(FIRST, digests)
    address = ADDRESS["codis02"]
    for hosts_named in [address, f"{address}={NEW_ADDRESS}"]:
        refused(FIRST, f"codis-admin init shop --replace {hosts_named}", f"so {address} is not lost")
    expect("the folder", before, run(FIRST, digests))


def lose_disk(host: str, address: str) -> None:
    """Puts an empty machine with the packages in the place of a host."""
    await_well(FIRST)
    power("off", host)
    eventually(f"{host} has no master", lambda: ADDRESS[host] not in masters(FIRST))
    await_writes(FIRST, f"without the disk of {host}")
    subprocess.run([hosts.POWER, "new", host, address], check=True)
    ADDRESS[host] = address
    install(host)


def replace(host: str, lost_address: str) -> None:
    """Follows the section Replace a lost host."""
    name_hosts = before_deploy(*blocks("Replace a lost host", 1))
    has_moved = ADDRESS[host] != lost_address
    if not has_moved:
        name_hosts = substitute(name_hosts, f"10.0.10.21={NEW_ADDRESS}", lost_address)
    # It is refused until another dashboard leads.
    eventually("init accepts the replacement", lambda: run(FIRST, name_hosts))
    back_up(FIRST)
    join_by_page(host, JOIN_AGAIN, "10.0.10.21.tar")
    others = [it for it in FOUNDERS if has_moved and it != host]
    printed = {other: join_by_page(other, JOIN_AGAIN, "10.0.10.21.tar") for other in others}
    for other in others:
        restart_as_told(other, printed[other])
        await_values(other, f"without the disk of {host}")
    run(FIRST, APPLY, seconds=LONG_SECONDS)
    # Until the new sentinel votes, the cluster would not survive the loss of another host.
    login = "REDISCLI_AUTH=$(cat shop/secrets/sentinel-password)"
    info = run(FIRST, f"{login} redis-cli -h {ADDRESS[host]} -p 26379 info sentinel")
    expect_in("sentinel_masters:3", info)
    expect_not_in("sentinel_rejoining", info)
    await_well(host)
    await_values(host, f"without the disk of {host}")
    expect_groups(FIRST, 3)
    expect_members(FOUNDERS)
    expect_records(FIRST, "sentinels", FOUNDERS)
    expect_records(FIRST, "proxies", FOUNDERS)
    CLIENTS.use(JOINED)
    CLIENTS.await_progress()


def replace_in_place() -> None:
    """section Replace a lost host, at the same address; the host's first bundle does no harm"""
    host = "codis03"
    address = ADDRESS[host]
    lose_disk(host, address)
    send(host, ORIGINAL / f"{address}.tar")
    harmless(host, f"sudo codis-admin join {address}.tar --new", "so --new is wrong")
    harmless(host, f"sudo codis-admin join {address}.tar", f"--replace {address}")
    replace(host, address)


def replace_elsewhere() -> None:
    """section Replace a lost host, at a new address"""
    host = "codis02"
    lost_address = ADDRESS[host]
    lose_disk(host, NEW_ADDRESS)
    replace(host, lost_address)


def add_host() -> None:
    """section Add a host"""
    name_host = before_deploy(*blocks("Add a host", 1))
    install(ADDED)
    JOINED.append(ADDED)
    run(FIRST, "cp -a shop older")
    printed = run(FIRST, name_host)
    back_up(FIRST)
    expect_in(f"join {ADDRESS[ADDED]}.tar", printed)
    names = {ADDRESS[host]: host for host in JOINED}
    for address in re.findall(r"codis-admin join (\S+)\.tar", printed):
        join_by_page(names[address], JOIN_AGAIN, "10.0.10.21.tar")
    run(FIRST, APPLY, seconds=LONG_SECONDS)
    await_well(ADDED)
    expect_groups(ADDED, 4)
    expect_members(FOUNDERS)
    expect_records(ADDED, "sentinels", FOUNDERS)
    expect_records(ADDED, "proxies", JOINED)
    await_writes(ADDED, "added")
    for command in ["apply older/cluster.toml --prune", "init older"]:
        refused(FIRST, f"codis-admin {command}", "init older --fetch")
    expect_in("has 4 groups", run(FIRST, "codis-admin init older --fetch"))
    run(FIRST, "codis-admin apply older/cluster.toml; rm -r older")
    run(ADDED, "systemctl is-active etcd")
    CLIENTS.use(JOINED)


def read_back() -> str:
    """no acknowledged write is lost"""
    return CLIENTS.stop()


def upgrade() -> None:
    """section Upgrade: the packages; all processes go on"""
    (block,) = blocks("Upgrade by hand", 1)
    before = {host: processes(host) for host in JOINED}
    on_each(JOINED, lambda host: run(host, as_root(block), seconds=LONG_SECONDS))
    for host in JOINED:
        expect(f"the processes of {host}", before[host], processes(host))
    await_well(FIRST)


def remove() -> None:
    """section Remove"""
    for block in blocks("Remove", 2):
        on_each(JOINED, partial(run, command=as_root(block), seconds=LONG_SECONDS))
    paths = "/etc/codis* /var/lib/{codis,etcd} /usr/bin/codis-* /etc/{default,systemd/system}/{codis,etcd}*"
    search = as_root(f"ls -d {paths} 2>/dev/null || true; ps -e -o comm= | grep -E 'codis|etcd|redis' || true")
    for host in JOINED:
        if left := output(execute(host, search)):
            raise Failed(f"left behind on {host}:\n{left}")


if __name__ == "__main__":
    main([
        packages, init, wrong_commands, used_redis, used_etcd, used_host, dry_run, create, protection, renew,
        wrong_bundles, unapplied_edits, start_clients, power_cuts, replace_running, replace_in_place,
        replace_elsewhere, add_host, read_back, protection, upgrade, remove,
    ])
