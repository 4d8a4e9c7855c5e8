#!/usr/bin/env python3
"""The tasks of an ordinary week, while clients write and check each write.

`playbooks/test` starts it. Arguments name the steps to run.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import hosts
import product
from hosts import ADDRESS, expect, power, ssh, wait_until
from load import Load
from product import admin, play, refused, set_variables

DATA = ["codis01", "codis02", "codis03"]
GROUPS = {gid: [f"{DATA[gid - 1]}:6379", f"{DATA[gid % 3]}:6380"] for gid in (1, 2, 3)}
SERVERS = [f"{ADDRESS[host]}:{port}" for host in DATA for port in (6379, 6380)]
PROXY = f"{ADDRESS['codis04']}:19000"


def clients():
    return Load([PROXY], clients=2, pause=0.02, key_seconds=24 * 3600)


def values(command, field):
    return {product.redis(server, command).split(field)[1].split()[0] for server in SERVERS}


def runs():
    return values("info server", "run_id:")


def is_whole():
    servers = admin("--group-status")
    return all(line.get("in_sync") for line in servers if line["index"]) and "all is well" in ssh(
        "codis03", "codis-admin status", check=False
    )


def page(user, method="GET", path="/list"):
    script = (
        "import base64, http.client, sys;"
        f"c = http.client.HTTPConnection('{ADDRESS['codis04']}:18090');"
        f"c.request('{method}', '{path}', headers=dict(Authorization=b'Basic ' + base64.b64encode(b'{user}')));"
        "print(c.getresponse().status)"
    )
    return int(ssh("codis04", f'python3 -c "{script}"'))


def install():
    """site.yml with settings and users of the web page"""
    members = {
        "servers": (1, 2, 3), "sentinels": (1, 2, 3), "coordinators": (1, 2, 3),
        "proxies": (1, 4), "dashboards": (3, 4), "web": (4,), "monitoring": (),
    }
    users = {"ana": {"password": "first", "role": "operator"}, "bo": {"password": 1234, "role": "viewer"}}
    product.prepare(members, codis_groups=GROUPS, codis_server_settings={"maxmemory": "1gb"}, codis_web_users=users)
    product.use_packages("1.0")
    # With Mitogen, the module apt cannot install its own library.
    hosts.install_debian(dict.fromkeys([*DATA, "codis04"], "python3-apt"))
    play("site.yml")
    expect("logins", [200, 200, 401], [page("ana:first"), page("bo:1234"), page("ana:1234")])
    expect("a viewer's query", 403, page("bo:1234", "POST", "/api/topom/clients/x?forward=own"))
    expect("the stored settings", {"maxmemory": str(2**30)}, admin("server settings")["all"])


def change_settings():
    """settings on the allow-list change without a restart, and those of an operator stay"""
    admin("server set hz 25")
    before = runs(), ssh("codis04", "cat /etc/codis/fe-users")
    set_variables(codis_server_settings={"maxmemory": "1500mb", "lazyfree-lazy-user-del": True})
    play("site.yml")
    expect("maxmemory", {str(1500 * 2**20)}, values("config get maxmemory", "maxmemory"))
    expect("hz", {"25"}, values("config get hz", "hz"))
    expect("processes and users", before, (runs(), ssh("codis04", "cat /etc/codis/fe-users")))
    expect("the file", "1\n", ssh("codis01", "grep -c 'maxmemory 1500mb' /etc/codis/server/6379.conf"))


def reboot(host):
    """Stops the host as `reboot` does. A container needs its power switch to start again."""
    hosts.shut_down(host)
    power("on", host)
    wait_until("it is back", lambda: ssh(host, "echo up", check=False))


def admin_elsewhere(arguments):
    return json.loads(ssh("codis04", f"codis-admin --output=json {arguments}"))


def drain_each():
    """each data host is drained, rebooted and resumed, and then the masters are balanced"""
    with clients() as load:
        for host in DATA:
            expect("its masters", 0, admin(f"host drain {ADDRESS[host]}")[ADDRESS[host]]["masters"])
            reboot(host)
            admin_elsewhere(f"host resume {ADDRESS[host]}")
            wait_until("all is well", is_whole)
        admin("group balance")
    expect("masters", [1, 1, 1], [admin("host list")[ADDRESS[host]]["masters"] for host in DATA])
    expect("hz", {"25"}, values("config get hz", "hz"))
    return product.expect_clean(load)


def plain_reboot():
    """a host with a master is rebooted without a drain"""
    wait_until("all is well", is_whole)
    with clients() as load:
        reboot("codis02")
        wait_until("all is well", is_whole)
    expect("its masters", 0, admin("host list")[ADDRESS["codis02"]]["masters"])
    return product.expect_clean(load)


def copy_server(name):
    folder = Path(os.environ["PEERS"])
    archive = subprocess.run(["tar", "-C", folder, "-c", name], capture_output=True, check=True).stdout
    for host in DATA:
        subprocess.run(["ssh", "-F", hosts.SSH, host, "tar -C /opt -x && chmod -R a+rX /opt"], input=archive, check=True)
    set_variables(codis_server_program=f"/opt/{name}/server")


def upgrade():
    """upgrade-redis.yml changes from Redis 7.0 to 8, and then refuses Valkey and the old version"""
    expect("the old version", {"7.0"}, {it[:3] for it in values("info server", "redis_version:")})
    copy_server("redis-8")
    with clients() as load:
        play("upgrade-redis.yml")
    expect("the new version", {"8"}, {it[0] for it in values("info server", "redis_version:")})
    expect("hz", {"25"}, values("config get hz", "hz"))
    before = runs()
    copy_server("valkey-9")
    refused("cannot read the data", "upgrade-redis.yml")
    set_variables(codis_server_program="")
    refused("cannot read the data", "site.yml")
    expect("processes", before, runs())
    return product.expect_clean(load)


STEPS = [install, change_settings, drain_each, plain_reboot, upgrade]

if __name__ == "__main__":
    product.set_environment()
    hosts.run([globals()[name] for name in sys.argv[1:]] or STEPS)
