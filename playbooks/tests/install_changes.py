"""The steps of docs/without-ssh.md, and the users that each proxy must then have."""

import re
from contextlib import closing

from hosts import ADDRESS, Failed, expect
from install_clients import proxy
from install_shell import BACKUP, LONG_SECONDS, back_up, before_deploy, blocks, restart_as_told, run, send, substitute
from load import Connection, Refused

INIT = before_deploy(*blocks("Change the cluster", 1))
_, JOIN, _, APPLY = blocks("The steps of deploy", 4)
USERS, WEB_USER = blocks("Users", 2)
# The keys of the checked clients and of the tests.
LIMITED_DEFAULT = "user default on ~codis-drill:* ~probe:* ~user:* ~k +@all\n"


def join_one(host: str, restart_options: str = "") -> str:
    """Runs `join`, and the restart that it names."""
    name = f"{ADDRESS[host]}.tar"
    send(host, BACKUP / name)
    printed = run(host, substitute(JOIN, "10.0.10.21.tar", name))
    if re.search(r"sudo \S+ restart", printed):
        restart_as_told(host, printed, restart_options)
    return printed


def join_named(folder_host: str, printed: str) -> str:
    """Runs `join` on each host that `init` or `apply` has named."""
    back_up(folder_host)
    names = {address: host for host, address in ADDRESS.items()}
    return "".join(join_one(names[it]) for it in re.findall(r"codis-admin join (\S+)\.tar", printed))


def change(folder_host: str, init: str = INIT, sudo: str = "") -> str:
    """Brings all hosts to the folder, and returns all output."""
    printed = run(folder_host, init)
    printed += join_named(folder_host, printed)
    printed += run(folder_host, sudo + APPLY, seconds=LONG_SECONDS)
    back_up(folder_host)
    return printed


def expect_users(names: list[str]) -> None:
    """Each proxy must keep the default user from the carts, and their user from all else."""

    def expect_refusal(connection: Connection, key: str) -> None:
        try:
            connection.call("GET", key)
        except Refused as error:
            expect("the refusal", "NOPERM", str(error).split()[0])
        else:
            raise Failed(f"a proxy lets the wrong user read {key}")

    for host in names:
        with closing(Connection(proxy(host))) as connection:
            expect_refusal(connection, "cart:1")
            connection.call("AUTH", "carts", "change-me")
            expect(f"a write on {host}", "OK", connection.call("SET", "cart:1", host))
            expect_refusal(connection, "k")
