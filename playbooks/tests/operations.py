#!/usr/bin/env python3
"""A product as operators run it: their own inventory, host names, sudo and awkward passwords.

`playbooks/test` starts it. Arguments name the steps to run.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
import time

import hosts
from hosts import ADDRESS, Failed, playbook, power, ssh, wait_until
from load import Connection, Load

HOSTS = ("codis01", "codis02", "codis03")
PROXIES = [f"{ADDRESS[host]}:19000" for host in ("codis01", "codis03")]
INVENTORY = hosts.POWER.parent / "inventory"
VARIABLES = INVENTORY / "group_vars/all.yml"
BACKUPS = hosts.POWER.parent / "backups"
KEYS = 3000
# Each password has it, so that one search finds them in any quoting.
SECRET = "s3cr3t"


def password(name):
    return f'{name} "{SECRET}\\n #$HOME %s é'


def variables():
    return json.loads(VARIABLES.read_text())


def set_variables(**values):
    VARIABLES.write_text(json.dumps(variables() | values))


def play(name, *arguments, **options):
    output = []
    options.setdefault("version", variables()["test_version"])
    changed = playbook(
        name, "--inventory", INVENTORY, "--diff", "-e", f"backup_folder={BACKUPS}", *arguments,
        output=output, **options,
    )
    expect("a password in the output", False, SECRET in output[0])
    return changed


def expect(what, wanted, found):
    if wanted != found:
        raise Failed(f"{what}: expected {wanted!r}, found {found!r}")


def refused(reason, name, *arguments):
    try:
        play(name, *arguments)
    except Failed as error:
        if reason not in " ".join(str(error).split()):
            raise
    else:
        raise Failed(f"{name} succeeded, instead of: {reason}")


def admin(arguments):
    return json.loads(ssh("codis03", f"codis-admin --output=json {arguments}"))


def processes():
    return [ssh(host, "systemctl show -p MainPID 'codis-*' | sort; md5sum /etc/codis/*.*") for host in HOSTS]


def expect_clean(load):
    expect("errors of clients", [], load.errors[:5])
    expect("lost writes", [], load.lost()[:5])
    return f"{load.count()} writes without an error, paused for {load.longest_pause() * 1000:.0f} ms at most"


def install():
    """site.yml with host names, variables of the inventory, and no apt lists"""
    members = {
        "servers": (1, 2), "sentinels": (1, 2, 3), "coordinators": (3,),
        "proxies": (1, 3), "dashboards": (3, 1), "web": (3,),
    }
    VARIABLES.parent.mkdir(parents=True, exist_ok=True)
    (INVENTORY / "hosts").write_text("".join(
        f"[{group}]\n" + "".join(f"codis0{n} ansible_host=codis0{n}\n" for n in numbers)
        for group, numbers in members.items()
    ) + "[monitoring]\n")
    VARIABLES.write_text(json.dumps({
        "test_version": "1.0",
        "codis_product": "own",
        "codis_groups": {1: ["codis01:6379", "codis02:6380"], 2: ["codis02:6379", "codis01:6380"]},
        "codis_server_settings": {"lazyfree-lazy-eviction": True, "appendonly": True, "save": ""},
        **{f"codis_{name}_auth": password(name) for name in ("product", "session", "admin", "sentinel")},
    }))
    play("site.yml")
    expect("the product", "own", admin("model")["product_name"])
    ssh("codis01", "dpkg --status logrotate")


def upgrade():
    """upgrade.yml under load"""
    set_variables(test_version="1.1")
    with Load(PROXIES) as load:
        play("upgrade.yml")
    expect("the version", "1.1", ssh("codis01", "dpkg-query -W -f '${Version}' codis-proxy"))
    return expect_clean(load)


def refuse_passwords():
    """changes of passwords that clients would notice are refused before any change"""
    before = processes()
    refused("codis_allow_outage", "site.yml", "-e", "codis_session_auth=other")
    refused("codis_allow_outage", "site.yml", "-e", "codis_product_auth=")
    refused("--limit must not", "site.yml", "-e", "codis_admin_auth=other", "--limit", "codis01")
    refused("site.yml first", "upgrade.yml", "-e", "codis_product_auth=other")
    expect("processes and settings", before, processes())


def rotate(*names):
    old = variables()
    set_variables(**{f"codis_{name}_auth": password(f"{name}-{time.time()}") for name in names})
    with Load(PROXIES) as load:
        play("site.yml")
    for name, port in (("product", 6379), ("product", 6380), ("sentinel", 26379)):
        if name in names:
            login = shlex.quote(old[f"codis_{name}_auth"])
            for host in HOSTS[:2]:
                answer = ssh(host, f"redis-cli -p {port} auth {login}", check=False)
                expect(f"the old password at {host}:{port}", "WRONGPASS", answer[:9])
    return expect_clean(load)


def rotate_three():
    """site.yml rotates the passwords of servers, sentinels and HTTP ports under load"""
    return rotate("product", "sentinel", "admin")


def rotate_admin():
    """site.yml rotates only the password of the HTTP ports under load"""
    return rotate("admin")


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
    # The same key in both groups, as a suspended migration leaves it..
    client.call("SET", "{leftover}", "current")
    for line in admin("--group-status"):
        if line["index"] == 0:
            host, port = line["server"].split(":")
            login = shlex.quote(variables()["codis_product_auth"])
            ssh("codis01", f"REDISCLI_AUTH={login} redis-cli -h {host} -p {port} setnx '{{leftover}}' stale")
    admin("--slot-action --interval=300000")
    admin("--slot-action --create-range --beg=512 --end=1023 --gid=1")
    play("backup.yml")
    stats = admin("stats")
    expect("suspended migrations", False, stats["slot_action"]["disabled"])
    expect("slots that still move", True, any(slot["action"].get("state") for slot in stats["slots"]))
    admin("--slot-action --cancel-range --beg=0 --end=1023")
    admin("--slot-action --interval=0")
    wait_until("the moves end", lambda: not any(slot["action"].get("state") for slot in admin("stats")["slots"]))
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
    play("restore.yml", "-e", "what=records")
    expect("servers", 4, len(admin("--group-status")))


def add_group():
    """add-group.yml balances the slots"""
    admin("--slot-action --create-range --beg=1016 --end=1023 --gid=1 --wait")
    play("add-group.yml")
    expect("slots of group 1", 512, sum(slot["group_id"] == 1 for slot in admin("stats")["slots"]))


def drill():
    """drill.yml: the sentinels replace a killed master with the new passwords"""
    play("drill.yml", "-e", "fault=kill drill_seconds=12")


def notice_stopped():
    """a play fails if a proxy is stopped"""
    ssh("codis01", "systemctl stop codis-proxy.socket codis-proxy")
    refused("codis-proxy.service is inactive", "restart.yml", "-e", "verify_seconds=1")
    ssh("codis01", "systemctl start codis-proxy.socket codis-proxy")


def no_secrets():
    """no password is in a journal, or in a file that all can read"""
    for host in HOSTS:
        expect("the journal", "", ssh(host, f"journalctl | grep {SECRET} | head -n 3"))
        readable = f"find /etc/codis /etc/default /etc/environment -type f -perm -o=r -exec grep -l {SECRET} {{}} +"
        expect("readable files", "", ssh(host, readable, check=False))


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
    refused("no server of group 2", "backup.yml")
    expect("backups", after, set(BACKUPS.iterdir()))
    expect("suspended migrations", False, admin("stats")["slot_action"]["disabled"])


STEPS = [
    install, upgrade, refuse_passwords, rotate_three, rotate_admin, change_session, drill, backup_during_moves,
    refuse_restores, add_group, restore_records, notice_stopped, no_secrets, backup_without_host,
]

if __name__ == "__main__":
    os.environ["CODIS_SESSION_AUTH"] = variables()["codis_session_auth"] if VARIABLES.exists() else password("session")
    os.environ |= {"ANSIBLE_BECOME": "true", "ANSIBLE_BECOME_ALLOW_SAME_USER": "true"}
    hosts.run([globals()[name] for name in sys.argv[1:]] or STEPS)
