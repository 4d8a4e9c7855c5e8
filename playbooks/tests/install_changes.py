"""The section "Change the cluster" of docs/install.md, and the users that each proxy must then have."""

import re
from contextlib import closing

from hosts import ADDRESS, Failed, expect
from install_clients import proxy
from install_shell import BACKUP, LONG_SECONDS, back_up, blocks, eventually, restart_as_told, run, send, substitute
from install_state import status
from load import Connection, Refused

INIT, JOIN, APPLY = blocks("Change the cluster", 3)
USERS, WEB_USER = blocks("Users", 2)
# The keys of the checked clients and of the tests.
LIMITED_DEFAULT = "user default on ~codis-drill:* ~probe:* ~user:* ~k +@all\n"


def findings(host: str) -> set[str]:
    return {it["id"] for it in status(host)["findings"] if it["severity"] != "info"}


def join_one(host: str, watcher: str) -> str:
    """Runs `join`, and the restart that it names. Then it waits until `watcher` shows no problem of that restart."""
    name = f"{ADDRESS[host]}.tar"
    send(host, BACKUP / name)
    printed = run(host, substitute(JOIN, "10.0.10.21.tar", name))
    if "systemctl restart" in printed:
        known = findings(watcher) | {"users-differ"}
        restart_as_told(host, printed)

        def has_settled() -> None:
            now = status(watcher)["findings"]
            new = [it["id"] for it in now if it["id"] not in known and not it["id"].startswith("users-differ")]
            expect("new findings", [], new)

        eventually(f"{host} has restarted", has_settled)
    return printed


def join_named(folder_host: str, printed: str, watcher: str) -> str:
    """Runs `join` on each host that `init` or `apply` has named."""
    back_up(folder_host)
    names = {address: host for host, address in ADDRESS.items()}
    return "".join(join_one(names[it], watcher) for it in re.findall(r"codis-admin join (\S+)\.tar", printed))


def change(folder_host: str, init: str = INIT, sudo: str = "") -> str:
    """Brings all hosts to the folder, and returns all output."""
    printed = run(folder_host, init)
    printed += join_named(folder_host, printed, folder_host)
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
