#!/usr/bin/env python3
"""All hosts shut down while clients write, and the host of a master does not come back.

`playbooks/test` starts it. Arguments name the steps to run.
"""

import re
import sys
from collections.abc import Callable

import hosts
import product
from hosts import ADDRESS, expect, power, shut_down, ssh, wait_until
from load import Load
from product import HOSTS, PROXIES, admin, play

# Each host has a master and a replica. codis02 has no proxy that its servers could wait for.
GROUPS = {gid: [f"{HOSTS[gid - 1]}:6379", f"{HOSTS[gid % 3]}:6380"] for gid in (1, 2, 3)}


def await_redundancy() -> None:
    def members() -> int:
        return sum(bool(line.get("in_sync")) for line in admin("--group-status") if line["index"])

    wait_until("each replica is in sync", lambda: members() == len(GROUPS))


def install() -> None:
    """site.yml on three hosts"""
    members = {
        "servers": (1, 2, 3), "sentinels": (1, 2, 3), "coordinators": (1, 2, 3),
        "proxies": (1, 3), "dashboards": (3, 1), "web": (), "monitoring": (),
    }
    product.prepare(members, codis_groups=GROUPS)
    product.use_packages("1.0")
    # With Mitogen, the module apt cannot install its own library.
    hosts.install_debian(dict.fromkeys(HOSTS, "python3-apt"))
    play("site.yml")


def accepts_writes() -> bool:
    with Load(PROXIES[1:], clients=1) as load:
        wait_until("a write in each group", lambda: load.count() > 50 or load.errors)
    return not load.errors


def survive(stop: Callable[[], None]) -> str:
    """Stops all hosts under load, and starts all but codis01, which has the master of group 1."""
    await_redundancy()
    if product.masters()[0] != (master := f"{ADDRESS['codis01']}:6379"):
        admin(f"group promote 1 {master}")
        await_redundancy()
    with Load(PROXIES, clients=2, pause=0.02) as load:
        wait_until("the clients write", lambda: load.count() > 100)
        stop()
    power("on", *HOSTS[1:])
    wait_until("all groups accept writes", accepts_writes)
    expect("lost writes", [], load.lost()[:5])
    power("on", HOSTS[0])
    await_redundancy()
    return f"{load.count()} writes"


def at_once() -> str:
    """all hosts get poweroff at once"""
    return survive(lambda: shut_down(*HOSTS))


def stop_daemons() -> None:
    """Runs the commands of the runbook, which leave the servers and the coordinators running."""
    page = (hosts.PLAYBOOKS.parent / "docs/changes.md").read_text()
    section = page.partition("\n## Stop the whole cluster\n")[2].partition("\n## ")[0]
    commands = re.findall(r"(?m)^ +(systemctl .+)$", section)
    expect("the commands of the runbook", 2, len(commands))
    for command in commands:
        for host in HOSTS:
            ssh(host, command)


def planned() -> str:
    """the commands of the runbook, and then one host after the other, with the replica first"""

    def stop() -> None:
        stop_daemons()
        for host in ("codis02", "codis03", "codis01"):
            shut_down(host)

    return survive(stop)


def upgrade_while_stopped() -> str:
    """the commands of the runbook, and then upgrade.yml, which starts the cluster with new packages"""
    await_redundancy()
    with Load(PROXIES, clients=2, pause=0.02) as load:
        wait_until("the clients write", lambda: load.count() > 100)
        stop_daemons()
    product.use_packages("1.1")
    play("upgrade.yml")
    for host in HOSTS:
        expect("versions", {"1.1"}, set(ssh(host, "dpkg-query -W -f '${Version} ' 'codis-*'").split()))
    expect("all groups accept writes", True, accepts_writes())
    expect("lost writes", [], load.lost()[:5])
    return f"{load.count()} writes"


STEPS = [install, at_once, planned, upgrade_while_stopped]

if __name__ == "__main__":
    product.set_environment()
    hosts.run([globals()[name] for name in sys.argv[1:]] or STEPS)
