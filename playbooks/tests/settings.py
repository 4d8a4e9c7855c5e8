#!/usr/bin/env python3
"""Settings are merged over the defaults, no change of `appendonly` loses data, and codis-admin works with sudo.

`playbooks/test` starts it. Arguments name the steps to run.
"""

import sys
import time
from contextlib import closing
from typing import Any

import hosts
import product
from hosts import ADDRESS, expect, ssh, wait_until
from load import Connection
from product import HOSTS, admin, play, processes, refused, set_variables

PROXY = f"{ADDRESS['codis03']}:19000"
# The last one loses its replica.
SERVERS = [f"{ADDRESS[host]}:{port}" for host, port in (("codis01", 6379), ("codis02", 6380), ("codis02", 6379))]
KEYS = [f"key:{number}" for number in range(100)]


def set_server_settings(**values: Any) -> None:
    set_variables(codis_server_settings={"maxmemory": "1gb", "save": "", **values})


def expect_appendonly(value: str) -> None:
    found = [product.redis(server, "config get appendonly").split()[1] for server in SERVERS]
    expect("appendonly", [value] * len(SERVERS), found)


def write() -> str:
    value = str(time.time())
    with closing(Connection(PROXY)) as client:
        for key in KEYS:
            client.call("SET", key, value)
    return value


def count(value: str) -> int:
    with closing(Connection(PROXY)) as client:
        return sum(client.call("GET", key) == value for key in KEYS)


def sudo_status(host: str) -> str:
    return ssh(f"deploy@{host}", "sudo codis-admin status 2>&1", check=False)


def install() -> None:
    """site.yml with one setting of the servers, alerts, and both quotes in a password"""
    members = {
        "servers": (1, 2), "sentinels": (1, 2, 3), "coordinators": (3,),
        "proxies": (3,), "dashboards": (3,), "web": (), "monitoring": (),
    }
    product.prepare(
        members,
        codis_groups={1: ["codis01:6379", "codis02:6380"], 2: ["codis02:6379", "codis01:6380"]},
        codis_server_settings={"maxmemory": "1gb"},
        codis_sentinel_auth=product.password("sentinel's"),
        codis_alerts={"mail_to": "root@localhost", "mail_sendmail": "/bin/true"},
    )
    product.use_packages("1.0")
    # With Mitogen, the module apt cannot install its own library.
    hosts.install_debian(dict.fromkeys(HOSTS, "python3-apt"))
    play("site.yml")
    expect_appendonly("yes")
    ssh("codis03", "runuser -u codis -- /usr/lib/codis/scripts/codis-alert --test")


def status() -> None:
    """sudo codis-admin status works on the host of a dashboard, and asks for the password elsewhere"""
    expect("the product", "own: ", sudo_status("codis03").removeprefix("codis-admin: waiting for new polls after a change\n")[:5])
    expect("the heading", True, "CRITICAL  The password for the dashboard" in sudo_status("codis02"))


def switch_off() -> None:
    """appendonly needs a value to be switched off, and a master without a replica keeps its keys"""
    admin(f"--group-del --gid=2 --addr={ADDRESS['codis01']}:6380")
    ssh("codis01", "systemctl disable --now codis-server@6380 && rm /etc/codis/server/6380.conf")
    set_variables(codis_groups={1: ["codis01:6379", "codis02:6380"], 2: ["codis02:6379"]})
    value = write()
    set_server_settings(appendonly=None)
    refused("has no value for appendonly", "site.yml")
    set_server_settings(appendonly="no")
    play("site.yml")
    expect_appendonly("no")
    expect("keys", len(KEYS), count(value))


def refuse() -> None:
    """without a value for appendonly, site.yml stops before any change"""
    files = "cat /etc/codis/server/*.conf"
    before = processes(), ssh("codis01", files)
    set_server_settings()
    refused("appendonly is off at", "site.yml")
    expect("processes and settings", before, (processes(), ssh("codis01", files)))
    expect_appendonly("no")


def leave_off() -> None:
    """appendonly "no" keeps all keys"""
    value = write()
    set_server_settings(appendonly="no")
    play("site.yml")
    expect_appendonly("no")
    expect("keys", len(KEYS), count(value))


def switch_on() -> None:
    """appendonly "yes" keeps all keys, also if all servers are killed; TLS is switched on too"""
    value = write()
    set_server_settings(appendonly="yes")
    set_variables(codis_tls=True)
    play("site.yml")
    expect_appendonly("yes")
    expect("keys", len(KEYS), count(value))
    value = write()
    for host in HOSTS[:2]:
        ssh(host, "systemctl kill --kill-who=main --signal=KILL 'codis-server@*'")
    play("verify.yml")
    wait_until("all keys are back", lambda: count(value) == len(KEYS))


STEPS = [install, status, switch_off, refuse, leave_off, switch_on, status]

if __name__ == "__main__":
    product.set_environment()
    hosts.run([globals()[name] for name in sys.argv[1:]] or STEPS)
