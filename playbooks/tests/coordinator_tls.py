#!/usr/bin/env python3
"""The role `coordinator` converts three members to TLS and back. `playbooks/test` starts it.

A dashboard on this machine holds its lock meanwhile. The argument is `etcd` or `zookeeper`.
"""

import json
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import hosts
from hosts import ADDRESS, PLAYBOOKS, Failed, expect, playbook, ssh, wait_until

KIND = sys.argv[1]
MEMBERS = ("codis01", "codis02", "codis03")
FOLDER = hosts.POWER.parent / "coordinator"
BIN = Path(os.environ.get("BIN", PLAYBOOKS.parent / "target/release")).resolve()
PORTS = {"etcd": (2379, 2479), "zookeeper": (2181, 2181)}[KIND]
FILES = {"etcd": "/etc/default/etcd", "zookeeper": "/etc/zookeeper/conf/zoo.cfg /etc/default/zookeeper"}[KIND]
DATA = {"etcd": "/var/lib/etcd/*", "zookeeper": "/var/lib/zookeeper/version-2"}[KIND]
PLAY = """
- hosts: coordinators
  roles: [codis]
  tasks:
    - codis_etcd_member: {etcd: "{{ codis_address }}", name: codis03, peer: "10.0.10.22:2380"}
      register: member
      run_once: true
      when: replaces | default(false)
    - set_fact: {codis_coordinator_joins: "{{ inventory_hostname == 'codis03' and member.joins | default(false) }}"}
    - include_role: {name: coordinator}
"""
state: dict[str, Any] = {}


def issue(name: str, *options: str) -> None:
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{name}.key"]
    command = ["openssl", "req", "-x509", *key, "-subj", f"/CN={name}", "-out", f"{name}.crt", *options]
    subprocess.run(command, cwd=FOLDER, check=True, capture_output=True)


def issue_members() -> None:
    for host in MEMBERS:
        issue(host, "-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE",
              "-addext", f"subjectAltName=IP:{ADDRESS[host]}")


def play(tls: bool, stage: str, **more: bool) -> list[str]:
    """Runs the role, and returns the tasks that changed something."""
    variables = more | {
        "codis_coordinator": KIND, "codis_tls": tls, "codis_tls_stage": stage,
        "codis_tls_ca_file": f"{FOLDER}/ca.crt",
        "codis_tls_cert_file": f"{FOLDER}/{{{{ inventory_hostname }}}}.crt",
        "codis_tls_key_file": f"{FOLDER}/{{{{ inventory_hostname }}}}.key",
    }
    changed = playbook(FOLDER / "play.yml", "--inventory", FOLDER / "inventory", "-e", json.dumps(variables))
    return [task for tasks in changed.values() for task in tasks]


def address(tls: bool, identity: bool = True) -> str:
    files = f"?ca={FOLDER}/ca.crt" + (f"&cert={FOLDER}/codis01.crt&key={FOLDER}/codis01.key" if identity else "")
    return ",".join(f"{ADDRESS[host]}:{PORTS[tls]}" for host in MEMBERS) + (files if tls else "")


def answers(coordinator: str) -> bool:
    command = [BIN / "codis-admin", "--dashboard-list", f"--{KIND}={coordinator}"]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def term() -> int | None:
    with urlopen("http://127.0.0.1:18080/topom/leader", timeout=10) as answer:
        leader = json.load(answer)
    return leader["term"] if leader["leading"] else None


def stop_dashboard() -> None:
    if dashboard := state.pop("dashboard", None):
        dashboard.terminate()
        dashboard.wait()


def start_dashboard(tls: bool) -> None:
    stop_dashboard()
    settings = {"coordinator_name": KIND, "coordinator_addr": address(tls), "admin_addr": "127.0.0.1:18080"}
    (FOLDER / "dashboard.toml").write_text("".join(f'{name} = "{value}"\n' for name, value in settings.items()))
    command = [BIN / "codis-dashboard", "--config=dashboard.toml", "--log=dashboard.log"]
    state["dashboard"] = subprocess.Popen(command, cwd=FOLDER)
    wait_until("the dashboard leads", term)


def keeps_lock(action: Callable[[], object]) -> None:
    before = term()
    action()
    expect("the dashboard's term", before, term())


def plaintext() -> None:
    """three members without TLS"""
    FOLDER.mkdir()
    (FOLDER / "play.yml").write_text(PLAY)
    lines = "".join(f"{host} ansible_host={ADDRESS[host]}\n" for host in MEMBERS)
    (FOLDER / "inventory").write_text(f"[coordinators]\n{lines}")
    issue("ca")
    issue_members()
    play(False, "off")
    state["files"] = ssh("codis01", f"cat {FILES}")
    start_dashboard(False)


def interrupt() -> None:
    """a member fails to start with TLS, and no other member restarts"""
    folder = f"/run/systemd/system/{KIND}.service.d"
    unit = r"[Service]\nType=simple\nExecStart=\nExecStart=sleep infinity\n"
    ssh("codis01", f"mkdir -p {folder} && printf '{unit}' >{folder}/broken.conf && systemctl daemon-reload")
    failure = ""
    try:
        play(True, "mixed")
    except Failed as error:
        failure = " ".join(str(error).split())
    expect(f"refusals in {failure}", 2, failure.count("would have no majority"))
    expect("the others answer", True, answers(address(False)))
    ssh("codis01", f"systemctl stop {KIND} && rm -r {folder} && systemctl daemon-reload")


def convert() -> None:
    """the conversion resumes, and the dashboard keeps its lock"""
    keeps_lock(lambda: play(True, "mixed"))
    start_dashboard(True)
    keeps_lock(lambda: play(True, "on"))
    expect("a client with a certificate is served", True, answers(address(True)))
    expect("one without is served", False, answers(address(True, identity=False)))
    expect("plaintext is served", False, answers(address(False)))
    expect("changes of a second run", [], play(True, "on"))


def renew() -> None:
    """certificates are renewed"""
    issue_members()
    keeps_lock(lambda: play(True, "on"))


def replace() -> None:
    """a member that has lost its data rejoins"""
    ssh("codis03", f"systemctl stop {KIND} && rm -r {DATA} {FILES.split()[0]} /etc/codis-coordinator")
    play(True, "on", replaces=KIND == "etcd")
    wait_until("the dashboard leads", term)


def revert() -> None:
    """the conversion is undone, and the files are as before"""
    keeps_lock(lambda: play(False, "mixed"))
    start_dashboard(False)
    keeps_lock(lambda: play(False, "off"))
    expect("the files", state["files"], ssh("codis01", f"cat {FILES}; ! test -e /etc/codis-coordinator"))


def create() -> None:
    """a new cluster starts with TLS"""
    stop_dashboard()
    for host in MEMBERS:
        ssh(host, f"systemctl stop {KIND} && rm -r {DATA} {FILES.split()[0]}")
    expect("writes of settings", len(MEMBERS), play(True, "on").count("coordinator : Write its settings"))
    start_dashboard(True)


if __name__ == "__main__":
    for variable, folder in {"ROLES_PATH": "roles", "FILTER_PLUGINS": "filter_plugins", "LIBRARY": "library",
                             "MODULE_UTILS": "module_utils"}.items():
        os.environ[f"ANSIBLE_{variable}"] = str(PLAYBOOKS / folder)
    try:
        hosts.run([plaintext, interrupt, convert, renew, replace, revert, create])
    finally:
        stop_dashboard()
