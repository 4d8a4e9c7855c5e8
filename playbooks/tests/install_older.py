#!/usr/bin/env python3
"""Gives one description to a cluster of version 0.5, whose hosts were edited as its manual said.

`playbooks/test install_older` starts it. Arguments name the steps to run; the default is all.
"""

from functools import partial

import install_outside as outside
import install_rounds as rounds
from hosts import ADDRESS, PACKAGES, expect, power
from install_changes import APPLY, LIMITED_DEFAULT, USERS, change, expect_users, join_named
from install_clients import Clients, await_writes
from install_refusals import ADDRESSES, harmless
from install_shell import (
    BACKUP,
    LONG_SECONDS,
    as_root,
    back_up,
    before_deploy,
    blocks,
    eventually,
    expect_in,
    expect_not_in,
    install,
    join,
    main,
    on_each,
    refused,
    run,
    secret,
    send,
)
from install_state import await_well, expect_groups, masters, processes, status

FOUNDERS = ["codis01", "codis02", "codis03"]
FIRST, SECOND, THIRD = FOUNDERS
OLD = [*FOUNDERS, "codis04"]
ADDED = "codis05"
TARGET = "/var/backups/codis"
CLIENTS = Clients()


def add_file(host: str, path: str, text: str) -> None:
    run(host, f"sudo install -g codis -m 640 /dev/stdin {path}", text.encode())


def restart(host: str, units: str) -> None:
    run(host, f"sudo systemctl restart {units}")
    await_well(FIRST)


def create() -> None:
    """version 0.5 creates a cluster, and adds a host that the second one does not know"""
    on_each(OLD, partial(install, version="released"))
    run(FIRST, f"codis-admin init shop {ADDRESSES} --tls")
    back_up(FIRST)
    for host in FOUNDERS:
        join(host, ADDRESS[host], "--new")
    run(FIRST, APPLY, seconds=LONG_SECONDS)
    run(FIRST, "cp -a shop older")
    join_named(FIRST, run(FIRST, before_deploy(*blocks("Add a host", 1))))
    run(FIRST, APPLY, seconds=LONG_SECONDS)
    CLIENTS.start(OLD)


def edit() -> None:
    """users, alerts, a follower and more memory, by that release's manual"""
    outside.start_receiver()
    for host in OLD:
        add_file(host, "/etc/codis/users.acl", USERS + LIMITED_DEFAULT)
        run(host, as_root("""echo 'proxy_acl_file = "/etc/codis/users.acl"' >>/etc/codis/proxy.toml"""))
        restart(host, "codis-proxy")
    for host in FOUNDERS:
        add_file(host, "/etc/codis/alerts.conf", f"webhook_url = {outside.WEBHOOK}\n")
        run(host, as_root("echo 'sentinel deny-scripts-reconfig no' >>/etc/codis/sentinel.conf"))
        restart(host, "codis-sentinel")
    for host in [FIRST, SECOND]:
        line = 'sentinel_notification_script = "/usr/lib/codis/scripts/codis-alert"'
        run(host, as_root(f"echo '{line}' >>/etc/codis/dashboard.toml"))
        restart(host, "codis-dashboard")
    follower = f"""TARGET={TARGET}
CODIS_DASHBOARD={ADDRESS[FIRST]}:18080,{ADDRESS[SECOND]}:18080
CODIS_ADMIN_AUTH={secret("admin-password")}
CODIS_PRODUCT_AUTH={secret("server-password")}
"""
    add_file(THIRD, "/etc/default/codis-backup-follower", follower)
    run(THIRD, as_root(f"install -d -o codis {TARGET}; systemctl enable --now codis-backup-follower"))
    run(FIRST, "sudo codis-admin server set maxmemory 700mb")
    expect_users(OLD)


def upgrade() -> None:
    """with the new packages, the old bundles and the old folder work beside the old processes"""
    for host in OLD:
        run(host, "rm codis-*.deb")
        send(host, *(PACKAGES / "1.0").glob("*.deb"))
    before = processes(FIRST)
    run(FIRST, f"mkdir -p target/packages; cp codis-*.deb target/packages; {blocks('Upgrade', 2)[0]}", seconds=LONG_SECONDS)
    run(FIRST, "codis-admin deploy --help")
    expect("the processes", before, processes(FIRST))
    on_each(OLD, lambda host: run(host, as_root(blocks("Upgrade by hand", 1)[0]), seconds=LONG_SECONDS))
    refused(SECOND, "sudo codis-admin init lost --recover", "groups or hosts that /etc/codis/cluster.toml lacks")
    printed = join(FIRST, ADDRESS[FIRST])
    expect_in("copy its proxy_acl_file into the folder as users.acl", printed)
    expect_in("/etc/codis/alerts.conf", printed)
    printed = run(FIRST, APPLY)
    expect_in("cannot store the description", printed)
    expect_in("has users, and the folder has none", printed)
    for host in OLD:
        restart(host, "'codis-dashboard*' 'codis-sentinel*' codis-proxy.service")
    refused(FIRST, "codis-admin apply older/cluster.toml --prune", f"hosts that the file lacks: {ADDRESS['codis04']}")


def renew() -> None:
    """a renewal keeps all edits, and stores the description; the value of server set stays"""
    printed = change(FIRST)
    expect_not_in("NOT DONE", printed)
    expect_in("move `target`, and this host as `host`, into [backup]", printed)
    expect_in("`server set` has changed maxmemory to 700mb", printed)
    expect_users(OLD)
    refused(FIRST, "codis-admin apply older/cluster.toml --prune", "--fetch")


def adopt() -> None:
    """a new proxy is refused until the folder has the users; the folder then takes over all edits"""
    install(ADDED)
    run(FIRST, f"codis-admin init shop {ADDRESS[ADDED]}")
    back_up(FIRST)
    send(ADDED, BACKUP / f"{ADDRESS[ADDED]}.tar")
    harmless(ADDED, f"sudo codis-admin join {ADDRESS[ADDED]}.tar", "into the folder as users.acl")
    run(FIRST, "for name in users.acl alerts.conf; do sudo cat /etc/codis/$name >shop/$name; done")
    run(FIRST, """sed -i 's/^maxmemory = .*/maxmemory = "700mb"/' shop/cluster.toml""")
    run(FIRST, "cat >>shop/cluster.toml", f"[backup]\ntarget = '{TARGET}'\nhost = '{ADDRESS[THIRD]}'\n".encode())
    printed = change(FIRST)
    for path in ["codis/proxy.toml", "codis/sentinel.conf", "codis/dashboard.toml", "default/codis-backup-follower"]:
        expect_in(f"write /etc/{path}, whose edits the folder has", printed)
    expect_not_in("has your edits", printed)
    expect_not_in("`server set`", printed)
    expect_groups(FIRST, 5)
    expect_users([*OLD, ADDED])


def sentinel_password() -> None:
    """the sentinels' password is rotated by hand; a master is then replaced, with an alert"""

    def operate(commands: str) -> str:
        printed = run(FIRST, commands, seconds=LONG_SECONDS)
        back_up(FIRST)
        return printed

    old = secret("sentinel-password")
    rounds.rotate("sentinel", [*OLD, ADDED], operate)
    expect("the password is new", True, secret("sentinel-password") != old)
    lost = next(host for host in reversed(OLD) if ADDRESS[host] in masters(FIRST))
    count = len(outside.ALERTS)
    power("off", lost)
    await_writes(FIRST, "after the failover")
    eventually("an alert", lambda: any(f"{ADDRESS[lost]}:" in it for it in outside.ALERTS[count:]))
    power("on", lost)


def read_back() -> str:
    """no acknowledged write is lost"""
    run(FIRST, APPLY, seconds=LONG_SECONDS)
    expect("the targets", [TARGET], [it["target"] for it in status(FIRST)["backups"]])
    return CLIENTS.stop()


if __name__ == "__main__":
    main([create, edit, upgrade, renew, adopt, sentinel_password, read_back])
