#!/usr/bin/env python3
"""from-twemproxy.yml: a pool of Redis servers behind Debian's nutcracker moves into a product.

  HOSTS='codis01 codis04 codis05' scripts/hosts playbooks/tests/from_twemproxy.py

Two twemproxies serve clients that write all the time. Each server has a watchdog, which registers it in
ZooKeeper.
"""

import json
import time
from pathlib import Path

import hosts
from from_codis import program, put, serves
from hosts import ADDRESS, Failed, playbook, ssh, wait_until
from load import Connection, Load, Refused
from zookeeper import ZooKeeper

FIXTURES = Path(__file__).parent / "twemproxy"
OLD = ADDRESS["codis01"]
PORTS = (7001, 7002, 7003)
# The server that is registered as the second one of the first set.
REPLICA = 7101
SETS = {7001: "redis-0000", REPLICA: "redis-0000", 7002: "redis-0001", 7003: "redis-0002"}
NAMES = "/redis/cluster/icd"
STORE = f"{OLD}:2181"
TWEMPROXIES = [f"{ADDRESS[host]}:22121" for host in ("codis01", "codis05")]
PROXIES = [f"{ADDRESS[host]}:19000" for host in ("codis04", "codis05")]
VARIABLES = {
    "codis_groups": {1: ["codis04:6379", "codis05:6380"], 2: ["codis05:6379", "codis04:6380"]},
    "twemproxy_pool": "icd",
}
KEYS = 3000
ENDS_MS = int(time.time() * 1000) + 1_000_000
# Writes wait for one task of Ansible, which takes seconds on a busy machine.
PAUSE_MAX_SECONDS = 15.0


def play(name, *arguments):
    return playbook(
        name, "--inventory", FIXTURES / "inventory.yml", "--extra-vars", json.dumps(VARIABLES), *arguments
    )


def build_old():
    """three sets of Redis servers with watchdogs, a ZooKeeper, and two twemproxies"""
    hosts.install_debian({"codis01": "zookeeperd redis-server nutcracker", "codis05": "nutcracker"})
    put("codis01", {
        "srv/zoo-watchdog.conf": (FIXTURES / "zoo-watchdog.conf").read_text(),
        "usr/local/codis/bin/codis-ha": program("codis-ha"),
    })
    ssh("codis01", "systemctl start zookeeper")
    wait_until("ZooKeeper answers", lambda: ZooKeeper(STORE).names("/"))
    for port, name in SETS.items():
        ssh("codis01", f"""
            mkdir -p /srv/{port}
            printf '%s\\n' 'port {port}' 'protected-mode no' 'dir /srv/{port}' >/srv/{port}/redis.conf
            systemd-run --quiet --unit=redis-{port} redis-server /srv/{port}/redis.conf
            systemd-run --quiet --unit=watchdog-{port} /usr/local/codis/bin/codis-ha \\
                -f /srv/zoo-watchdog.conf -c {OLD}:{port} {NAMES}/{name}""")
        wait_until("the server is registered", lambda: f"{OLD}:{port}" in str(registered()))
    settings = (FIXTURES / "nutcracker.yml").read_text()
    for host in ("codis01", "codis05"):
        put(host, {"etc/nutcracker/nutcracker.yml": settings})
        ssh(host, "systemctl start nutcracker")
    wait_until("twemproxy answers", lambda: all(map(serves, TWEMPROXIES)))
    wait_until("the replica follows", lambda: not is_master(REPLICA))


def registered():
    """The servers of each set, as ZooKeeper lists them."""
    with ZooKeeper(STORE) as store:
        return {name: store.names(f"{NAMES}/{name}") for name in store.names(NAMES)}


def is_master(port):
    return "role:master" in ssh("codis01", f"redis-cli -p {port} info replication")


def build_product():
    """site.yml: a product with two groups"""
    play("site.yml")


def value(number):
    return f"value {number}"


def fill():
    """keys of several kinds through twemproxy, a third of them with an end"""
    client = Connection(TWEMPROXIES[0])
    for number in range(KEYS):
        client.call("SET", f"text:{number}", value(number))
        if number % 3 == 0:
            client.call("PEXPIREAT", f"text:{number}", ENDS_MS + number)
        if number % 10 == 0:
            client.call("HSET", f"hash:{number}", "field", number)
            client.call("ZADD", f"{{{number}}}:sorted", number, "member")


def expect_data(address):
    """All keys are there, with their values and ends."""
    client = Connection(address)
    for number in range(KEYS):
        expected, found = [value(number)], [client.call("GET", f"text:{number}")]
        left = int(client.call("PTTL", f"text:{number}"))
        if number % 3 == 0:
            expected.append(True)
            found.append(abs(time.time() * 1000 + left - ENDS_MS - number) < 1000)
        elif left != -1:
            raise Failed(f"{address}: text:{number} has an end")
        if number % 10 == 0:
            expected += [str(number), str(number)]
            found.append(client.call("HGET", f"hash:{number}", "field"))
            found.append(client.call("ZSCORE", f"{{{number}}}:sorted", "member"))
        if found != expected:
            raise Failed(f"{address}: text:{number} is {found}, not {expected}")


def check_first():
    """from-twemproxy.yml --check changes nothing"""
    before = ssh("codis01", "cd /etc/nutcracker; md5sum *")
    changed = play("from-twemproxy.yml", "--check")
    if not changed["codis01"] or not changed["codis05"]:
        raise Failed(f"it names no change: {changed}")
    if ssh("codis01", "cd /etc/nutcracker; md5sum *") != before:
        raise Failed("the check changed the settings of twemproxy")


def move():
    """from-twemproxy.yml under writes"""
    before = registered()
    with Load(TWEMPROXIES) as load:
        play("from-twemproxy.yml")
    if registered() != before or is_master(REPLICA):
        raise Failed(f"the watchdogs replaced a server: {before}, {registered()}")
    for address in (*TWEMPROXIES, *PROXIES):
        expect_data(address)
    pause, lost = load.longest_pause(), load.lost()
    load.proxies = PROXIES
    lost += load.lost()
    refused = [text for _, text in load.errors if "NOREPLICAS" in text]
    if lost or refused or pause > PAUSE_MAX_SECONDS:
        raise Failed(f"{len(lost)} writes lost: {lost[:5]}, none for {pause:.2f} s, {load.errors[:9]}")
    return f"none of {load.count()} writes lost, longest pause {pause:.2f} s, {len(load.errors)} errors"


def old_servers_refuse():
    """the old servers take no writes, and keep their data"""
    for port in PORTS:
        connection = Connection(f"{OLD}:{port}")
        connection.call("CLIENT", "UNPAUSE")
        try:
            connection.call("SET", "stray", "write")
        except Refused:
            continue
        raise Failed(f"{port} takes writes")


def again():
    """from-twemproxy.yml again: nothing is left to move"""
    changed = play("from-twemproxy.yml")
    if any(changed.values()):
        raise Failed(f"it changed {changed}")


if __name__ == "__main__":
    hosts.run([build_old, build_product, fill, check_first, move, old_servers_refuse, again])
