#!/usr/bin/env python3
"""A product on six hosts is converted to TLS under a checked load, operated, and converted back.

`playbooks/test` starts it. Arguments name the steps to run.
"""

import base64
import json
import os
import shutil
import signal
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

import hosts
from hosts import ADDRESS, Failed, expect, ssh, wait_until
from load import Connection, Load, Refused
from story import PROXIES, masters

TLS_PROXIES = [f"rediss://{address.replace(':19000', ':19443')}" for address in PROXIES]
HOME = hosts.POWER.parent
VARIABLES, AUTHORITY, CAPTURE = HOME / "variables.json", HOME / "authority", HOME / "capture"
PASSWORDS = {f"codis_{name}_auth": f"s3cr3t-{name}" for name in ("product", "session", "admin", "sentinel")}
VALUE = "confidential-value"
READABLE = {
    "key": "codis-drill:",
    "value": VALUE,
    "password of clients": PASSWORDS["codis_session_auth"],
    "password of servers": PASSWORDS["codis_product_auth"],
    "password of sentinels": PASSWORDS["codis_sentinel_auth"],
    "password of HTTP ports": base64.b64encode(f"codis:{PASSWORDS['codis_admin_auth']}".encode()).decode(),
    "record": "/codis3/",
    "HTTP": "HTTP/1.1",
    "PING": "PING\r\n",
}
FILES = "cat /etc/environment /etc/default/codis-* /etc/codis/*.* /etc/codis/server/*.conf | md5sum"
# Where the source of the import listens on codis01.
SOURCE_PORT = 7000


def set_variables(**values: Any) -> None:
    VARIABLES.write_text(json.dumps((json.loads(VARIABLES.read_text()) if VARIABLES.exists() else {}) | values))


def play(name: str, *arguments: str, **options: Any) -> set[str]:
    """Runs a playbook, and returns the tasks that changed something."""
    output: list[str] = []
    version = "1.1" if ssh("codis06", "dpkg-query -W codis-admin", check=False).split()[1:] == ["1.1"] else "1.0"
    changed = hosts.playbook(name, "--diff", f"-e@{VARIABLES}", *arguments, output=output, **{"version": version} | options)
    expect("secrets in the output", [], [it for it in ("s3cr3t", "PRIVATE KEY") if it in output[0]])
    return {task for tasks in changed.values() for task in tasks}


def refused(reason: str, **values: Any) -> None:
    before = snapshot(FILES)
    try:
        play("site.yml", "-e", json.dumps(values))
    except Failed as error:
        if reason not in " ".join(str(error).split()):
            raise
    else:
        raise Failed(f"site.yml succeeded, instead of: {reason}")
    expect("files", before, snapshot(FILES))


def snapshot(command: str) -> dict[str, str]:
    return {host: ssh(host, command) for host in ADDRESS}


def processes(units: str = "'codis-*.service' etcd") -> dict[str, str]:
    return snapshot(f"systemctl show -p MainPID {units} | sort")


def admin(arguments: str) -> Any:
    return json.loads(ssh("codis06", f"codis-admin --output=json {arguments}", seconds=600))


def call(proxy: str, *words: str) -> Any:
    with closing(Connection(proxy)) as connection:
        return connection.call(*words)


@contextmanager
def clients(proxies: list[str]) -> Iterator[Load]:
    """Fails if a client gets an error or loses a write."""
    with Load(proxies, clients=2, pause=0.1, key_seconds=24 * 3600) as load:
        yield load
        expect("clients that run", True, all(client.is_alive() for client in load.clients))
    expect("errors of clients", [], load.errors[:5])
    expect("lost writes", [], load.lost()[:5])


def summary(load: Load) -> str:
    return f"{load.count()} writes without an error, paused for {load.longest_pause() * 1000:.0f} ms at most"


@contextmanager
def capture(readable: list[str]) -> Iterator[None]:
    """Records all packets between the hosts but those of ssh, and compares what can be read in them."""
    command = ["tcpdump", "-i", "codis", "-Z", "root", "-B", "65536", "-w", str(CAPTURE), "not port 22"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            expect("tcpdump", "listening on codis", process.stderr.readline()[9:27])
            yield
        finally:
            process.send_signal(signal.SIGINT)
        expect("a complete capture", True, "\n0 packets dropped by kernel" in process.stderr.read())
    packets = CAPTURE.read_bytes()
    expect("packets of the product", True, len(packets) > 100_000)
    expect("readable", readable, [name for name, text in READABLE.items() if text.encode() in packets])


def wait_for_prometheus(scheme: str) -> None:
    script = "import urllib.request as r; print(r.urlopen('http://127.0.0.1:9090/api/v1/targets').read().decode())"

    def scrapes_all() -> bool:
        targets = json.loads(ssh("codis06", f'python3 -c "{script}"'))["data"]["activeTargets"]
        return [(it["scrapeUrl"].split(":")[0], it["health"]) for it in targets] == [(scheme, "up")] * 9

    wait_until(f"Prometheus scrapes all targets by {scheme}", scrapes_all, 120)


def install() -> None:
    """site.yml without TLS"""
    set_variables(
        **PASSWORDS, codis_tls_folder=str(AUTHORITY), backup_folder=str(HOME / "backup"), codis_backup_schedule="yearly",
        codis_firewall=True, codis_firewall_other_ports=[SOURCE_PORT],
    )
    play("site.yml")
    (HOME / "files.json").write_text(json.dumps(snapshot(FILES)))


def control() -> None:
    """a capture without TLS has keys, values, passwords and records"""
    with capture(list(READABLE)), clients(PROXIES):
        call(PROXIES[0], "SET", "kept", VALUE)
        ssh("codis06", "systemctl start codis-backup")
        ssh("codis04", "systemctl restart codis-sentinel")
        wait_for_prometheus("http")
        wait_until("Prometheus logs in", lambda: READABLE["password of HTTP ports"].encode() in CAPTURE.read_bytes())


def convert() -> str:
    """site.yml switches TLS on, although it is killed twice and a server restarts in between"""
    set_variables(codis_tls=True)
    with clients(PROXIES) as load:
        refused("Port 19000 of the proxies would be closed", codis_tls_only=True)
        play("site.yml", "--check")
        expect("a CA after a check", False, AUTHORITY.exists())
        hosts.interrupt_playbook("restart : Wait until it is ready", "site.yml", f"-e@{VARIABLES}")
        hosts.interrupt_playbook("Reconnect the replicas", "site.yml", f"-e@{VARIABLES}")
        replica = next(line["server"] for line in admin("--group-status") if line["index"])
        address, port = replica.split(":")
        ssh(address, f"systemctl restart codis-server@{port}")
        play("verify.yml")
        servers = processes("'codis-server@*'")
        play("site.yml")
        expect("the processes of the servers", servers, processes("'codis-server@*'"))
    return summary(load)


def again() -> None:
    """site.yml again: nothing changes"""
    expect("changes", set(), play("site.yml"))


def authority() -> None:
    """the key of the CA is on no host, and a lost or another CA is refused"""
    line = (AUTHORITY / "ca.key").read_text().splitlines()[2]
    expect("copies", {""}, set(snapshot(f"grep -rlF -- {line} /etc /root /tmp || true").values()))
    refused("Restore that folder", codis_tls_folder=str(HOME / "lost"))
    expect("a new CA", False, (HOME / "lost").exists())


def served_certificates() -> list[str]:
    ports = [("codis04", 19443), ("codis04", 11080)]
    return [ssl.get_server_certificate((ADDRESS[host], port)) for host, port in ports]


def renew() -> str:
    """site.yml renews the certificates, and restarts nothing"""
    before, old = processes(), served_certificates()
    with clients(TLS_PROXIES) as load:
        changed = play("site.yml", "-e", "codis_tls_renew_days=366 codis_tls_days=400")
        wait_until("the proxy has the new certificate", lambda: not set(old) & set(served_certificates()))
    expect("servers have reloaded", True, "tls : Load them into the running servers" in changed)
    expect("processes", before, processes())
    return summary(load)


def tls_only() -> str:
    """with the operator's certificates and users, site.yml closes the plaintext port"""
    shutil.copytree(AUTHORITY, HOME / "own", dirs_exist_ok=True)
    (HOME / "users.acl").write_text("user reader on >s3cr3t-reader ~kept +get\n")
    own = str(HOME / "own/hosts/{{ inventory_hostname }}.pem")
    set_variables(codis_tls_ca_file=str(HOME / "own/ca.pem"), codis_tls_cert_file=own, codis_tls_key_file=own)
    other = own.replace("{{ inventory_hostname }}", "codis01")
    refused("is not valid for 10.0.10.21", codis_tls_cert_file=other, codis_tls_key_file=other)
    set_variables(codis_tls_only=True, codis_proxy_acl_file=str(HOME / "users.acl"))
    with clients(TLS_PROXIES) as load:
        play("site.yml")
    with closing(Connection(TLS_PROXIES[0])) as reader:
        reader.call("AUTH", "reader", "s3cr3t-reader")
        expect("the value", VALUE, reader.call("GET", "kept"))
    try:
        call(PROXIES[0], "PING")
    except Refused as error:
        expect("the error names the TLS port", True, "19443" in str(error))
    else:
        raise Failed("port 19000 serves")
    return summary(load)


def migrate() -> None:
    """slots migrate"""
    admin("--slot-action --create-range --beg=0 --end=99 --gid=2 --wait")
    expect("owners", {2}, {slot["group_id"] for slot in admin("stats")["slots"] if slot["id"] < 100})


def import_keys() -> None:
    """codis-admin imports from a server with TLS on another host"""
    files = "--tls-cert-file host.pem --tls-key-file host.pem --tls-ca-cert-file ca.pem"
    ssh("codis01", f"""set -e; cp /etc/codis/tls/*.pem /tmp; cd /tmp
        systemd-run --quiet --unit=source --same-dir -p Type=notify redis-server --supervised systemd \
            --protected-mode no --port 0 --tls-port {SOURCE_PORT} {files}
        redis-cli -p {SOURCE_PORT} --tls --cacert ca.pem --cert host.pem --key host.pem set imported {VALUE}""")
    login = f"CODIS_PRODUCT_AUTH={PASSWORDS['codis_product_auth']}"
    ssh("codis06", f"{login} codis-admin --import --cut-over --from={ADDRESS['codis01']}:{SOURCE_PORT}")
    ssh("codis01", "systemctl stop source")
    expect("the imported value", VALUE, call(TLS_PROXIES[0], "GET", "imported"))


def back_up() -> None:
    """the timer and backup.yml save the product, and restore.yml brings a key back"""
    ssh("codis06", "systemctl start codis-backup")
    play("backup.yml")
    call(TLS_PROXIES[0], "DEL", "kept")
    play("restore.yml", "-e", "what=data")
    expect("the restored value", VALUE, call(TLS_PROXIES[1], "GET", "kept"))


def upgrade() -> None:
    """upgrade.yml restarts the daemons"""
    play("upgrade.yml", version="1.1")
    # The helper of codis-server-start runs for as long as its server, which restarts only for a new Redis.
    old = "ls -l /proc/*/exe 2>/dev/null | grep -E 'codis-(proxy|dashboard|sentinel|fe) .deleted' || true"
    expect("old programs", {""}, set(snapshot(old).values()))


def fail_over() -> None:
    """drill.yml kills a master"""
    before = masters()
    play("drill.yml", "-e", "fault=kill group=3")
    expect("a new master", True, masters() != before)


def operate() -> str:
    """failover, migration, import, backup and upgrade leave nothing readable in a capture"""
    with capture([]):
        fail_over()
        with clients(TLS_PROXIES) as load:
            call(TLS_PROXIES[0], "SET", "kept", VALUE)
            for step in (migrate, import_keys, back_up, upgrade):
                step()
        wait_for_prometheus("https")
    return f"{CAPTURE.stat().st_size >> 20} MiB of packets, {summary(load)}"


def quiet() -> None:
    """the conversion has left no plaintext connection"""
    with capture([]), clients(TLS_PROXIES):
        call(TLS_PROXIES[0], "SET", "kept", VALUE)
        ssh("codis06", "systemctl start codis-backup")
        wait_for_prometheus("https")
        wait_until("the capture grows", lambda: CAPTURE.stat().st_size > 2_000_000, 300)


def switch_off() -> str:
    """site.yml switches TLS off without the CA, and the files are as before"""
    set_variables(codis_tls_only=False, codis_proxy_acl_file="")
    with clients(TLS_PROXIES):
        refused("Port 19443 of the proxies would be closed", codis_tls=False)
        play("site.yml")
    set_variables(codis_tls=False, codis_tls_folder=str(HOME / "lost"), codis_tls_ca_file="")
    with clients(PROXIES) as load:
        play("site.yml")
    wait_for_prometheus("http")
    snapshot("rm -f /etc/codis/users.acl && test ! -e /etc/codis/tls")
    expect("files", json.loads((HOME / "files.json").read_text()), snapshot(FILES))
    return summary(load)


STEPS = [install, control, convert, quiet, again, authority, renew, tls_only, operate, switch_off]

if __name__ == "__main__":
    os.environ |= {"CODIS_SESSION_AUTH": PASSWORDS["codis_session_auth"], "CODIS_TLS_CA_FILE": str(AUTHORITY / "ca.pem")}
    hosts.run([globals()[name] for name in sys.argv[1:]] or STEPS)
