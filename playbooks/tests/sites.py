#!/usr/bin/env python3
"""The playbooks install and restart a cluster with a standby zone, and undo no switch or takeover.

`playbooks/test` starts it. Arguments name the steps to run.
"""

import sys

import hosts
import product
from hosts import ADDRESS, expect, power, ssh, wait_until
from load import Load
from product import PROXIES, admin, expect_clean, play

ZONES = {"west": ("codis01", "codis02"), "east": ("codis03",), "witness": ("codis04",)}
# The standby's servers come first, but must not become the masters.
GROUPS = {1: ["codis03:6379", "codis01:6379", "codis02:6380"], 2: ["codis03:6380", "codis02:6379", "codis01:6380"]}


def await_standby(standby: str, active: str) -> None:
    def is_settled() -> bool:
        zones = {row["zone"]: row for row in admin("zone list")}
        return zones[active]["masters"] == len(GROUPS) and zones[standby]["behind_seconds"] in range(10)

    wait_until(f"{standby} is a current standby of {active}", is_settled, seconds=120)


def install() -> None:
    """site.yml with a standby zone, a preferred zone and a witness"""
    members = {
        "servers": (1, 2, 3), "sentinels": (1, 3, 4), "coordinators": (1, 3, 4),
        "proxies": (1, 3), "dashboards": (1, 3), "web": (), "monitoring": (),
    }
    product.prepare(members, codis_groups=GROUPS, codis_standby_zones=["east"], codis_preferred_zones=["west"])
    variables = product.INVENTORY / "host_vars"
    variables.mkdir()
    for zone, names in ZONES.items():
        for name in names:
            (variables / f"{name}.yml").write_text(f"codis_zone: {zone}\n")
    product.use_packages("1.0")
    # With Mitogen, the module apt cannot install its own library.
    hosts.install_debian({name: "python3-apt" for names in ZONES.values() for name in names})
    play("site.yml")
    await_standby("east", "west")
    play("verify.yml")


def restart() -> str:
    """restart.yml under load keeps the masters in the west"""
    with Load(PROXIES, clients=2, pause=0.02) as load:
        play("restart.yml")
    expect("lost writes", [], load.lost()[:5])
    await_standby("east", "west")
    expect("failovers to the east", False, f"==> {ADDRESS['codis03']}" in ssh("codis03", "codis-admin failovers"))
    return f"{load.count()} writes"


def switch() -> str:
    """site.yml does not undo a switch"""
    with Load(PROXIES, clients=2, pause=0.02) as load:
        admin("zone switch east")
        play("site.yml")
        await_standby("west", "east")
        admin("zone switch west")
        await_standby("east", "west")
    return expect_clean(load)


def take_over() -> str:
    """the west loses its power, the east takes over, and the west returns as the standby"""
    power("off", *ZONES["west"])
    wait_until("the status advises it", lambda: "zone takeover east" in ssh("codis03", "codis-admin status", check=False))
    admin("zone takeover east --confirm")
    with Load(PROXIES[1:], clients=2, pause=0.02) as load:
        wait_until("the clients write", lambda: load.count() > 100)
        power("on", *ZONES["west"])
        await_standby("west", "east")
    return expect_clean(load)


STEPS = [install, restart, switch, take_over]

if __name__ == "__main__":
    product.set_environment()
    hosts.run([globals()[name] for name in sys.argv[1:]] or STEPS)
