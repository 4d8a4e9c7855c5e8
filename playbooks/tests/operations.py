#!/usr/bin/env python3
"""What operators do besides the story of lifecycle.py, and what the plays refuse.

`playbooks/test` starts it. Arguments name the steps to run.
"""

import base64
import contextlib
import json
import os
import shutil
import subprocess
import sys
import time
import zlib
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import hosts
import product
from hosts import ADDRESS, Failed, expect, power, ssh, wait_until
from load import Connection, Load
from product import (
    BACKUPS,
    PROXIES,
    admin,
    expect_clean,
    no_secrets,
    password,
    play,
    processes,
    refused,
    set_variables,
)

KEYS = 3000


def install():
    """site.yml with host names, variables of the inventory, and no apt lists"""
    members = {
        "servers": (1, 2), "sentinels": (1, 2, 3), "coordinators": (3,),
        "proxies": (1, 3), "dashboards": (3, 1), "web": (3,), "monitoring": (),
    }
    product.prepare(
        members,
        codis_groups={1: ["codis01:6379", "codis02:6380"], 2: ["codis02:6379", "codis01:6380"]},
        codis_server_settings={"lazyfree-lazy-eviction": True, "appendonly": True, "save": ""},
    )
    product.use_packages("1.0")
    play("site.yml")
    expect("the product", "own", admin("model")["product_name"])
    ssh("codis01", "dpkg --status logrotate")


def refuse_passwords():
    """changes of passwords that clients would notice are refused before any change"""
    before = processes()
    refused("codis_allow_outage", "site.yml", "-e", "codis_session_auth=other")
    refused("codis_allow_outage", "site.yml", "-e", "codis_product_auth=")
    refused("--limit must not", "site.yml", "-e", "codis_admin_auth=other", "--limit", "codis01")
    refused("site.yml first", "upgrade.yml", "-e", "codis_product_auth=other")
    expect("processes and settings", before, processes())


def refuse_arguments():
    """wrong arguments and variables are refused before any change"""
    before = processes()
    refused("no host in the group", "verify.yml", "--inventory", "localhost,")
    refused("codis_backup_schedule must", "site.yml", "-e", "codis_backup_schedule=sometimes")
    refused("must be lists", "site.yml", "-e", '{"codis_firewall": true, "codis_firewall_trusted": ["a; flush ruleset"]}')
    refused("no such group", "remove-group.yml", "-e", "group=7")
    refused("no other host", "replace-host.yml", "-e", f"host=codis02 old_address={ADDRESS['codis01']}")
    refused("`fault` must", "drill.yml", "-e", "group=7")
    expect("processes and settings", before, processes())


def rotate_admin():
    """site.yml rotates only the password of the HTTP ports under load"""
    set_variables(codis_admin_auth=password(f"admin-{time.time()}"))
    with Load(PROXIES) as load:
        play("site.yml")
    return expect_clean(load)


def change_session():
    """site.yml changes the password of clients when an outage is allowed"""
    set_variables(codis_session_auth=password("clients"))
    play("site.yml", "-e", "codis_allow_outage=true")
    os.environ["CODIS_SESSION_AUTH"] = password("clients")
    for proxy in PROXIES:
        Connection(proxy).call("PING")


def backup_during_moves():
    """backup.yml while slots move; restore.yml brings back each key and no leftover"""
    client = Connection(PROXIES[0])
    for number in range(KEYS):
        client.call("SET", f"key:{number}", number)
    # The same key in both groups, as an unfinished migration leaves it.
    client.call("SET", "{leftover}", "current")
    for master in product.masters():
        product.redis(master, "setnx '{leftover}' stale")
    admin("--slot-action --interval=1000000")
    admin("--slot-action --create-range --beg=512 --end=1023 --gid=1")
    play("backup.yml")
    stats = admin("stats")
    expect("suspended migrations", False, stats["slot_action"]["disabled"])
    expect("slots that still move", True, any(slot["action"].get("state") for slot in stats["slots"]))
    admin("--slot-action --cancel-range --beg=0 --end=1023")
    admin("--slot-action --interval=0")
    wait_until("the moves end", lambda: not product.slots_move())
    for key in ("{leftover}", *(f"key:{number}" for number in range(KEYS))):
        client.call("DEL", key)
    play("restore.yml", "-e", "what=data")
    expect("missing keys", [], [n for n in range(KEYS) if client.call("GET", f"key:{n}") != str(n)][:5])
    expect("the key with a leftover", "current", client.call("GET", "{leftover}"))


def refuse_restores():
    """restore.yml refuses a missing backup, a damaged one, and records of a live product"""
    before = processes()
    refused("no usable backup", "restore.yml", "-e", "what=data backup_folder=none")
    damaged = shutil.copytree(max(BACKUPS.iterdir()), BACKUPS.parent / "damaged", dirs_exist_ok=True)
    (damaged / "group-2.rdb").write_bytes(b"REDIS")
    refused("wrong checksum", "restore.yml", "-e", f"what=data backup_folder={damaged}")
    refused("only after the records are lost", "restore.yml", "-e", "what=records")
    expect("processes and settings", before, processes())


def restore_records():
    """restore.yml writes the records after etcd has lost them"""
    play("backup.yml")
    ssh("codis03", "systemctl stop etcd && rm -r /var/lib/etcd/own && systemctl start etcd")
    refused("what=records", "site.yml")
    play("restore.yml", "-e", "what=records")
    expect("servers", 4, len(admin("--group-status")))


def drill():
    """drill.yml: the sentinels replace a killed master"""
    play("drill.yml", "-e", "fault=kill drill_seconds=12")


def coordinator_login():
    """with codis_coordinator_auth, the plays and all programs work on an etcd that requires a login"""

    def etcd(path, **body):
        return urlopen(f"http://{ADDRESS['codis03']}:2379/v3/{path}", json.dumps(body).encode()).read()

    etcd("auth/user/add", name="root", password=password("etcd"))
    etcd("auth/user/grant", user="root", role="root")
    set_variables(codis_coordinator_auth=f"root:{password('etcd')}")
    with Load(PROXIES) as load:
        play("site.yml")
        etcd("auth/enable")
        with contextlib.suppress(HTTPError):
            etcd("kv/range", key="Lw==")
            raise Failed("etcd answers without a login")
        play("restart.yml")
        play("backup.yml")
    ssh("codis03", "systemctl restart codis-fe")
    login = base64.b64encode(f"any:{product.variables()['codis_admin_auth']}".encode()).decode()
    page = Request(f"http://{ADDRESS['codis03']}:18090/list", headers={"Authorization": f"Basic {login}"})
    wait_until("the page lists the product", lambda: b"own" in urlopen(page).read())
    return expect_clean(load)


def notice_stopped():
    """a play fails if a proxy is stopped"""
    ssh("codis01", "systemctl stop codis-proxy.socket codis-proxy")
    refused("codis-proxy.service is inactive", "restart.yml", "-e", "verify_seconds=1")
    ssh("codis01", "systemctl start codis-proxy.socket codis-proxy")


def remove_group():
    """remove-group.yml stops at stray keys in either group, continues later, and refuses the last group"""
    master = product.masters()[1]
    # No slot of this key is in group 2, so no migration takes it along.
    owners = {slot["id"]: slot["group_id"] for slot in admin("stats")["slots"]}
    key = next(key for key in map(str, range(1000)) if owners[zlib.crc32(key.encode()) % 1024] == 1)
    product.redis(master, f"set {key} stray")
    # The leftover of an earlier step blocks the move of its slot to group 1.
    refused("no client can reach", "remove-group.yml", "-e", "group=2")
    product.redis(product.masters()[0], "del '{leftover}'")
    refused("still has", "remove-group.yml", "-e", "group=2")
    product.redis(master, "flushall")
    play("remove-group.yml", "-e", "group=2")
    refused("last group", "remove-group.yml", "-e", "group=1")
    client = Connection(PROXIES[0])
    expect("missing keys", [], [n for n in range(KEYS) if client.call("GET", f"key:{n}") != str(n)][:5])


def add_group():
    """add-group.yml sets up the removed group again, and balances the slots"""
    play("add-group.yml")
    expect("slots of group 1", 512, sum(slot["group_id"] == 1 for slot in admin("stats")["slots"]))


def replace_replica():
    """a spare replaces a replica; site.yml then changes nothing, before and after that server returns"""
    master, lost, spare = f"{ADDRESS['codis01']}:6379", f"{ADDRESS['codis02']}:6380", f"{ADDRESS['codis02']}:6381"

    def state():
        return {it["addr"]: it["state"] for it in admin("spare list")}.get(lost)

    def expect_replaced():
        expect("group 1", [master, spare], [line["server"] for line in admin("--group-status") if line["group"] == 1])
        expect("the key at both servers", ["kept\n"] * 2, [product.redis(it, "get replaced") for it in (spare, lost)])

    def expect_no_change():
        before = processes()
        expect("changes", {}, {host: tasks for host, tasks in play("site.yml").items() if tasks})
        expect("processes and settings", before, processes())

    (product.INVENTORY / "host_vars").mkdir()
    for host in product.HOSTS:
        (product.INVENTORY / f"host_vars/{host}.yml").write_text(f"codis_zone: rack.{host}\n")
    set_variables(codis_spares=["codis02:6381"], codis_dashboard_settings={"ha_replace_after": "10s"})
    play("site.yml")
    expect("zones", {ADDRESS[it]: f"rack.{it}" for it in product.HOSTS}, admin("stats")["placement"]["zones"])
    if product.masters()[0] != master:
        admin(f"--promote-server --gid=1 --addr={master}")
    product.redis(master, "set replaced kept")
    wait_until("the replica has the key", lambda: product.redis(lost, "get replaced") == "kept\n")
    ssh("codis02", "systemctl stop codis-server@6380")
    wait_until("the replica is replaced", lambda: state() == "replaced")
    expect_no_change()

    ssh("codis02", "systemctl start codis-server@6380")
    wait_until("it has returned", lambda: state() == "returned")
    expect_no_change()
    expect_replaced()

    ssh("codis02", "touch /etc/codis/server/638[01].conf")
    expect("restarts", 2, play("restart.yml")["codis02"].count("restart : Restart it"))
    expect_replaced()
    product.redis(master, "del replaced")


def backup_without_host():
    """backup.yml works while a data host is off, and leaves nothing if a group is lost"""
    before = set(BACKUPS.iterdir())
    power("off", "codis02")

    def masters_answer():
        lines = admin("--group-status")
        return all(line["mark"] == " " and ADDRESS["codis01"] in line["server"] for line in lines if not line["index"])

    wait_until("the masters are replaced", masters_answer)
    play("backup.yml")
    after = set(BACKUPS.iterdir())
    expect("new backups", 1, len(after - before))
    for folder in after:
        subprocess.run(["sha256sum", "--check", "--quiet", "SHA256SUMS"], cwd=folder, check=True)
    ssh("codis01", "systemctl stop codis-server@6380")
    refused("group 2: no server sends a snapshot", "backup.yml")
    expect("backups", after, set(BACKUPS.iterdir()))
    expect("suspended migrations", False, admin("stats")["slot_action"]["disabled"])


STEPS = [
    install, refuse_passwords, refuse_arguments, rotate_admin, change_session, drill, backup_during_moves,
    refuse_restores, remove_group, add_group, restore_records, coordinator_login, notice_stopped, replace_replica,
    no_secrets, backup_without_host,
]

if __name__ == "__main__":
    product.set_environment()
    hosts.run([globals()[name] for name in sys.argv[1:]] or STEPS)
