#!/usr/bin/env python3
"""From the packages of the last release to a restore, while clients write and check each write.

`playbooks/test` starts it. Arguments name the steps to run.
"""

import json
import os
import socket
import subprocess
import sys
import time
import urllib.parse
import urllib.request

import hosts
import product
from hosts import ADDRESS, Failed, expect, power, ssh, wait_until
from load import Connection, Load, Refused
from product import (
    HOSTS,
    PROXIES,
    admin,
    no_secrets,
    password,
    play,
    set_variables,
    variables,
)

GROUPS = {1: ["codis01:6379", "codis02:6380"], 2: ["codis02:6379", "codis01:6380"]}
THIRD = {3: ["codis01:6381", "codis02:6381"]}
TIMER_FOLDER = "/var/backups/own 100%"
NEW_ADDRESS = "10.0.10.31"
# This machine, which is no host of the product.
OUTSIDE = "10.0.10.1"


class Clients:
    """The load of the story, and what is known about its writes."""

    def __init__(self):
        self.load = None
        self.excused = 0
        self.saved = []

    def start(self):
        self.load = Load(PROXIES, clients=2, pause=0.03, key_seconds=24 * 3600).__enter__()
        self.excused = 0

    def writes(self):
        return [write for client in self.load.clients for write in client.acknowledged]

    def check(self):
        expect("errors of clients", [], self.load.errors[self.excused :][:5])
        expect("clients that run", True, all(client.is_alive() for client in self.load.clients))
        return f"{self.load.count()} writes so far"

    def stop(self):
        result = self.check()
        self.load.__exit__()
        expect("lost writes", [], self.load.lost()[:5])
        return result


CLIENTS = Clients()


def is_open(host, port):
    try:
        socket.create_connection((ADDRESS[host], port), 1).close()
    except TimeoutError:
        return False
    except ConnectionRefusedError:
        pass
    return True


def prometheus(path, **query):
    url = f"http://{ADDRESS['codis03']}:9090/api/v1/{path}?{urllib.parse.urlencode(query)}"
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=5) as answer:
        return json.load(answer)["data"]


def backup_alert():
    """Returns true if the condition of the alert holds. The rule tests cover its delay."""
    return any(alert["labels"]["alertname"] == "CodisBackupOld" for alert in prometheus("alerts")["alerts"])


def timer_backups():
    return ssh("codis03", f"ls -A '{TIMER_FOLDER}'").split()


def bare():
    """the hosts have no programs of the product, no apt lists and no policy-rc.d"""
    for host in HOSTS:
        programs = "redis-cli redis-server etcd prometheus nft logrotate java curl policy-rc.d"
        expect("programs", "", ssh(host, f"for name in {programs}; do command -v $name; done", check=False))
        expect("apt lists", "", ssh(host, "ls /var/lib/apt/lists"))


def install(packages="released", **values):
    """site.yml with the packages of the last release"""
    members = {
        "servers": (1, 2), "sentinels": (1, 2, 3), "coordinators": (1, 2, 3),
        "proxies": (1, 3), "dashboards": (3, 1), "web": (3,), "monitoring": (3,),
    }
    product.prepare(members, codis_groups=GROUPS, **values)
    product.use_packages(packages)
    play("site.yml")


def install_tls():
    """site.yml with TLS from the start"""
    install("1.0", codis_tls=True)


def start_clients():
    """clients start to write"""
    CLIENTS.start()


def upgrade():
    """upgrade.yml to this version"""
    product.use_packages("1.0")
    play("upgrade.yml")
    for host in HOSTS:
        expect("versions", {"1.0"}, set(ssh(host, "dpkg-query -W -f '${Version} ' 'codis-*'").split()))
        expect("old programs", "", ssh(host, "ls -l /proc/*/exe 2>/dev/null | grep 'codis.*deleted'", check=False))
    return CLIENTS.check()


def rotate():
    """site.yml rotates all four passwords"""
    old = variables()
    set_variables(
        codis_session_auth_previous=old["codis_session_auth"],
        **{f"codis_{name}_auth": password(f"{name}-{time.time()}") for name in ("product", "session", "admin", "sentinel")},
    )
    play("site.yml")
    product.expect_refused_passwords(old)
    os.environ["CODIS_SESSION_AUTH"] = variables()["codis_session_auth"]
    return CLIENTS.check()


def protect():
    """site.yml ends the old password of clients, and sets up the firewall, the backup timer and a third group"""
    old = variables()["codis_session_auth_previous"]
    hosts.install_debian({"codis01": "nftables"})
    ssh("codis01", "nft add table inet other")
    ssh("codis01", "systemd-run --quiet /usr/sbin/sshd -D -p 2222")
    set_variables(
        codis_session_auth_previous="", codis_groups=GROUPS | THIRD,
        codis_firewall=True, codis_firewall_other_ports=["8000-8010"],
        codis_backup_schedule="yearly", codis_backup_keep=2, codis_backup_directory=TIMER_FOLDER,
    )
    play("site.yml")
    for proxy in PROXIES:
        try:
            Connection(proxy).call("AUTH", old)
        except Refused:
            continue
        raise Failed(f"{proxy} accepts the old password")
    expect("backups", 1, len(timer_backups()))
    return CLIENTS.check()


def firewall():
    """outsiders reach only ssh, the proxies and the listed ports; other tables stay"""
    ports = (22, 2222, 19000, 11080, 8005, 6379, 26379, 2379, 18080, 8011)
    expect("open ports", [22, 2222, 19000, 11080, 8005], [port for port in ports if is_open("codis01", port)])
    expect("tables", ["other", "codis"], ssh("codis01", "nft list tables").split()[2::3])
    ssh("codis01", "systemctl start nftables")
    wait_until("the rules outlast the flush of nftables.service", lambda: not is_open("codis01", 6379), 10)
    set_variables(codis_firewall_trusted=[OUTSIDE])


def backup_during_rebalance():
    """the timer saves the product during a rebalance"""
    # Slots arrive in large batches, so some are moved first, and the others slowly.
    admin("--slot-action --create-range --beg=400 --end=449 --gid=3 --wait")
    admin("--slot-action --interval=1000000")
    admin("--rebalance --confirm")
    wait_until("slots are being copied", lambda: admin("stats")["slot_action"].get("slots"))
    first = timer_backups()
    CLIENTS.saved = CLIENTS.writes()
    ssh("codis03", "systemctl start codis-backup")
    # The timer itself starts this one.
    ssh("codis03", """mkdir /run/systemd/system/codis-backup.timer.d && cd /run/systemd/system/codis-backup.timer.d
        printf '[Timer]\\nOnActiveSec=1\\n' >soon.conf
        systemctl daemon-reload && systemctl restart codis-backup.timer""")
    wait_until("the oldest backup is deleted", lambda: len(names := timer_backups()) == 2 and first[0] not in names)
    ssh("codis03", "rm -r /run/systemd/system/codis-backup.timer.d && systemctl daemon-reload")
    expect("slots that still move", True, product.slots_move())
    admin("--slot-action --interval=0")
    wait_until("the rebalance ends", lambda: not product.slots_move(), 300)
    return CLIENTS.check()


def kill_backup():
    """a killed backup leaves only the complete backups"""
    before = timer_backups()
    # The servers then wait before they send a snapshot.
    servers = [line["server"] for line in admin("--group-status") if line["group"] == 1]
    for server in servers:
        product.redis(server, "config set repl-diskless-sync-delay 30")
    ssh("codis03", "systemctl start --no-block codis-backup")
    wait_until("the backup has begun", lambda: timer_backups() != before)
    ssh("codis03", "systemctl kill --kill-who=main --signal=KILL codis-backup")
    wait_until("its files are gone", lambda: timer_backups() == before)
    for server in servers:
        product.redis(server, "config set repl-diskless-sync-delay 0")
    expect("backups", before, timer_backups())
    return CLIENTS.check()


def lose_host():
    """a host loses its power, and replace-host.yml sets up a machine with another address"""
    CLIENTS.check()
    old = ADDRESS["codis02"]
    power("off", "codis02")
    wait_until("the masters are replaced", lambda: not any(old in master for master in product.masters()))
    count = CLIENTS.load.count()
    wait_until("clients write", lambda: CLIENTS.load.count() > count + 100)
    CLIENTS.excused = len(CLIENTS.load.errors)
    subprocess.run([hosts.POWER, "new", "codis02", NEW_ADDRESS], check=True)
    ADDRESS["codis02"] = NEW_ADDRESS
    wait_until("the new machine boots", lambda: ssh("codis02", "true") == "")
    play("replace-host.yml", "-e", f"host=codis02 old_address={old}")
    expect("marks of the servers", [" "] * 6, [line["mark"] for line in admin("--group-status")])
    sentinels = admin("stats")["sentinels"]["model"]["servers"]
    expect("sentinels", sorted(f"{ADDRESS[host]}:26379" for host in HOSTS), sorted(sentinels))
    return f"{CLIENTS.excused} errors while the host failed, {CLIENTS.check()}"


def alert():
    """Prometheus notices that there is no backup"""
    wait_until("the age is scraped", lambda: prometheus("query", query="codis_backup_last_timestamp_seconds > 0")["result"])
    expect("the alert", False, backup_alert())
    ssh("codis03", f"cd '{TIMER_FOLDER}' && mkdir away && mv 2* away")
    wait_until("the alert is pending", backup_alert)
    ssh("codis03", f"cd '{TIMER_FOLDER}' && mv away/* . && rmdir away")


def remove_group():
    """remove-group.yml removes the third group"""
    play("remove-group.yml", "-e", "group=3")
    set_variables(codis_groups=GROUPS)
    owners = [slot["group_id"] for slot in admin("stats")["slots"]]
    expect("slots by group", [512, 512], [owners.count(1), owners.count(2)])
    expect("groups", [1, 2], [group["id"] for group in admin("--list-group")])
    for host in HOSTS[:2]:
        left = "ls -d /etc/codis/server/6381.conf /var/lib/codis/server-6381; ss -ltnH sport = 6381"
        expect("remains of the servers", "", ssh(host, left, check=False))
    return CLIENTS.check()


def read_back():
    """each acknowledged write is there"""
    return CLIENTS.stop()


def restore():
    """restore.yml puts the timer's backup of three groups into two empty ones"""
    for master in product.masters():
        product.redis(master, "flushall")
    CLIENTS.start()
    play("restore.yml", "-e", "what=data backup_host=codis03")
    CLIENTS.stop()
    client = Connection(PROXIES[0])
    expect("saved keys", True, len(CLIENTS.saved) > 0)
    expect("missing keys", [], [key for key, value in CLIENTS.saved if client.call("GET", key) != value][:5])
    return f"all {len(CLIENTS.saved)} keys from before the backup"


def again():
    """site.yml again changes only the firewall, which closes the ports of the removed group"""
    changed = {task for tasks in play("site.yml").values() for task in tasks}
    expect("changes", {"firewall : Write the rules", "firewall : Load the rules"}, changed)


def turn_off():
    """site.yml removes the firewall and the timer, and keeps the backups"""
    before = timer_backups()
    set_variables(codis_firewall=False, codis_backup_schedule="")
    play("site.yml")
    expect("a port of another service", True, is_open("codis01", 8011))
    expect("units", "", ssh("codis03", "ls /etc/systemd/system | grep -e codis-backup -e codis-firewall", check=False))
    expect("backups", before, timer_backups())


STEPS = [
    bare, install, start_clients, upgrade, rotate, protect, firewall, backup_during_rebalance, kill_backup,
    lose_host, alert, remove_group, read_back, restore, no_secrets, again, turn_off,
]

if __name__ == "__main__":
    product.set_environment()
    hosts.run([globals()[name] for name in sys.argv[1:]] or STEPS)
