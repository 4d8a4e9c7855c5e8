#!/usr/bin/env python3
"""The life of a product on six hosts, from bare systems to a replaced one.

`playbooks/test` starts it.
"""

import contextlib
import json
import re
import sys
import time

import hosts
from hosts import ADDRESS, Failed, playbook, power, ssh, wait_until

from load import Connection, Load

PROXIES = [f"{ADDRESS[host]}:19000" for host in ("codis04", "codis05")]
DOWN_AFTER_SECONDS = 5.0


def masters():
    """The master of each group, as the leading dashboard has it."""
    lines = ssh("codis06", "codis-admin --group-status 2>/dev/null").splitlines()
    return [line.split()[4] for line in lines if "[0]" in line]


def expect_nothing_changed(changed):
    wrong = {host: tasks for host, tasks in changed.items() if tasks}
    if wrong:
        raise Failed(f"a second run changed {wrong}")


def check_bare():
    """site.yml --check on bare systems names what it would install"""
    changed = playbook("site.yml", "--check")
    if not all(changed.values()):
        raise Failed(f"nothing to install on some hosts: {changed}")
    if ssh("codis01", "ls /usr/bin/codis-admin", check=False):
        raise Failed("the check installed programs")


def install():
    """site.yml on bare systems"""
    playbook("site.yml")
    # Without the variables of a login, as under sudo.
    ssh("codis01", "env --ignore-environment /usr/bin/codis-admin group list")


def again():
    """site.yml again: nothing changes"""
    expect_nothing_changed(playbook("site.yml"))


def refuse_joined():
    """site.yml refuses a host that has joined a cluster of init"""
    ssh("codis02", "touch /etc/codis/joined.json")
    printed = []
    with contextlib.suppress(Failed):
        playbook("site.yml", output=printed)
    ssh("codis02", "rm /etc/codis/joined.json")
    if "belongs to a cluster of" not in " ".join(printed[0].split()) or "PLAY [Programs]" in printed[0]:
        raise Failed(f"site.yml has not stopped:\n{printed[0]}")


def open_ports():
    """the ports without a password listen where docs/playbooks.md says"""
    found = set()
    for host, address in ADDRESS.items():
        for line in ssh(host, "ss --listening --tcp --numeric --no-header").splitlines():
            ip, port = line.split()[3].rsplit(":", 1)
            if ip != "127.0.0.1":
                found.add((port, "the host's address" if ip == address else "all addresses"))
    page = (hosts.PLAYBOOKS.parent / "docs/playbooks.md").read_text()
    rows = re.findall(r"(?m)^\| (?:etcd|Prometheus|Alertmanager|metrics of sentinels) ([\d, ]+) \| (.+?) \|", page)
    listed = {(port, where) for ports, where in rows for port in ports.split(", ")}
    hosts.expect("listed ports", 6, len(listed))
    hosts.expect("where they listen", listed, {it for it in found if it[0] in dict(listed)})


def write():
    """a key written through one proxy is read through the other"""
    Connection(PROXIES[0]).call("SET", "story", "kept")
    if Connection(PROXIES[1]).call("GET", "story") != "kept":
        raise Failed("the other proxy does not have the key")


def read_leases():
    """new proxies need a lease for reads; one gets an older file, which later runs must keep"""
    for host in ("codis04", "codis05"):
        ssh(host, "grep -x 'ha_read_lease = true' /etc/codis/proxy.toml")
    ssh("codis04", "sed -i /^ha_read_lease/d /etc/codis/proxy.toml && sync && systemctl restart codis-proxy")
    wait_until("the proxy is back", lambda: Connection(PROXIES[0]).call("GET", "story") == "kept")


def cut_power():
    """the power of a master, a sentinel and a proxy is cut at once"""
    before = masters()
    with Load(PROXIES) as load:
        time.sleep(1)
        power("off", "codis01", "codis04")
        time.sleep(DOWN_AFTER_SECONDS + 3)
    if before == masters():
        raise Failed("no master was replaced")
    pause, lost = load.longest_pause(), load.lost()
    if pause > DOWN_AFTER_SECONDS + 1 or lost:
        raise Failed(f"no write for {pause:.2f} s, {len(lost)} writes lost, errors: {load.errors[:5]}")
    return f"writes paused for {pause:.2f} s, {len(load.errors)} errors, none of {load.count()} writes lost"


def again_without_hosts():
    """site.yml while two hosts are dead: nothing changes on the others"""
    expect_nothing_changed(playbook("site.yml", unreachable=("codis01", "codis04")))


def restore_power():
    """the hosts return by themselves, the old master as a replica"""
    power("on", "codis01", "codis04")
    address = ADDRESS["codis01"]
    info = f"redis-cli -h {address} -p 6379 info replication"

    def follows():
        answer = ssh("codis01", info)
        if "role:master" in answer:
            raise SystemExit(f"FAIL  the old master opened as a master:\n{answer}")
        return "master_link_status:up" in answer

    wait_until("the old master follows the new one", follows)
    wait_until("all is well", lambda: "[0]" in ssh("codis06", "codis-admin --group-status"))
    wait_until("the proxy is back", lambda: Connection(PROXIES[0]).call("GET", "story") == "kept")


def upgrade():
    """upgrade.yml under load, to the next version"""
    with Load(PROXIES) as load:
        playbook("upgrade.yml", version="1.1")
    lost = load.lost()
    if load.errors or lost:
        raise Failed(f"{len(lost)} writes lost, {len(load.errors)} errors: {load.errors[:5]}")
    if "1.1" not in ssh("codis04", "dpkg-query -W codis-proxy"):
        raise Failed("codis-proxy was not upgraded")
    return f"{load.count()} writes without an error, paused for {load.longest_pause() * 1000:.0f} ms at most"


def drill():
    """drill.yml cuts the host of a master off the network"""
    playbook("drill.yml", "--extra-vars", "fault=network group=2", version="1.1")


def replace_host():
    """replace-host.yml puts a new machine in the place of a dead one"""
    power("off", "codis02")
    time.sleep(DOWN_AFTER_SECONDS + 2)
    power("new", "codis02")
    wait_until("the new machine boots", lambda: ssh("codis02", "true") == "")
    playbook("replace-host.yml", "--extra-vars", "host=codis02", version="1.1")
    clean = "codis-admin --group-status 2>&1"

    def is_clean():
        lines = ssh("codis06", clean).splitlines()
        return len(lines) == 6 and all(line.startswith("[ ]") for line in lines)

    wait_until("all groups are in step", is_clean)


def again_after_upgrade():
    """site.yml again: nothing changes"""
    expect_nothing_changed(playbook("site.yml", version="1.1"))


def save_and_restore():
    """backup.yml saves all keys, and restore.yml brings deleted ones back"""
    folder = hosts.POWER.parent / "backup"
    arguments = ["--extra-vars", f"backup_folder={folder} what=data"]
    playbook("backup.yml", *arguments, version="1.1")
    connection = Connection(PROXIES[0])
    connection.call("DEL", "story")
    playbook("restore.yml", *arguments, version="1.1")
    if connection.call("GET", "story") != "kept":
        raise Failed("the key is not there again")


def add_group():
    """add-group.yml brings a fourth group in, which gets its part of the slots under load"""
    groups = {
        1: ["codis01:6379", "codis02:6380"],
        2: ["codis02:6379", "codis03:6380"],
        3: ["codis03:6379", "codis01:6380"],
        4: ["codis01:6381", "codis02:6381"],
    }
    arguments = ["--extra-vars", json.dumps({"codis_groups": groups})]
    with Load(PROXIES) as load:
        playbook("add-group.yml", *arguments, version="1.1")
    lost = load.lost()
    if load.errors or lost:
        raise Failed(f"{len(lost)} writes lost, {len(load.errors)} errors: {load.errors[:5]}")
    owners = json.loads(ssh("codis06", "codis-admin --slots-status"))
    moved = sum(slot.get("backend_addr", "").endswith(":6381") for slot in owners)
    if moved != 256:
        raise Failed(f"the new group has {moved} slots")


def check_modes():
    """--check of the other plays changes nothing"""
    before = masters()
    for name, variables in [
        ("upgrade.yml", ""),
        ("backup.yml", f"backup_folder={hosts.POWER.parent}/none"),
        ("restore.yml", f"what=data backup_folder={hosts.POWER.parent}/backup"),
        ("replace-host.yml", "host=codis03"),
        ("drill.yml", "fault=kill"),
        ("drill.yml", "fault=switchover"),
    ]:
        playbook(name, "--check", "--extra-vars", variables or "x=y", version="1.0")
    if masters() != before:
        raise Failed("a check replaced a master")
    if "1.1" not in ssh("codis04", "dpkg-query -W codis-proxy"):
        raise Failed("a check installed a package")


SHORT = [install, refuse_joined, write, read_leases, cut_power, restore_power, again]
WHOLE = [
    check_bare, install, again, open_ports, write, read_leases, cut_power, again_without_hosts, restore_power,
    again, upgrade, drill, replace_host, again_after_upgrade, save_and_restore,
    check_modes, add_group,
]


if __name__ == "__main__":
    hosts.run(SHORT if sys.argv[1:] == ["--short"] else WHOLE)
