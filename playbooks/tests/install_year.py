#!/usr/bin/env python3
"""Lives a year of a cluster with TLS by the manual, under checked clients.

`playbooks/test install_year` starts it. Arguments name the steps to run; the default is all.
"""

import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import time
from contextlib import closing
from datetime import UTC, datetime
from functools import partial
from typing import Any

import hosts
import install_outside as outside
from hosts import ADDRESS, expect, power
from install_changes import APPLY, INIT, LIMITED_DEFAULT, USERS, WEB_USER, change, expect_users, join_named, join_one
from install_clients import Clients, await_values, await_writes, proxy
from install_protection import check_secrets, expect_answer, get
from install_refusals import harmless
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
    run,
    secret,
    send,
    substitute,
)
from install_state import await_well, expect_groups, expect_records, masters, processes, servers, status, tls_context
from load import Connection

FOUNDERS = ["codis01", "codis02", "codis03"]
# The first has the folder until it is lost. The third has the follower and Prometheus.
FIRST, SECOND, THIRD = FOUNDERS
ADDED = "codis04"
ALL = [*FOUNDERS, ADDED]
BALANCER = "redis.example.com"
ORIGINAL_CA = BACKUP.parent / "original-ca.pem"
CLIENTS = Clients()


def append(name: str, text: str) -> None:
    run(FIRST, f"cat >>shop/{name}", f"\n{text}".encode())


def handshake(host: str, authority: os.PathLike[str], name: str = BALANCER) -> None:
    context = ssl.create_default_context(cafile=authority)
    with socket.create_connection((ADDRESS[host], 19443), 10) as plain:
        context.wrap_socket(plain, server_hostname=name).close()


def create() -> None:
    """a cluster with TLS behind a load balancer; one host sends from another address; a join is missing at first"""
    on_each(ALL, install)
    run(THIRD, as_root("ip address add 10.0.10.122/24 dev host0; ip route replace 10.0.10.0/24 dev host0 src 10.0.10.122"))
    run(FIRST, f"{blocks('Create a cluster', 4)[2].strip()} --tls --proxy-names {BALANCER}")
    back_up(FIRST)
    shutil.copy(BACKUP / "secrets/tls-ca.pem", ORIGINAL_CA)
    join(FIRST, ADDRESS[FIRST], "--new")
    for command in ["codis-admin apply shop/cluster.toml", "sudo codis-admin status"]:
        eventually(command, partial(refused, FIRST, command, f"{ADDRESS[SECOND]}:2379"))
    for host in [SECOND, THIRD]:
        join(host, ADDRESS[host], "--new")
    finish = APPLY + blocks("Create a cluster", 4)[3].split("\n", 1)[1]
    finish = substitute(finish, "-p 19000", "-p 19443 --tls --cacert shop/secrets/tls-ca.pem")
    expect_in("\nOK\n", run(FIRST, finish, seconds=LONG_SECONDS))
    back_up(FIRST)
    await_well(FIRST)
    handshake(THIRD, ORIGINAL_CA)
    CLIENTS.start(FOUNDERS)


def mistakes() -> None:
    """what only a program can check is refused before the host changes"""
    wrong_key = outside.KEYS.replace("=key", "=other")
    outside.start_store()
    for files, cause in [
        ({"cluster.toml": "[server]\nio-threds = 2"}, "io-threds"),
        ({"cluster.toml": "[sentinel]\nloglevl = 'notice'"}, "loglevl"),
        ({"cluster.toml": "[proxy]\ndrain_delay = '2 days'"}, "drain_delay"),
        ({"cluster.toml": "[dashboard]\nha_min_sync = 99"}, "ha_min_sync"),
        ({"web-users": "ana:plain:operator"}, "correct web-users"),
        ({"alerts.conf": "webhok_url = http://a"}, "webhook_url"),
    ]:
        run(FIRST, "rm -rf copy; cp -a shop copy")
        for name, text in files.items():
            run(FIRST, f"cat >>copy/{name}", f"\n{text}\n".encode())
        run(FIRST, "codis-admin init copy")
        harmless(FIRST, f"sudo codis-admin join copy/{ADDRESS[FIRST]}.tar", cause)
    run(FIRST, "rm -r copy; cp -a shop copy; cat >copy/bucket.env", wrong_key.encode())
    backup = f"{blocks('Turn backups on', 3)[0]}host = '{ADDRESS[FIRST]}'\n"
    run(FIRST, "cat >>copy/cluster.toml; codis-admin init copy", backup.encode())
    harmless(FIRST, f"sudo codis-admin join copy/{ADDRESS[FIRST]}.tar", "bucket.env")
    run(FIRST, "rm -r copy")


def equip() -> None:
    """settings, a limited user, a user of the page, alerts and a backup target"""
    outside.start_receiver()
    receiver, test_message = blocks("Alerts", 2)
    append("cluster.toml", blocks("Settings", 2)[0] + "\n" + blocks("Turn backups on", 3)[0])
    append("users.acl", USERS + LIMITED_DEFAULT)
    append("alerts.conf", substitute(receiver, "https://alerts.example.com/codis", outside.WEBHOOK))
    append("bucket.env", outside.KEYS)
    run(FIRST, substitute(WEB_USER, "systemd-ask-password", "echo of-ana"))
    run(FIRST, INIT)
    refused(FIRST, APPLY, "does not have the users of users.acl")
    expect_not_in("codis-server@", "".join(re.findall("older files or programs.*", change(FIRST))))
    expect_users(FOUNDERS)
    append("users.acl", "user reports on >read-only ~* +@read\n")
    run(FIRST, INIT)
    refused(FIRST, APPLY, "does not have the users of users.acl")
    expect_not_in("codis-admin restart", change(FIRST))
    expect_in("slowlog-max-len", run(FIRST, "sudo codis-admin server settings"))
    context = tls_context("tls", has_identity=False)
    expect_answer(SECOND, 18090, get("/list", secret("admin-password")), " 401", context)
    expect_answer(SECOND, 18090, get("/list", "of-ana", "ana"), " 200", context)
    for host in FOUNDERS:
        run(host, test_message)
    expect("the test messages", 3, len(outside.ALERTS))
    run(THIRD, "sudo systemctl start codis-backup-prune.service; systemctl is-active codis-backup-prune.timer")
    with closing(Connection(proxy(FIRST))) as connection:
        connection.call("SET", "user:42", "kept")


def ask_prometheus(path: str) -> Any:
    script = f"import urllib.request as it; print(it.urlopen('http://127.0.0.1:9090/api/v1/{path}').read().decode())"
    return json.loads(run(THIRD, f'python3 -c "{script}"'))["data"]


def prometheus(allowed: str = "") -> None:
    """Prometheus scrapes every target with the generated files, and no alert fires"""
    run(THIRD, "rm -rf prometheus; mkdir prometheus")
    for path in (BACKUP / "prometheus").iterdir():
        run(THIRD, f"cat >prometheus/{path.name}", path.read_bytes())
    run(THIRD, blocks("Prometheus", 1)[0], seconds=LONG_SECONDS)
    count = len(status(THIRD)["proxies"]) + 3 + 2 + 2

    def all_are_up() -> None:
        targets = ask_prometheus("targets")["activeTargets"]
        expect("the targets", [("up", "")] * count, [(it["health"], it["lastError"]) for it in targets])

    eventually("all targets are up", all_are_up)
    scraped = datetime.now(UTC)

    def are_evaluated() -> bool:
        return all(datetime.fromisoformat(it["lastEvaluation"]) > scraped for it in ask_prometheus("rules")["groups"])

    eventually("the rules have seen all targets", are_evaluated)

    def has_no_alert() -> None:
        # That includes those that only wait for their time.
        alerts = ask_prometheus("alerts")["alerts"]
        expect("the alerts", [], [it for it in alerts if it["labels"]["alertname"] != allowed])

    eventually("no alert", has_no_alert)


def prometheus_again() -> None:
    """Prometheus scrapes the present hosts, and reports only the recent failovers"""
    prometheus("CodisFailover")


def memory() -> None:
    """more memory restarts nothing, and undoes no emergency increase"""
    before = {host: processes(host) for host in FOUNDERS}
    run(FIRST, "sudo codis-admin server set maxmemory 1500mb")
    expect_in("`server set` has changed maxmemory to 1500mb", run(FIRST, APPLY))
    join_named(FIRST, run(FIRST, before_deploy(blocks("Settings", 2)[1])))
    done = execute(FIRST, APPLY)
    expect("the exit code", 1, done.returncode)
    advice = re.search(r"Otherwise run: (codis-admin server set .*)", output(done))
    run(FIRST, f"sudo {advice[1] if advice else output(done)}")
    expect_not_in("warning", run(FIRST, APPLY))
    expect_in("set maxmemory of all servers to 1429mb", change(FIRST, "codis-admin init shop --data 3gb"))
    eventually("the limits", lambda: expect("the limits", {1429 << 20}, {it["memory_max"] for it in servers(FIRST)}))
    for host in FOUNDERS:
        expect(f"the processes of {host}", before[host], processes(host))


def add_host() -> None:
    """a host with Redis 8 is refused; with the cluster's version it is added, and has the users"""
    archive = subprocess.run(["tar", "-C", os.environ["PEERS"], "-c", "redis-8"], capture_output=True, check=True)
    newer = "tar -C /opt -x; chmod -R a+rX /opt; ln -s /opt/redis-8/server /usr/local/bin/redis-server"
    run(ADDED, as_root(newer), archive.stdout)
    add = before_deploy(*blocks("Add a host", 1))
    run(FIRST, add)
    back_up(FIRST)
    send(ADDED, BACKUP / f"{ADDRESS[ADDED]}.tar")
    harmless(ADDED, f"sudo codis-admin join {ADDRESS[ADDED]}.tar", "which Redis 7.0 on")
    run(ADDED, "sudo rm /usr/local/bin/redis-server")
    # The other hosts keep their older copies of the description.
    for host in [ADDED, FIRST]:
        join_one(host)
    run(FIRST, APPLY, seconds=LONG_SECONDS)
    back_up(FIRST)
    expect_groups(ADDED, 4)
    expect_users(ALL)
    expect_in("masked", output(execute(ADDED, "systemctl is-enabled valkey-server")))


def lose(host: str, watcher: str) -> None:
    """Puts an empty machine with the packages in the place of a host."""
    await_well(watcher)
    count = len(outside.ALERTS)
    power("off", host)
    eventually(f"{host} has no master", lambda: ADDRESS[host] not in masters(watcher))
    eventually("an alert", lambda: any(f"{ADDRESS[host]}:" in it for it in outside.ALERTS[count:]))
    subprocess.run([hosts.POWER, "new", host, ADDRESS[host]], check=True)
    install(host)


def replace(host: str, folder_host: str, sudo: str = "") -> str:
    command = sudo + substitute(before_deploy(*blocks("Replace a lost host", 1)), "10.0.10.21=10.0.10.31", ADDRESS[host])
    printed: list[str] = []
    # It is refused until another dashboard leads.
    eventually("init accepts the replacement", lambda: printed.append(run(folder_host, command)))
    join_named(folder_host, printed[0])
    run(folder_host, sudo + APPLY, seconds=LONG_SECONDS)
    back_up(folder_host)
    await_well(folder_host)
    return printed[0]


def replace_host() -> None:
    """a lost host is replaced, and has the users and the alerts"""
    lose(SECOND, FIRST)
    replace(SECOND, FIRST)
    expect_users(ALL)
    run(SECOND, blocks("Alerts", 2)[1])
    CLIENTS.await_progress()


def lose_folder() -> None:
    """the folder is lost with the first host, and recovered; the original CA works until the new one is confirmed"""
    recover, confirm = blocks("A lost folder", 2)
    lose(FIRST, SECOND)
    eventually("a dashboard leads", partial(refused, SECOND, recover, f"one of these hosts: {ADDRESS[THIRD]}"))
    expect("the bundles", "", run(SECOND, "sudo find shop -name '*.tar'"))
    run(SECOND, "sudo tee shop/bucket.env", run(THIRD, "sudo cat /etc/codis/secrets/bucket.env").encode())
    expect_in("has 4 groups", run(SECOND, recover))
    back_up(SECOND)
    for host in [SECOND, THIRD, ADDED]:
        join_one(host, "--force")
        eventually("a dashboard leads", lambda: expect_not_in("no-leader", str(status(SECOND))))
    expect_in(f"{ADDRESS[FIRST]} runs no proxy until then", replace(FIRST, SECOND, "sudo "))
    expect_in("--confirm-ca", change(SECOND, f"sudo {INIT}", "sudo "))
    expect_records(SECOND, "proxies", [SECOND, THIRD, ADDED])
    for host in [SECOND, THIRD, ADDED]:
        handshake(host, ORIGINAL_CA)
    CLIENTS.await_progress()

    change(SECOND, confirm, "sudo ")

    def is_renewed(host: str) -> bool:
        try:
            handshake(host, ORIGINAL_CA)
        except ssl.SSLCertVerificationError:
            return True
        return False

    for host in ALL:
        eventually(f"{host} has a new certificate", partial(is_renewed, host))
        handshake(host, BACKUP / "secrets/tls-ca.pem")
    expect_users(ALL)


def remove_host() -> None:
    """a host is removed, and keeps no service and no secret"""
    remove = before_deploy(*blocks("Remove a host", 1))
    refused(SECOND, f"sudo codis-admin init shop --remove {ADDRESS[THIRD]}", "--replace")
    await_writes(ADDED, "before the removal")
    CLIENTS.use(FOUNDERS)
    join_named(SECOND, run(SECOND, f"sudo {remove}"))
    expect("a bundle before apply", False, (BACKUP / f"{ADDRESS[ADDED]}.tar").exists())
    printed = run(SECOND, f"sudo {APPLY}", seconds=LONG_SECONDS)
    # As if the host had missed the new CA.
    run(ADDED, "sudo tee /etc/codis/tls/ca.pem", ORIGINAL_CA.read_bytes())
    expect_in("has left shop", join_named(SECOND, printed))
    expect_not_in("codis", processes(ADDED))
    passwords = "\n".join(secret(f"{it}-password") for it in ["client", "server", "sentinel", "admin"])
    search = "sudo grep -rlF -f - /etc /var/lib/codis || true"
    expect("the secrets", "", run(ADDED, search, f"{passwords}\nchange-me".encode()))
    expect("the certificates", "", run(ADDED, "sudo find /etc/codis/tls -type f"))
    await_well(SECOND)
    expect_groups(SECOND, 3)
    expect_records(SECOND, "proxies", FOUNDERS)
    expect("the servers", 6, sum(processes(host).count("Id=codis-server@") for host in FOUNDERS))
    await_values(FIRST, "before the removal")


def restore() -> None:
    """one key is restored from the backup"""
    time.sleep(1)
    instant = datetime.now(UTC)
    eventually("the backup has that time", lambda: status(THIRD)["backups"][0]["newest_ms"] > 1000 * instant.timestamp())
    with closing(Connection(proxy(FIRST))) as connection:
        expect("the deletion", "1", connection.call("DEL", "user:42"))
    command = substitute(blocks("Turn backups on", 3)[2], "14:04:55", f"{instant:%Y-%m-%dT%H:%M:%SZ}")
    expect_in("restored 1 key", run(THIRD, command))
    await_values(FIRST, "kept", ["user:42"])


def read_back() -> str:
    """no acknowledged write is lost, the status is well, and no secret is public"""
    summary = CLIENTS.stop()
    await_well(THIRD)
    run(SECOND, f"sudo {APPLY}")
    run(THIRD, "rm -r prometheus")
    check_secrets(FOUNDERS)
    return summary


if __name__ == "__main__":
    main([
        create, mistakes, equip, prometheus, memory, add_host, replace_host, lose_folder, remove_host, restore,
        prometheus_again, read_back,
    ])
