#!/usr/bin/env python3
"""Follows docs/install.md word for word on three bare systems, and cuts the power of each.

`playbooks/test install_page` starts it.
"""

import os
import re
import subprocess
import time

import hosts
from hosts import ADDRESS, PACKAGES, PLAYBOOKS, Failed, expect, power, ssh, wait_until

HOSTS = ["codis01", "codis02", "codis03"]
DASHBOARDS = HOSTS[:2]
SECRETS = hosts.POWER.parent / "codis-secrets"
PAGE = (PLAYBOOKS.parent / "docs/install.md").read_text()


class Shell:
    """The shell of an operator on a host, which stays open from block to block."""

    def __init__(self, host):
        self.host = host
        self.process = subprocess.Popen(
            ["ssh", "-F", hosts.SSH, host, "cd packages && exec bash --login -e"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        )

    def begin(self, block):
        self.process.stdin.write(f"{block}\necho; echo BLOCK ENDS\n")
        self.process.stdin.flush()

    def end(self):
        lines = []
        for line in self.process.stdout:
            if line == "BLOCK ENDS\n":
                return "".join(lines)
            lines.append(line)
        raise Failed(f"{self.host}: a command of the page failed:\n{''.join(lines)}")


def blocks(title):
    """The blocks of a section, each with the sentence before it."""
    section = re.search(rf"^## {title}\n(.*?)(?=^## |\Z)", PAGE, re.M | re.S)
    if not section:
        raise Failed(f"docs/install.md has no section {title}")
    return re.findall(r"([^\n]*)\n\n```\n(.*?)```", section[1], re.S)


def follow(title):
    """Runs all blocks of a section on the hosts that the page names."""
    for sentence, block in blocks(title):
        where = sentence.rsplit(". ", 1)[-1]
        count = 1 if "first host" in where else 2 if "first two hosts" in where else len(HOSTS)
        shells = [SHELLS[host] for host in HOSTS[:count]]
        for shell in shells:
            shell.begin(block)
        for shell in shells:
            shell.end()


SHELLS = {}


def password(name):
    return re.search(rf"^{name}_password=(\w+)$", (SECRETS / "passwords").read_text(), re.M)[1]


def admin(host, arguments, check=True):
    return ssh(host, f". /etc/codis/admin.env && codis-admin {arguments} 2>&1", check=check)


def client(host, command):
    return ssh(host, f"REDISCLI_AUTH={password('client')} redis-cli -h {ADDRESS[host]} -p 19000 {command}").strip()


def http_status(host, port, path, auth=None):
    """Returns the status of a GET from the host itself, because codis-fe listens on 127.0.0.1."""
    script = f"""
import base64, http.client
auth = {auth!r}
headers = dict(Authorization=b'Basic ' + base64.b64encode(b'admin:' + auth.encode())) if auth else dict()
connection = http.client.HTTPConnection('127.0.0.1', {port}, timeout=5)
connection.request('GET', {path!r}, headers=headers)
print(connection.getresponse().status)"""
    return int(ssh(host, f'python3 -c "{script}"'))


def etcd_answers(host, port, options=""):
    request = r"printf 'GET /version HTTP/1.0\r\n\r\n'"
    command = f"{request} | openssl s_client -quiet -connect {ADDRESS[host]}:{port} {options}"
    return "etcdserver" in ssh(host, command, check=False)


def wait_for_status(host, text):
    """Returns the first status that contains the text."""
    seen = [""]

    def has_text():
        seen.append(admin(host, "status", check=False))
        return text in seen[-1]

    try:
        wait_until(f"the status on {host} has {text!r}", has_text)
    except Failed as error:
        raise Failed(f"{error}\n{seen[-1]}") from None
    return seen[-1]


def copy_packages():
    """section Secrets; they and the packages are copied to the hosts"""
    for _, block in blocks("Secrets"):
        home = {"HOME": str(SECRETS.parent)}
        subprocess.run(["bash", "-ec", block], env=os.environ | home, capture_output=True, check=True)
    files = [SECRETS, *(PACKAGES / "1.0").glob("*.deb")]
    for host in HOSTS:
        # The page must not depend on hosts that resolve each other's names.
        ssh(host, f"printf '127.0.0.1 localhost\\n127.0.1.1 {host}\\n' >/etc/hosts")
        ssh(host, "mkdir packages")
        subprocess.run(["scp", "-qrp", "-F", hosts.SSH, *files, f"{host}:packages/"], check=True)
        SHELLS[host] = Shell(host)


def install():
    """sections Install, Edit and Start"""
    follow("Install")
    follow("Edit")
    follow("Start")


def first_product():
    """section The first product"""
    follow("The first product")
    status = wait_for_status(HOSTS[0], "all is well")
    if "Less than the standard product" in status:
        raise Failed(status)
    for host in HOSTS:
        wait_until(f"the proxy of {host} has the key", lambda host=host: client(host, "get k") == "v")


def protection():
    """every port requires a login, and other accounts can read no secret"""
    certificate = "-cert /etc/codis-coordinator/host.pem -key /etc/codis-coordinator/host.key"
    secrets = " ".join(f"-e {password(name)}" for name in ["client", "server", "sentinel", "admin"])
    for host in HOSTS:
        for port in [6379, 19000, 26379]:
            expect(f"{host}:{port}", "NOAUTH", ssh(host, f"redis-cli -p {port} info 2>&1", check=False)[:6])
        pages = {11080: "/proxy"} | ({18080: "/topom", 18090: "/list"} if host in DASHBOARDS else {})
        for port, path in pages.items():
            expect(f"{host}:{port}", 401, http_status(host, port, path))
            expect(f"{host}:{port} with the password", 200, http_status(host, port, path, password("admin")))
        for port in [2379, 2380]:
            expect(f"{host}:{port} answers", False, etcd_answers(host, port))
            expect(f"{host}:{port} answers with a certificate", True, etcd_answers(host, port, certificate))
        # The settings of etcd are public, and show that the search works.
        patterns = f"{secrets} -e 'PRIVATE KEY' -e ^ETCD_INITIAL_CLUSTER="
        search = f"runuser -u nobody -- grep -rls {patterns} /etc /var/lib/codis /var/log"
        expect(f"readable on {host}", "/etc/default/etcd\n", ssh(host, search, check=False))


def lose(lost):
    """Cuts the power of a host, uses the product from the others, and waits until the host has rejoined."""
    others = [host for host in HOSTS if host != lost]
    group = 100 + HOSTS.index(lost)
    wait_until("both replicas are in sync", lambda: admin(lost, "group list").count("in-sync") == len(others))
    expect("the write before the cut", "OK", client(lost, f"set before {lost}"))
    power("off", lost)
    began = time.monotonic()
    for host in others:
        wait_until(f"a write on {host}", lambda host=host: client(host, f"set during {lost}") == "OK")
        expect(f"the earlier write on {host}", lost, client(host, "get before"))
    written = time.monotonic() - began

    def has_changed():
        # A call that fails may still have created the group.
        admin(others[0], f"group create {group}", check=False)
        admin(others[1], f"group remove {group}")
        return True

    wait_until("a change of the records", has_changed)
    changed = time.monotonic() - began
    for host in others:
        wait_for_status(host, f"host-down:{ADDRESS[lost]}")
        if host in DASHBOARDS:
            page = (host, 18090, "/topom?forward=codis-demo", password("admin"))
            wait_until(f"the web page of {host} reaches a dashboard", lambda page=page: http_status(*page) == 200)

    # Without its cache, a proxy serves only after it has reached a dashboard.
    ssh(others[1], "systemctl stop codis-proxy.socket codis-proxy && rm /var/lib/codis/proxy.routes")
    ssh(others[1], "systemctl start codis-proxy.socket codis-proxy")
    wait_until("a restarted proxy serves", lambda: client(others[1], "get during") == lost)

    power("on", lost)
    wait_until(f"the proxy of {lost} serves", lambda: client(lost, "get during") == lost)
    if lost in DASHBOARDS:
        wait_until(f"the dashboard of {lost} is ready", lambda: http_status(lost, 18080, "/ready") == 200)
    wait_for_status(lost, "all is well")
    SHELLS[lost].process.kill()
    SHELLS[lost] = Shell(lost)
    hosts.say(f"          without {lost}: writes after {written:.1f} s, changes after {changed:.1f} s")


def power_cuts():
    """each host loses its power in turn"""
    for host in HOSTS:
        lose(host)


def upgrade():
    """section Upgrade: the packages; all processes go on"""
    before = ssh(HOSTS[0], "pgrep codis")
    follow("Upgrade")
    if ssh(HOSTS[0], "pgrep codis") != before:
        raise Failed("the upgrade of the packages restarted a process")


def remove():
    """section Remove"""
    follow("Remove")
    paths = "/etc/codis* /var/lib/{codis,etcd} /usr/bin/codis-* /etc/{default,systemd/system}/{codis,etcd}*"
    for host in HOSTS:
        if left := ssh(host, f"ls -d {paths} packages/codis-secrets; pgrep -l 'codis|etcd|redis'", check=False):
            raise Failed(f"left behind on {host}: {left}")


if __name__ == "__main__":
    hosts.run([copy_packages, install, first_product, protection, power_cuts, upgrade, remove])
