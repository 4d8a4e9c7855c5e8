#!/usr/bin/env python3
"""Upgrades and changes a cluster with TLS by `deploy`, from this machine, under checked clients.

`playbooks/test install_deploy` starts it. Arguments name the steps to run; the default is all.
"""

import os
import re
import shlex
import signal
import subprocess
import threading
import time
from functools import partial

import hosts
import install_outside as outside
from hosts import ADDRESS, PACKAGES, Failed, expect, power
from install_changes import APPLY, LIMITED_DEFAULT, USERS, expect_users
from install_clients import Clients
from install_refusals import ADDRESSES
from install_shell import (
    BACKUP,
    LONG_SECONDS,
    as_root,
    back_up,
    blocks,
    eventually,
    expect_in,
    expect_not_in,
    install,
    join,
    main,
    on_each,
    run,
    secret,
    substitute,
)
from install_state import await_well, expect_groups, expect_records, masters, processes, unchanged

FOUNDERS = ["codis01", "codis02", "codis03"]
FIRST, SECOND, THIRD = FOUNDERS
ADDED = "codis04"
# The operator's directory. It has the folder, and `target/packages`.
HERE = BACKUP.parent
DEPLOY = "codis-admin deploy shop"
CLIENTS = Clients()


def start(commands: str, ssh: str = hosts.SSH) -> subprocess.Popen[str]:
    """Starts commands of the manual beside the folder. Only a time limit and the settings of ssh are added."""
    options = f"--ssh-config {shlex.quote(ssh)} --ssh-user deploy --wait 3m"
    environment = os.environ | {"PATH": f"{HERE}/programs/usr/bin:{os.environ['PATH']}"}
    return subprocess.Popen(
        ["env", "--default-signal=INT", "bash", "-ec", commands.replace(DEPLOY, f"{DEPLOY} {options}")],
        cwd=HERE, env={name: it for name, it in environment.items() if not name.startswith("CODIS_")}, text=True,
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True,
    )


def finish(process: subprocess.Popen[str], code: int = 0) -> str:
    printed = process.communicate(timeout=LONG_SECONDS)[0]
    if process.returncode != code:
        raise Failed(f"{process.args!r} has exited with {process.returncode}:\n{printed}")
    return printed


def do(commands: str) -> str:
    return finish(start(commands))


def read_until(process: subprocess.Popen[str], text: str) -> None:
    lines = []
    for line in process.stdout or []:
        lines.append(line)
        # The lines of the plan are indented.
        if text in line and not line.startswith(" "):
            return
    raise Failed(f"deploy has ended before {text!r}:\n{''.join(lines)}")


def edit(tables: str) -> None:
    with (BACKUP / "cluster.toml").open("a") as file:
        file.write(f"\n{tables}\n")
    do("codis-admin init shop")


def prepare() -> None:
    (HERE / "target").mkdir(parents=True, exist_ok=True)
    (HERE / "target/packages").symlink_to((PACKAGES / "1.0").resolve())
    subprocess.run(["dpkg-deb", "-x", *(PACKAGES / "1.0").glob("codis-admin_*.deb"), HERE / "programs"], check=True)


def fsync_settings() -> list[str]:
    """Returns `appendfsync` of each server that answers."""
    found = []
    for address in [f"rediss://{ADDRESS[host]}:{port}" for host in FOUNDERS for port in [6379, 6380]]:
        words = [
            "redis-cli", "-u", address, "--cacert", f"{BACKUP}/secrets/tls-ca.pem", "--cert", f"{BACKUP}/secrets/tls.pem",
            "--key", f"{BACKUP}/secrets/tls.pem", "config", "get", "appendfsync",
        ]
        environment = os.environ | {"REDISCLI_AUTH": secret("server-password")}
        found += subprocess.run(words, env=environment, capture_output=True, text=True, check=False).stdout.split()[1:2]
    return found


def expect_no_errors() -> None:
    CLIENTS.await_progress()
    expect("the errors", [], CLIENTS.load.errors[:5])


def create_old() -> None:
    """the last release creates a cluster with TLS; checked clients start"""
    on_each(FOUNDERS, partial(install, version="released"))
    run(FIRST, f"codis-admin init shop {ADDRESSES} --tls")
    back_up(FIRST)
    for host in FOUNDERS:
        join(host, ADDRESS[host], "--new")
    run(FIRST, APPLY, seconds=LONG_SECONDS)
    back_up(FIRST)
    prepare()
    CLIENTS.start(FOUNDERS)


def create() -> None:
    """instead of create_old: two commands create a cluster on bare hosts"""
    prepare()
    _, _, init, deploy = blocks("Create a cluster", 4)
    deploy = substitute(deploy, "-p 19000", "-p 19443 --tls --cacert shop/secrets/tls-ca.pem")
    expect_in("\nOK\n", do(f"{init.strip()} --tls\n{deploy}"))
    CLIENTS.start(FOUNDERS)


def external_etcd() -> str:
    """alone: one group with a standby copy and another etcd is created, and restarted"""
    prepare()
    zones = " ".join(f"{host}={ADDRESS[host]}@{zone}" for host, zone in zip(FOUNDERS, "abc", strict=True))
    do(f"codis-admin init shop {zones} --unsharded --etcd {outside.start_etcd()}")
    description = BACKUP / "cluster.toml"
    description.write_text(f'standby = ["c"]\n{description.read_text()}')
    do(f"codis-admin init shop; {DEPLOY} --packages target/packages")
    CLIENTS.start(FOUNDERS)
    edit("[server]\ntimeout = 3600\n[dashboard]\nadmin_hosts = 'a.example.com'")
    printed = do(DEPLOY)
    expect("the restarts and hand-overs", (5, 1), (printed.count(": restart "), printed.count(": promote ")))
    expect_no_errors()
    expect_in("all is well", run(FIRST, "sudo codis-admin status"))
    return CLIENTS.stop()


def refusals() -> None:
    """an unknown key, a missing sudo, a full disk and a package that fails are named"""
    do("codis-admin init shop")
    command = f"{DEPLOY} --packages target/packages"
    strict = HERE / "strict"
    strict.write_text(f"StrictHostKeyChecking yes\nInclude {hosts.SSH}\n")
    with unchanged(SECOND):
        expect_in(f"the host key of {ADDRESS[FIRST]} is unknown", finish(start(command, str(strict)), 1))
        hosts.ssh(THIRD, "mv /usr/bin/sudo /usr/bin/sudo.off")
        expect_in(f"{ADDRESS[THIRD]} allows no root shell", finish(start(command), 1))
        hosts.ssh(THIRD, "mv /usr/bin/sudo.off /usr/bin/sudo")
        hosts.ssh(THIRD, "mkdir /mnt/lib; mount --rbind /var/lib /mnt/lib; mount -t tmpfs -o size=1m full /var/lib")
        printed = finish(start(command), 1)
        hosts.ssh(THIRD, "umount /var/lib; umount -Rl /mnt/lib")
        expect_in(f"the disk of {ADDRESS[THIRD]} is full", printed)
        expect_in("install the packages", do(f"{command} --dry-run"))
        (HERE / "broken").mkdir()
        (HERE / "broken/codis-admin_1_amd64.deb").write_text("damaged")
        expect_in("the packages are not installed", finish(start(f"{DEPLOY} --packages broken"), 1))


def upgrade() -> str:
    """the manual's upgrade, interrupted at each kind of step and repeated; no request fails"""
    commands = blocks("Upgrade", 2)[1]
    # This version changes nothing of etcd, so a newer program stands for an update of its package.
    for host in FOUNDERS:
        run(host, as_root("cd /usr/bin; cp -p etcd etcd.new; echo >>etcd.new; mv etcd.new etcd"))
    began = time.monotonic()
    for step in [
        f"{ADDRESS[SECOND]}: install the packages", ": joined", "restart codis-sentinel", "restart codis-server@",
        "promote ", "restart etcd", "restart codis-dashboard", "restart codis-proxy",
    ]:
        process = start(commands)
        read_until(process, step)
        time.sleep(0.3)
        os.killpg(process.pid, signal.SIGINT)
        expect_not_in("shop is ready", process.communicate()[0])
    expect_in("shop is ready", do(commands))
    expect_no_errors()
    eventually("only the masters sync each write", lambda: sorted(fsync_settings()) == ["always"] * 3 + ["everysec"] * 3)
    for host in FOUNDERS:
        expect_in("nothing is outdated", run(host, "sudo codis-admin restart --dry-run"))
        expect("old programs", "", run(host, "sudo find /proc -maxdepth 2 -name exe -lname '*codis*deleted*' 2>&- || :"))
    expect("the hosts of the masters", 3, len(set(masters(FIRST))))
    return f"{time.monotonic() - began:.0f} s, longest pause {CLIENTS.load.longest_pause():.1f} s"


def no_restarts() -> None:
    """a repetition restarts nothing, and neither users nor memory restart a server"""
    before = {host: processes(host) for host in FOUNDERS}
    run(SECOND, "sudo find /etc/codis /etc/default /usr/bin/codis-* -type f -exec touch {} +")
    expect_not_in("install", do(f"{DEPLOY} --packages target/packages"))
    expect_in("set maxmemory", do(blocks("Settings", 2)[1]))
    expect("the processes", before, {host: processes(host) for host in FOUNDERS})
    (BACKUP / "users.acl").write_text(USERS + LIMITED_DEFAULT)
    printed = do(*blocks("Change the cluster", 1))
    expect("the restarts", (3, 3), (printed.count(": restart codis-proxy"), printed.count(": restart ")))
    expect_users(FOUNDERS)
    expect_no_errors()


def new_redis() -> None:
    """two runs at once bring a new Redis to all replicas before any master; one is refused"""
    archive = subprocess.run(["tar", "-C", os.environ["PEERS"], "-c", "redis-8"], capture_output=True, check=True)
    for host in [*FOUNDERS, ADDED]:
        script = "tar -C /opt -x; chmod -R a+rX /opt; ln -s /opt/redis-8/server /usr/local/bin/redis-server"
        run(host, as_root(script), archive.stdout)
    both = [start(DEPLOY), start(DEPLOY)]
    first, second = sorted((it.communicate(timeout=LONG_SECONDS)[0] for it in both), key=len, reverse=True)
    expect_in("shop is ready", first)
    expect_in("another `deploy` is running", second)
    expect("restarts before the first hand-over", 3, first.split(": promote ")[0].count(": restart codis-server@"))
    expect("all restarts", 6, first.count(": restart "))
    expect_no_errors()


def power_cut() -> None:
    """a host loses its power in the middle; the same run completes after its return"""
    edit("[server]\nappendfsync = 'everysec'")
    do(DEPLOY)
    edit("timeout = 3600")
    process = start(DEPLOY)
    read_until(process, "restart codis-server@")
    expect("the copies that sync each write", 1, fsync_settings().count("always"))
    power("off", THIRD)
    returning = threading.Timer(45, power, ["on", THIRD])
    returning.start()
    expect_in("shop is ready", finish(process))
    returning.join()
    expect("the settings", ["everysec"] * 6, fsync_settings())
    description = BACKUP / "cluster.toml"
    description.write_text(re.sub(r"appendfsync = .*\n", "", description.read_text()))
    edit("")
    do(DEPLOY)


def host_down() -> None:
    """a host that is down blocks a change, but not its own replacement"""
    power("off", SECOND)
    expect_in(f"--skip {ADDRESS[SECOND]}", finish(start(DEPLOY), 1))
    eventually(f"{SECOND} has no master", lambda: ADDRESS[SECOND] not in masters(FIRST))
    edit("[proxy]\nproxy_allow_monitor = true")
    expect_in("is unchanged", finish(start(f"{DEPLOY} --skip {ADDRESS[SECOND]}"), 1))
    ADDRESS[SECOND] = "10.0.10.31"
    subprocess.run([hosts.POWER, "new", SECOND, ADDRESS[SECOND]], check=True)
    archive = subprocess.run(["tar", "-C", os.environ["PEERS"], "-c", "redis-8"], capture_output=True, check=True)
    eventually("the new host has booted", lambda: run(SECOND, "true"))
    script = "tar -C /opt -x; chmod -R a+rX /opt; ln -s /opt/redis-8/server /usr/local/bin/redis-server"
    run(SECOND, as_root(script), archive.stdout)
    expect_in("in a full sync", do(*blocks("Replace a lost host", 1)))
    CLIENTS.use(FOUNDERS)
    expect_records(FIRST, "proxies", FOUNDERS)
    expect_users(FOUNDERS)


def add_and_remove() -> None:
    """a bare host is added, and removed again"""
    expect_in("create group 4", do(*blocks("Add a host", 1)))
    expect_groups(ADDED, 4)
    description = (BACKUP / "cluster.toml").read_text()
    (BACKUP / "cluster.toml").write_text(re.sub(r"\[\[groups]]\nid = 1\nservers = .*\n", "", description))
    expect_in("add --prune", finish(start(*blocks("Change the cluster", 1)), 1))
    (BACKUP / "cluster.toml").write_text(description)
    expect_in("has left the cluster", do(*blocks("Remove a host", 1)))
    expect_not_in("codis", processes(ADDED))
    expect_groups(FIRST, 3)
    expect("the servers", 6, sum(processes(host).count("Id=codis-server@") for host in FOUNDERS))


def read_back() -> str:
    """no acknowledged write is lost"""
    await_well(FIRST)
    return CLIENTS.stop()


if __name__ == "__main__":
    main(
        [create_old, refusals, upgrade, no_restarts, new_redis, power_cut, host_down, add_and_remove, read_back],
        [create, external_etcd],
    )
