#!/usr/bin/env python3
"""The role `coordinator` with ZooKeeper, on one host. `playbooks/test` starts it."""

import os

import hosts
from hosts import PLAYBOOKS, Failed, playbook, ssh, wait_until

PLAY = hosts.POWER.parent / "coordinator.yml"


def play():
    return playbook(PLAY, "--inventory", PLAYBOOKS / "tests/codis-3.2/inventory.yml", "-e", "codis_coordinator=zookeeper")


def serves():
    return "Mode:" in ssh("codis01", "exec 3<>/dev/tcp/127.0.0.1/2181 && echo srvr >&3 && cat <&3")


def take_over():
    """the role replaces a ZooKeeper that the init script started"""
    PLAY.write_text("- {hosts: coordinators, roles: [codis, coordinator]}\n")
    hosts.install_debian({"codis01": "zookeeperd"})
    ssh("codis01", "systemctl start zookeeper")
    play()
    wait_until("ZooKeeper serves", serves)


def kill():
    """a killed ZooKeeper restarts"""
    ssh("codis01", "kill -KILL $(pgrep --uid zookeeper java)")
    wait_until("ZooKeeper serves", serves)


def again():
    """the role again: nothing changes"""
    if changed := play()["codis01"]:
        raise Failed(f"it changed {changed}")


if __name__ == "__main__":
    os.environ["ANSIBLE_ROLES_PATH"] = str(PLAYBOOKS / "roles")
    os.environ["ANSIBLE_FILTER_PLUGINS"] = str(PLAYBOOKS / "filter_plugins")
    os.environ["ANSIBLE_LIBRARY"] = str(PLAYBOOKS / "library")
    os.environ["ANSIBLE_MODULE_UTILS"] = str(PLAYBOOKS / "module_utils")
    hosts.run([take_over, kill, again])
