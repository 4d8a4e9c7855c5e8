#!/usr/bin/env python3
"""A master and a proxy are cut off together, again and again, while clients write on both sides.

  scripts/hosts playbooks/tests/partition.py [ROUNDS]

A write that the old master confirms after the new one has opened would be lost for certain. With the
leases of the sentinels there is none; without them the same clients see many. With
`proxy_write_ack` "sync" or 1 none is lost either that the old master confirmed before.
"""

import json
import re
import sys
import threading
import time
import zlib

import hosts
from hosts import ADDRESS, Failed, playbook, ssh, wait_until
from story import DOWN_AFTER_SECONDS, masters

from load import Connection, Refused

ROUNDS = int(sys.argv[1]) if sys.argv[1:] else 20
ROUNDS_SHORT = 3
GROUP = 1
CUT_SECONDS = DOWN_AFTER_SECONDS + 3
NEAR, FAR = (f"{ADDRESS[host]}:19000" for host in ("codis04", "codis05"))
# The first group has the first third of the slots.
SLOTS_MAX = 300
RULES = """table inet codis_test {{
  chain input {{ type filter hook input priority 0; ip saddr {{ {others} }} drop; }}
  chain output {{ type filter hook output priority 0; ip daddr {{ {others} }} drop; }}
}}"""


class Writer(threading.Thread):
    """Writes new keys of the group through one proxy, one after the other."""

    def __init__(self, proxy):
        super().__init__(daemon=True)
        self.proxy = proxy
        self.is_over = threading.Event()
        # When each write was confirmed, and its key.
        self.confirmed = []
        self.errors = []

    def run(self):
        connection, count = None, 0
        while not self.is_over.is_set():
            count += 1
            key = f"{self.proxy}:{time.time_ns()}"
            if zlib.crc32(key.encode()) % 1024 >= SLOTS_MAX:
                continue
            try:
                connection = connection or Connection(self.proxy)
                connection.call("SET", key, "x")
                self.confirmed.append((time.monotonic(), key))
                time.sleep(0.001)
            except (Refused, OSError) as error:
                self.errors.append(str(error))
                connection = connection if isinstance(error, Refused) else None
                time.sleep(0.01)

    def end(self):
        self.is_over.set()
        self.join()


def cut_off(near):
    """Cuts these hosts off from all others. This machine reaches both sides."""
    others = ", ".join(address for host, address in ADDRESS.items() if host not in near)
    for host in near:
        ssh(host, f"nft '{RULES.format(others=others)}'")


def heal(near):
    for host in near:
        ssh(host, "nft delete table inet codis_test")


def is_well():
    status = ssh("codis06", "codis-admin --group-status 2>&1")
    # The status reports the loss of an earlier round for 15 minutes.
    lines = re.sub(r"\nData was lost:(\n  .*)+", "", status).strip().splitlines()
    return len(lines) == 6 and all(line.startswith("[ ]") for line in lines)


def one_round():
    """Gives how long the far side waited for the new master, how many writes the old one confirmed
    after that, how many were lost with it before and otherwise, and all errors."""
    wait_until("all is well", is_well)
    old = masters()[GROUP - 1].split(":")[0]
    near = ["codis04", next(host for host, address in ADDRESS.items() if address == old)]
    writers = [Writer(NEAR), Writer(FAR)]
    for writer in writers:
        writer.start()
    time.sleep(1)
    cut_off(near)
    began = time.monotonic()
    time.sleep(CUT_SECONDS)
    ended = time.monotonic()
    heal(near)
    wait_until("all is well again", is_well)
    for writer in writers:
        writer.end()
    here, there = ([(at, key) for at, key in writer.confirmed] for writer in writers)
    times = [at for at, _ in there]
    gap, opened = max((after - before, after) for before, after in zip(times, times[1:]))
    late = [key for at, key in here if opened < at < ended]
    connection = Connection(FAR)
    lost = {key for at, key in here + there if connection.call("GET", key) is None}
    before = {key for at, key in here if began - 0.5 < at < opened}
    errors = {error for writer in writers for error in writer.errors}
    return gap, len(late), len(lost & before), len(lost - before), errors


def rounds(count):
    """Gives the writes that should not have been confirmed, those that the old master lost with the
    connection, and all results as text."""
    results = [one_round() for _ in range(count)]
    gaps, late, before, others, errors = zip(*results)
    text = (
        f"{count} rounds, writes again after {min(gaps):.2f} - {max(gaps):.2f} s; confirmed by the old "
        f"master after that: {sum(late)}; lost with it: {sum(before)}; lost otherwise: {sum(others)}; "
        f"errors: {sorted(set().union(*errors))}"
    )
    return sum(late) + sum(others), sum(before), text


def install():
    """site.yml on bare systems"""
    playbook("site.yml", "--extra-vars", json.dumps({"codis_extra_packages": ["nftables"]}))


def with_leases():
    """a master and a proxy are cut off from all others: a new product loses no write"""
    wrong, lost, text = rounds(ROUNDS)
    if wrong or lost:
        raise Failed(text)
    return text


def set_dashboard(**settings):
    variables = json.dumps({"codis_dashboard_settings": settings})
    playbook("site.yml", "--extra-vars", variables)


def turn_on_acks():
    """site.yml sets proxy_write_ack = 1"""
    set_dashboard(proxy_write_ack=1)


def with_acks():
    """the same with proxy_write_ack: no confirmed write is lost"""
    wrong, lost, text = rounds(ROUNDS_SHORT)
    if wrong or lost:
        raise Failed(text)
    return text


def turn_off():
    """site.yml turns both off"""
    set_dashboard(ha_lease="off")


def without_leases():
    """the same without leases: the old master goes on to confirm writes"""
    wrong, _, text = rounds(ROUNDS_SHORT)
    if not wrong:
        raise Failed(f"the test proves nothing: {text}")
    return text


if __name__ == "__main__":
    hosts.run([install, with_leases, turn_on_acks, with_acks, turn_off, without_leases])
