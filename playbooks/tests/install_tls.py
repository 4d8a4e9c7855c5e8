#!/usr/bin/env python3
"""Creates a cluster with TLS and Valkey on six hosts that `init` knows by name, and loses its folder.

`playbooks/test install_tls` starts it. Arguments name the steps to run; the default is all.
"""

import os
import re
import shutil
import subprocess
from contextlib import closing

import install_deploy
from hosts import ADDRESS, Failed, expect, power
from install_clients import Clients, await_values, await_writes, proxy
from install_protection import PROXY_SENTINEL_PORT, PROXY_TLS_PORT, check_ports, check_secrets
from install_shell import (
    BACKUP,
    LONG_SECONDS,
    as_root,
    back_up,
    eventually,
    expect_in,
    expect_not_in,
    install,
    join,
    main,
    on_each,
    refused,
    restart_as_told,
    run,
    secret,
)
from install_state import (
    await_certificate,
    await_well,
    bundle,
    expect_groups,
    expect_members,
    expect_records,
    masters,
    processes,
)
from load import Connection

HOSTS = list(ADDRESS)
SERVERS = HOSTS[:3]
# They also have the sentinels and etcd.
PROXIES = HOSTS[3:]
# It has the folder, until that is lost.
FIRST = HOSTS[0]
DASHBOARD = HOSTS[4]
CLIENTS = Clients()


def packages() -> None:
    """the packages, on hosts that resolve their own name to 127.0.1.1; the servers are Valkey"""
    on_each(HOSTS, lambda host: install(host, HOSTS))
    archive = subprocess.run(["tar", "-C", os.environ["PEERS"], "-c", "valkey-9"], capture_output=True, check=True)
    script = """tar -C /opt -x
        chmod -R a+rX /opt
        ln -s /opt/valkey-9/server /usr/local/bin/valkey-server
        systemctl disable --now redis-server
        rm /usr/bin/redis-server"""
    for host in SERVERS:
        run(host, as_root(script), archive.stdout)


def create() -> None:
    """init with names, join and apply; the command that apply prints writes a key"""
    run(FIRST, f"codis-admin init shop {' '.join(HOSTS)} --tls --sentinel-masters mymaster --data 100mb")
    back_up(FIRST)
    expect_not_in("127.0.1.1", (BACKUP / "cluster.toml").read_text())
    for host in HOSTS:
        join(host, host, "--new")
    printed = run(FIRST, "codis-admin apply shop/cluster.toml --wait 2m", seconds=LONG_SECONDS)
    command = re.search(r"^ +try +(.+)$", printed, re.MULTILINE)
    if not command:
        raise Failed(f"apply prints no command to try:\n{printed}")
    expect(command[1], "OK\n", run(FIRST, command[1]))
    await_well(DASHBOARD)
    expect_groups(DASHBOARD, 3)
    expect_members(PROXIES)
    expect_records(DASHBOARD, "sentinels", PROXIES)
    expect_records(DASHBOARD, "proxies", PROXIES)
    for host in PROXIES:
        await_values(host, "v", ["k"])
    for host in SERVERS:
        expect_in("/opt/valkey-9/", run(host, as_root("for id in $(pgrep -u codis); do readlink /proc/$id/exe || :; done")))


def sentinel_clients() -> None:
    """the proxies answer as sentinels, and name a TLS port"""
    for host in PROXIES:
        with closing(Connection(proxy(host).replace(f":{PROXY_TLS_PORT}", f":{PROXY_SENTINEL_PORT}"))) as sentinel:
            expect("the length of the reply", "2", sentinel.call("SENTINEL", "get-master-addr-by-name", "mymaster"))
            address, port = sentinel.reply(), sentinel.reply()
        expect_in(address, " ".join(ADDRESS[it] for it in PROXIES))
        expect("the port of the master", str(PROXY_TLS_PORT), port)


def protection() -> None:
    """every port refuses plaintext, no secret is public, and a server's host has only its own secrets"""
    check_ports(HOSTS, DASHBOARD)
    check_secrets(HOSTS)
    needed = ["bundle.json", "cluster.toml", "sentinel-password", "server-password", "tls-ca.pem", "tls.pem"]
    for host in SERVERS:
        files = bundle(host)
        expect(f"the bundle of {host}", needed, sorted(files))
        for name in ["client-password", "admin-password"]:
            expect(f"{name} in the bundle of {host}", [], [it for it, text in files.items() if secret(name) in text])


def power_cut() -> str:
    """the host of a master loses its power under checked clients, and returns"""
    lost = next(host for host in reversed(SERVERS) if ADDRESS[host] in masters(DASHBOARD))
    CLIENTS.start(PROXIES)
    await_writes(DASHBOARD, "before")
    power("off", lost)
    eventually(f"{lost} has no master", lambda: ADDRESS[lost] not in masters(DASHBOARD))
    await_values(DASHBOARD, "before")
    for host in PROXIES:
        await_writes(host, "during")
    CLIENTS.await_progress()
    power("on", lost)
    await_well(DASHBOARD)
    return CLIENTS.stop()


def recover() -> None:
    """the folder is lost; init --recover rebuilds it, and init waits until all hosts trust its CAs"""
    kept = {name: secret(name) for name in ["client-password", "server-password", "sentinel-password", "admin-password"]}
    old_keys = {name: secret(name) for name in ["etcd-ca.key", "tls-ca.key"]}
    run(FIRST, "rm -r shop")
    shutil.rmtree(BACKUP)
    run(DASHBOARD, "sudo codis-admin init shop --recover")
    back_up(DASHBOARD)
    expect("changed passwords", [], [name for name, text in kept.items() if secret(name) != text])
    expect("unchanged CAs", [], [name for name, text in old_keys.items() if secret(name) == text])
    for host in HOSTS:
        reason = f"{host} does not accept the new CA yet"
        refused(DASHBOARD, "sudo codis-admin init shop", reason)
        printed = join(host, host)
        if host in PROXIES:
            refused(DASHBOARD, "sudo codis-admin init shop", reason)
            restart_as_told(host, printed)
        await_well(DASHBOARD)


def renew() -> None:
    """init and join renew the certificates from the current CAs, without a restart"""
    before = {host: processes(host) for host in HOSTS}
    # The processes need a moment to reload their CAs.
    eventually("init issues certificates", lambda: run(DASHBOARD, "sudo codis-admin init shop --confirm-ca"))
    back_up(DASHBOARD)
    for host in HOSTS:
        expect_not_in("codis-admin restart", join(host, host))
    for host in SERVERS:
        await_certificate(host, host, 6379, "tls")
    for host in PROXIES:
        await_certificate(host, host, 2379, "etcd")
        for port in [26379, 11080, PROXY_TLS_PORT]:
            await_certificate(host, host, port, "tls")
    for port in [18080, 18090]:
        await_certificate(DASHBOARD, DASHBOARD, port, "tls")
    run(DASHBOARD, "sudo codis-admin apply shop/cluster.toml --wait 2m", seconds=LONG_SECONDS)
    await_well(DASHBOARD)
    expect_members(PROXIES)
    for host in PROXIES:
        await_values(host, "v", ["k"])
        await_writes(host, "renewed")
    for host in HOSTS:
        expect(f"the processes of {host}", before[host], processes(host))


def deploy() -> None:
    """deploy restarts the servers on hosts that lack the admin password"""
    back_up(DASHBOARD)
    install_deploy.prepare()
    install_deploy.edit("[server]\ntimeout = 3600")
    expect("the restarts", 6, install_deploy.do(install_deploy.DEPLOY).count(": restart "))
    await_values(DASHBOARD, "renewed")


def rotate() -> None:
    """deploy changes the passwords of Valkey and the sentinels, on hosts that have only some of them"""
    install_deploy.do(f"codis-admin init shop --rotate server,sentinel; {install_deploy.DEPLOY}")
    check_ports(HOSTS, DASHBOARD)
    host = next(host for host in SERVERS if ADDRESS[host] in masters(DASHBOARD))
    run(host, "sudo systemctl kill --kill-whom=main -s KILL 'codis-server@*'")
    await_values(DASHBOARD, "renewed")
    await_well(DASHBOARD)


if __name__ == "__main__":
    main([packages, create, sentinel_clients, protection, power_cut, recover, renew, protection, deploy, rotate])
