"""Reads the state of a cluster that `init` and `join` have created."""

import difflib
import http.client
import json
import re
import socket
import ssl
import tarfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

from hosts import ADDRESS, Failed, expect
from install_shell import BACKUP, as_root, eventually, execute, expect_in, expect_not_in, output, run, secret

ANSWER_SECONDS = 20
CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)


def status(host: str) -> dict[str, Any]:
    """Returns the status, also if it is not well."""
    done = execute(host, "sudo codis-admin --output=json status")
    try:
        found: dict[str, Any] = json.loads(done.stdout)
    except ValueError:
        found = {}
    if "groups" not in found:
        raise Failed(f"{host} shows no status:\n{output(done)}")
    return found


def servers(host: str) -> list[dict[str, Any]]:
    return [server for group in status(host)["groups"] for server in group["servers"]]


def masters(host: str) -> list[str]:
    """Returns the IP address of each group's master."""
    return [group["servers"][0]["addr"].split(":")[0] for group in status(host)["groups"] if group["servers"]]


def await_well(host: str) -> None:
    """Waits until the status is well, with all protections, and each replica is in sync."""

    def check() -> None:
        printed = run(host, "sudo codis-admin status")
        expect_in("all is well", printed)
        expect_not_in("Less than the standard product", printed)
        replicas = sum(len(group["servers"]) - 1 for group in status(host)["groups"])
        printed = run(host, "sudo codis-admin group list")
        if printed.count("in-sync") != replicas:
            raise Failed(f"not all {replicas} replicas are in sync:\n{printed}")

    eventually(f"the status on {host} is well", check)


def expect_groups(host: str, count: int) -> None:
    groups = status(host)["groups"]
    expect("the groups that have slots", [True] * count, [group["slots"] > 0 for group in groups])
    expect("all slots", 1024, sum(group["slots"] for group in groups))
    for group in groups:
        places = {server["addr"].split(":")[0] for server in group["servers"]}
        expect(f"the hosts of group {group['id']}", 2, len(places))
    expect("servers without maxmemory", [], [it["addr"] for it in servers(host) if not it["memory_max"]])


def expect_records(host: str, kind: str, names: list[str]) -> None:
    """`kind` is `sentinels` or `proxies`."""
    found = [it["addr"].split(":")[0] for it in status(host)[kind]]
    expect(f"the {kind}", sorted(ADDRESS[name] for name in names), sorted(found))


def processes(host: str) -> str:
    """Returns the running units of Codis, etcd and Redis, with their processes."""
    return run(host, "systemctl show -p Id,MainPID,InvocationID 'codis-*' 'etcd*' 'redis*' --state=active | sort")


def settings(host: str) -> str:
    """Returns the digests, modes and owners of all files in /etc, and the units."""
    script = """find /etc -type f -exec sha256sum {} + | sort -k 2
        find /etc -printf '%p %m %u %g %l\\n' | sort
        systemctl list-unit-files --no-legend 'codis-*' 'etcd*' 'redis*'"""
    return run(host, as_root(script)) + processes(host)


@contextmanager
def unchanged(host: str) -> Iterator[None]:
    before = settings(host).splitlines()
    yield
    if changes := list(difflib.unified_diff(before, settings(host).splitlines(), lineterm="", n=0)):
        raise Failed("\n".join([f"{host} has changed:", *changes]))


def bundle(label: str) -> dict[str, str]:
    """Returns the files in a host's current bundle."""
    with tarfile.open(BACKUP / f"{label}.tar") as archive:
        files = {name: archive.extractfile(name) for name in archive.getnames()}
        return {name: file.read().decode() for name, file in files.items() if file}


def tls_context(kind: str, *, has_identity: bool) -> ssl.SSLContext:
    """Trusts only the current CA of `etcd` or `tls`. The identity is that of codis-admin."""
    context = ssl.create_default_context(cadata=CERTIFICATE.findall(secret(f"{kind}-ca.pem"))[-1])
    if has_identity:
        context.load_cert_chain(BACKUP / f"secrets/{kind}.pem")
    return context


def served_certificate(host: str, port: int, kind: str) -> bytes | None:
    context = tls_context(kind, has_identity=True)
    with (
        socket.create_connection((ADDRESS[host], port), ANSWER_SECONDS) as plain,
        context.wrap_socket(plain, server_hostname=ADDRESS[host]) as connection,
    ):
        return connection.getpeercert(binary_form=True)


def await_certificate(host: str, label: str, port: int, kind: str) -> None:
    """Waits until a port serves the certificate of the current bundle."""
    wanted = ssl.PEM_cert_to_DER_cert(CERTIFICATE.findall(bundle(label)[f"{kind}.pem"])[0])
    eventually(f"{host}:{port} serves its new certificate", lambda: served_certificate(host, port, kind) == wanted)


def expect_members(names: list[str]) -> None:
    """Each of these hosts must see all of them as the started members of etcd, and no other."""
    wanted = sorted(([f"https://{ADDRESS[name]}:2380"], [f"https://{ADDRESS[name]}:2379"]) for name in names)
    context = tls_context("etcd", has_identity=True)
    for name in names:
        with closing(http.client.HTTPSConnection(ADDRESS[name], 2379, timeout=ANSWER_SECONDS, context=context)) as etcd:
            etcd.request("POST", "/v3/cluster/member/list", "{}")
            printed = etcd.getresponse().read().decode()
        expect_in('"members"', printed)
        # A member publishes its client URLs when it starts.
        found = sorted((it["peerURLs"], it.get("clientURLs", [])) for it in json.loads(printed)["members"])
        expect(f"the members of etcd on {name}", wanted, found)
