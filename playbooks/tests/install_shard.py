#!/usr/bin/env python3
"""Follows docs/install.md word for word from an unsharded cluster to three groups, and back.

`playbooks/test install_shard` starts it. Arguments name the steps to run; the default is all.
"""

import re

from hosts import ADDRESS, expect
from install_clients import Clients, await_values, await_writes
from install_page import APPLY, FINISH, FIRST, FOUNDERS, JOIN, JOIN_AGAIN, join_by_page, packages
from install_shell import LONG_SECONDS, back_up, before_deploy, blocks, expect_in, main, refused, run
from install_state import await_well, processes, status

INIT = blocks("Create a cluster", 4)[1]
CHECK, SHARD, UNSHARD = blocks("Shard later", 3)
SHARD, UNSHARD = before_deploy(SHARD), before_deploy(UNSHARD)
CLIENT = f"REDISCLI_AUTH=$(cat shop/secrets/client-password) redis-cli -h {ADDRESS[FIRST]} -p 19000"
CLIENTS = Clients()


def expect_owners(count: int) -> None:
    await_well(FIRST)
    expect("the groups that have slots", [True] * count, [it["slots"] > 0 for it in status(FIRST)["groups"]])


def join_all(block: str) -> None:
    back_up(FIRST)
    for host in FOUNDERS:
        join_by_page(host, block, "10.0.10.21.tar")


def create() -> None:
    """section Create a cluster, with --unsharded; checked clients start"""
    expect_in("Database 0 is unsharded", run(FIRST, INIT))
    join_all(JOIN)
    expect_in(f"redis://{ADDRESS[FIRST]}:19000/0", run(FIRST, FINISH, seconds=LONG_SECONDS))
    expect_owners(1)
    await_writes(FIRST, "unsharded")
    CLIENTS.start(FOUNDERS)


def refuse() -> None:
    """a command that needs one group works, and prevents sharding"""
    expect_in("OK", run(FIRST, f"{CLIENT} rename k renamed"))
    refused(FIRST, CHECK, "RENAME")
    refused(FIRST, SHARD, "--force")
    run(FIRST, f"{CHECK.strip()} --reset")


def shard() -> None:
    """section Shard later"""
    expect_in("is clean", run(FIRST, CHECK))
    expect_in("shop has 3 groups", run(FIRST, SHARD))
    join_all(JOIN_AGAIN)
    expect_in("for sharded data", run(FIRST, APPLY, seconds=LONG_SECONDS))
    expect_owners(3)
    await_values(FOUNDERS[1], "unsharded")


def unshard() -> None:
    """section Back to one group"""
    text = run(FIRST, "cat shop/cluster.toml")
    edited = re.sub(r"\[\[groups]]\nid = [23]\nservers = .*\n", "", text)
    run(FIRST, "cat >shop/cluster.toml", edited.encode())
    expect_in("Database 0 is unsharded", run(FIRST, UNSHARD))
    run(FIRST, f"{APPLY.strip()} --prune", seconds=LONG_SECONDS)
    join_all(JOIN_AGAIN)
    for host in FOUNDERS:
        expect(f"the servers on {host}", 1, processes(host).count("Id=codis-server@"))
    expect_owners(1)
    await_values(FOUNDERS[2], "unsharded")
    expect_in("OK", run(FIRST, f"{CLIENT} rename renamed k"))


def read_back() -> str:
    """no acknowledged write is lost, and no request has failed"""
    summary = CLIENTS.stop()
    expect("the errors", [], CLIENTS.load.errors[:5])
    return summary


if __name__ == "__main__":
    main([packages, create, refuse, shard, unshard, read_back])
