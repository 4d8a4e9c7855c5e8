#!/usr/bin/env python3
"""from-codis.yml on hosts as operators of Codis 3.2 have them, under writes, and back.

  HOSTS='codis01 codis02 codis04 codis05 codis06' scripts/hosts playbooks/tests/from_codis.py

Records, settings files, options, folders and units have the forms of Codis 3.2. The servers are stock
Redis, and the sentinels stock too. The other programs of Codis 3.2 are not available here: those of
this project stand in for them, under the old names and paths.
"""

import io
import json
import os
import subprocess
import tarfile
from pathlib import Path

import hosts
from hosts import ADDRESS, PACKAGES, SSH, Failed, playbook, ssh, wait_until
from load import Connection, Load, Refused
from zookeeper import ZooKeeper

FIXTURES = Path(__file__).parent / "codis-3.2"
BIN, CONFIG = "usr/local/codis/bin", "usr/local/codis/config"
UNITS = "etc/systemd/system"
STORE = f"{ADDRESS['codis01']}:2181"
PROXIES = [f"{ADDRESS[host]}:19000" for host in ("codis04", "codis05")]
SENTINELS = [ADDRESS[host] for host in ("codis04", "codis05", "codis06")]
GROUPS = {
    1: [f"{ADDRESS['codis01']}:6379", f"{ADDRESS['codis02']}:6380"],
    2: [f"{ADDRESS['codis02']}:6379", f"{ADDRESS['codis01']}:6380"],
}
VARIABLES = {
    "codis_product": "demo",
    "codis_product_auth": "secret",
    "codis_coordinator": "zookeeper",
    "backup_folder": f"{os.environ['HOSTS_DIR']}/backup",
}
# Services with a program of this project after the play.
MOVED = {
    "codis04": ["codis-proxy", "redis-sentinel"],
    "codis05": ["codis-proxy", "redis-sentinel"],
    "codis06": ["codis-dashboard", "codis-fe", "codis-ha", "codis-sentinel"],
}
ADMIN = "codis-admin --dashboard=127.0.0.1:18080"
KEYS = 2000
# Two proxies are replaced, one after the other, with four clients.
ERRORS_MAX = 8
PAUSE_MAX_SECONDS = 1.0


def move(*arguments):
    return playbook(
        "from-codis.yml", "--inventory", FIXTURES / "inventory.yml",
        "--extra-vars", json.dumps(VARIABLES), *arguments,
    )


def program(name):
    """A program from the packages, to stand in for that of Codis 3.2."""
    package = next((PACKAGES / "1.0").glob(f"{name}_*.deb"))
    files = subprocess.run(["dpkg-deb", "--fsys-tarfile", package], capture_output=True, check=True)
    with tarfile.open(fileobj=io.BytesIO(files.stdout)) as archive:
        return archive.extractfile(f"./usr/bin/{name}").read()


def put(host, files):
    """Writes files on a host: path, content and mode."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for path, content in files.items():
            data = content if isinstance(content, bytes) else content.encode()
            entry = tarfile.TarInfo(path)
            entry.size, entry.mode = len(data), 0o755 if path.startswith(BIN) else 0o644
            archive.addfile(entry, io.BytesIO(data))
    unpack = ["ssh", "-F", SSH, host, "tar --extract --no-same-owner --directory=/"]
    subprocess.run(unpack, input=buffer.getvalue(), check=True)


def fixture(name, host="codis01"):
    return (FIXTURES / name).read_text().replace("ADDRESS", ADDRESS[host])


def records():
    """What the dashboard of Codis 3.2 has in its coordinator."""
    yield "sentinel", {"servers": [f"{address}:26379" for address in SENTINELS], "out_of_sync": False}
    for gid, addresses in GROUPS.items():
        servers = [
            {"server": address, "datacenter": "", "action": {}, "replica_group": False}
            for address in addresses
        ]
        record = {"id": gid, "servers": servers, "promoting": {}, "out_of_sync": False}
        yield f"group/group-{gid:04}", record
    for slot in range(1024):
        record = {"id": slot, "group_id": 1 if slot < 512 else 2, "action": {}}
        yield f"slots/slot-{slot:04}", record


def build_servers():
    """ZooKeeper with the records, and stock Redis servers"""
    hosts.install_debian({
        "codis01": "zookeeperd redis-server", "codis02": "redis-server",
        "codis04": "redis-sentinel", "codis05": "redis-sentinel", "codis06": "redis-tools",
    })
    for host in ("codis01", "codis02"):
        put(host, {
            f"etc/redis/redis-{port}.conf": fixture("server.conf").replace("PORT", str(port))
            for port in (6379, 6380)
        })
        ssh(host, "chown redis:redis /etc/redis/*.conf; systemctl start redis-server@6379 redis-server@6380")
    for master, replica in GROUPS.values():
        host, port = replica.split(":")
        ssh("codis01", f"redis-cli -h {host} -p {port} -a secret replicaof {master.replace(':', ' ')}")
        ssh("codis01", f"redis-cli -h {host} -p {port} -a secret config rewrite")
    ssh("codis01", "systemctl start zookeeper")
    wait_until("ZooKeeper answers", lambda: ZooKeeper(STORE).names("/"))
    with ZooKeeper(STORE) as store:
        for path, record in records():
            store.create(f"/codis3/demo/{path}", json.dumps(record, indent=4))


def build_programs():
    """dashboard, page, proxies and sentinels under the names and paths of Codis 3.2"""
    for host in ("codis04", "codis05"):
        put(host, {
            "etc/redis/sentinel.conf": fixture("sentinel.conf"),
            f"{BIN}/codis-proxy": program("codis-proxy"),
            f"{CONFIG}/proxy.toml": fixture("proxy.toml"),
            f"{UNITS}/codis-proxy.service": fixture("codis-proxy.service", host),
        })
        ssh(host, "chown redis:redis /etc/redis/*.conf; systemctl start redis-sentinel")
    names = ("codis-dashboard", "codis-fe", "codis-ha")
    put("codis06", {
        f"{BIN}/codis-server": Path("/usr/bin/redis-server").read_bytes(),
        f"{CONFIG}/sentinel.conf": fixture("sentinel.conf"),
        f"{CONFIG}/dashboard.toml": fixture("dashboard.toml"),
        **{f"{BIN}/{name}": program(name) for name in names},
        **{f"{UNITS}/{name}.service": fixture(f"{name}.service") for name in (*names, "codis-sentinel")},
    })
    ssh("codis06", "systemctl daemon-reload; systemctl start codis-sentinel codis-dashboard codis-fe codis-ha")
    for host in ("codis04", "codis05"):
        ssh(host, "systemctl daemon-reload; systemctl start codis-proxy")
    wait_until("the proxies serve clients", lambda: all(map(serves, PROXIES)))
    wait_until("the sentinels agree", lambda: all(
        "OK" in sentinel(address, "ckquorum", f"demo-{gid}") for address in SENTINELS for gid in GROUPS
    ))


def serves(address):
    """Whether a proxy carries out requests."""
    try:
        Connection(address).call("GET", "x")
    except Refused:
        return False
    return True


def sentinel(address, *words):
    return ssh("codis06", f"redis-cli -h {address} -p 26379 sentinel {' '.join(words)}")


def fill():
    """keys of several kinds, some with an end"""
    client = Connection(PROXIES[0])
    for number in range(KEYS):
        client.call("SET", f"text:{number}", f"value {number}")
        client.call("HSET", f"hash:{number}", "field", number)
    client.call("EXPIRE", "text:1", "100000")


def state():
    """Slots, groups, masters, epochs and keys of the product."""
    with ZooKeeper(STORE) as store:
        slots = [json.loads(store.read(f"/codis3/demo/slots/{name}"))
                 for name in store.names("/codis3/demo/slots")]
        groups = [json.loads(store.read(f"/codis3/demo/group/{name}"))
                  for name in store.names("/codis3/demo/group")]
        proxies = [json.loads(store.read(f"/codis3/demo/proxy/{name}"))
                   for name in store.names("/codis3/demo/proxy")]
    found = {
        "slots": [(slot["id"], slot["group_id"], slot["action"]) for slot in slots],
        "groups": {group["id"]: [server["server"] for server in group["servers"]] for group in groups},
        "proxies": sorted((proxy["id"], proxy["token"], proxy["proxy_addr"]) for proxy in proxies),
    }
    for address in SENTINELS:
        for gid in GROUPS:
            lines = sentinel(address, "master", f"demo-{gid}").splitlines()
            fields = dict(zip(lines[::2], lines[1::2]))
            names = ("ip", "port", "config-epoch", "num-slaves", "num-other-sentinels", "quorum")
            found[address, gid] = [fields[name] for name in names]
    client = Connection(PROXIES[1])
    found["keys"] = [
        (client.call("GET", f"text:{number}"), client.call("HGET", f"hash:{number}", "field"))
        for number in range(KEYS)
    ]
    if found["keys"] != [(f"value {number}", str(number)) for number in range(KEYS)]:
        raise Failed("not all keys have their values")
    if not 0 < int(client.call("TTL", "text:1")) <= 100000:
        raise Failed("a key has lost its end")
    return found


def expect_programs(is_new):
    """Every service runs the program that it should."""
    for host, services in MOVED.items():
        for service in services:
            pid = ssh(host, f"systemctl show --value --property=MainPID {service}").strip()
            path = ssh(host, f"readlink /proc/{pid}/exe").strip()
            if path.startswith("/usr/bin/codis-") != is_new:
                raise Failed(f"{host}: {service} runs {path}")


def move_under_writes(*arguments):
    """Runs the play while clients write; gives what they noticed."""
    before = state()
    with Load(PROXIES) as load:
        move(*arguments)
    after = state()
    for name, value in before.items():
        if after[name] != value:
            raise Failed(f"{name} was {str(value)[:600]}\nand is {str(after[name])[:600]}")
    pause, lost = load.longest_pause(), load.lost()
    if lost or pause > PAUSE_MAX_SECONDS or len(load.errors) > ERRORS_MAX:
        raise Failed(f"{len(lost)} writes lost, none for {pause:.2f} s, {load.errors[:20]}")
    return f"none of {load.count()} writes lost, longest pause {pause:.2f} s, {len(load.errors)} reconnections"


def is_synchronous():
    """Whether each group has a replica in its in-sync set."""
    return ssh("codis06", f"{ADMIN} --group-status", check=False).count("[in sync]") == len(GROUPS)


def check_first():
    """from-codis.yml --check changes nothing"""
    changed = move("--check")
    if not all(changed[host] for host in MOVED):
        raise Failed(f"it names no change on some hosts: {changed}")
    expect_programs(is_new=False)
    if ssh("codis06", "ls /usr/bin/codis-admin", check=False):
        raise Failed("the check installed programs")


def bad_start():
    """a new program that does not start, and bad settings: the play stops, the old programs run"""
    ssh("codis06", "chmod -x /usr/bin/codis-fe")
    ssh("codis04", f"cp /{CONFIG}/proxy.toml /tmp; sed -i 's/= 10000/= -1/' /{CONFIG}/proxy.toml")
    for part, reason in (("fe", "does not start"), ("proxies", "session_max_pipeline")):
        try:
            move("--tags", part)
        except Failed as error:
            if reason not in str(error):
                raise
        else:
            raise Failed(f"{part}: the play did not fail")
    ssh("codis06", "chmod +x /usr/bin/codis-fe")
    ssh("codis04", f"mv /tmp/proxy.toml /{CONFIG}")
    pid = ssh("codis06", "systemctl show --value --property=MainPID codis-fe").strip()
    if "/usr/local/codis" not in ssh("codis06", f"readlink /proc/{pid}/exe"):
        raise Failed("the old program does not run")


def one_part():
    """from-codis.yml --tags sentinels replaces the sentinels only"""
    result = move_under_writes("--tags", "sentinels")
    if "codis-sentinel" not in ssh("codis04", "systemctl show --property=ExecStart redis-sentinel"):
        raise Failed("the sentinel was not replaced")
    if "/usr/local/codis" not in ssh("codis04", "systemctl show --property=ExecStart codis-proxy"):
        raise Failed("the proxy was replaced too")
    return result


def all_parts():
    """from-codis.yml replaces the others"""
    result = move_under_writes()
    expect_programs(is_new=True)
    if is_synchronous():
        raise Failed('"sync" has started beside servers of Codis 3.2')
    return result


def again():
    """from-codis.yml again: nothing changes"""
    changed = move()
    if any(changed.values()):
        raise Failed(f"it changed {changed}")


def back():
    """from-codis.yml -e direction=back runs the old programs again"""
    result = move_under_writes("--extra-vars", "direction=back")
    expect_programs(is_new=False)
    return result


def last_program():
    """the cluster gains "sync" with its last new program, and then goes back only after it has left that mode"""
    move()
    for port in (6380, 6379):
        for host in ("codis01", "codis02"):
            ssh(host, f"sed -i /SLOTSINFO/d /etc/redis/redis-{port}.conf; systemctl restart redis-server@{port}")
    wait_until('"sync" is in force', is_synchronous)
    try:
        move("--extra-vars", "direction=back")
    except Failed as error:
        if "write-ack 0" not in str(error):
            raise
    else:
        raise Failed("the play did not fail")
    expect_programs(is_new=True)
    ssh("codis06", f"{ADMIN} write-ack 0")
    move("--extra-vars", "direction=back")
    expect_programs(is_new=False)


if __name__ == "__main__":
    hosts.run([build_servers, build_programs, fill, check_first, one_part, bad_start, all_parts, again, back, last_program])
