"""Checks that the ports of a new cluster require a secret, and that its secrets stay private."""

import base64
import socket
import ssl
import tomllib
from collections.abc import Iterable

from hosts import ADDRESS, Failed, expect
from install_shell import BACKUP, execute, expect_in, output, run, secret
from install_state import ANSWER_SECONDS, bundle, servers, status, tls_context

PASSWORDS = ["client-password", "server-password", "sentinel-password", "admin-password"]
SSH_PORT = 22
PROXY_PORT = 19000
PROXY_TLS_PORT = 19443
PROXY_SENTINEL_PORT = 19379
METRICS_PORT = 9355
PAGES = {METRICS_PORT: "/metrics", 11080: "/proxy", 18080: "/topom", 18090: "/list"}
ROLE_PORTS = {"etcd": [2379, 2380], "dashboard": [18080, 18090], "proxy": [11080, PROXY_PORT]}


def answer(host: str, port: int, request: str, context: ssl.SSLContext | None = None) -> str:
    """Returns the first line of a port's reply, or why it has ended the connection."""
    with socket.create_connection((ADDRESS[host], port), ANSWER_SECONDS) as plain:
        try:
            with context.wrap_socket(plain, server_hostname=ADDRESS[host]) if context else plain as connection:
                connection.sendall(request.encode())
                return connection.makefile("rb").readline().decode(errors="replace").strip()
        except (ssl.SSLError, ConnectionError) as error:
            return f"closed: {error}"


def resp(*words: str) -> str:
    return f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)


def get(path: str, password: str = "", user: str = "admin") -> str:
    login = base64.b64encode(f"{user}:{password}".encode()).decode()
    header = f"Authorization: Basic {login}\r\n" if password else ""
    return f"GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{header}\r\n"


def expect_answer(host: str, port: int, request: str, text: str, context: ssl.SSLContext | None = None) -> None:
    if text not in (found := answer(host, port, request, context)):
        raise Failed(f"{host}:{port}: expected {text!r}, found {found!r}")


def check_etcd(host: str, port: int) -> None:
    context = tls_context("etcd", has_identity=False)
    # With this version the handshake itself fails, so the alert is not lost to a reset.
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    expect_answer(host, port, get("/version"), "ALERT", context)
    expect(f"{host}:{port} answers plaintext", False, " 200" in answer(host, port, get("/version")))


def check_page(host: str, port: int, context: ssl.SSLContext | None) -> None:
    login = get(PAGES[port], secret("admin-password"))
    expect_answer(host, port, get(PAGES[port]), " 401", context)
    expect_answer(host, port, login, " 200", context)
    if context:
        expect(f"{host}:{port} answers plaintext", False, " 200" in answer(host, port, login))


def check_redis(host: str, port: int, password: str, context: ssl.SSLContext | None) -> None:
    login = resp("AUTH", secret(password))
    if context:
        expect(f"{host}:{port} accepts plaintext", False, answer(host, port, login).startswith("+"))
        if port == PROXY_PORT:
            return
    expect_answer(host, port, login, "+OK", context)
    # The proxies' port for Sentinel clients accepts any password.
    if port != PROXY_SENTINEL_PORT:
        expect_answer(host, port, resp("INFO"), "-NOAUTH", context)


def check_ports(names: Iterable[str], operator: str) -> None:
    """Each host must listen on exactly the ports of its roles. `operator` is a host that shows the status."""
    description = tomllib.loads((BACKUP / "cluster.toml").read_text())
    uses_tls = description["cluster"].get("tls")
    context = tls_context("tls", has_identity=True) if uses_tls else None
    proxy_ports = [PROXY_TLS_PORT] if uses_tls else []
    proxy_ports += [PROXY_SENTINEL_PORT] if description["cluster"].get("sentinel_masters") else []
    passwords = {it["addr"]: "server-password" for it in servers(operator)}
    passwords |= {it["addr"]: "sentinel-password" for it in status(operator)["sentinels"]}
    for host in names:
        address = ADDRESS[host]
        roles = next(it.get("roles", []) for it in description["hosts"] if it["address"] == address)
        known = {port for role in roles for port in ROLE_PORTS[role]} | set(proxy_ports if "proxy" in roles else [])
        known |= {int(addr.split(":")[1]) for addr in passwords if addr.startswith(f"{address}:")}
        known |= {METRICS_PORT} if f"{address}:26379" in passwords else set()
        sockets = [line.split()[3].rsplit(":", 1) for line in run(host, "ss -ltnH").splitlines()]
        # Debian's own etcd stays on a host without that role.
        sockets = [it for it in sockets if "etcd" in roles or it not in (["127.0.0.1", "2379"], ["127.0.0.1", "2380"])]
        listening = {int(port) for _, port in sockets}
        if listening - {SSH_PORT} != known:
            raise Failed(f"{host} must listen on {sorted(known)}:\n{run(host, 'sudo ss -ltnp')}")
        for port in sorted(known):
            if port in ROLE_PORTS["etcd"]:
                check_etcd(host, port)
            elif port in PAGES:
                check_page(host, port, context)
            else:
                check_redis(host, port, passwords.get(f"{address}:{port}", "client-password"), context)


def files_with(host: str, account: str, patterns: list[str], paths: str) -> list[str]:
    """Returns the files in which an account finds a pattern. No command line has the patterns."""
    # /etc/passwd shows that the search works.
    stdin = "\n".join([*patterns, "root:x:0:0:"]).encode()
    found = output(execute(host, f"sudo -u {account} grep -rlsF --exclude=*.deb -f - {paths}", stdin))
    expect_in("/etc/passwd\n", found)
    return [path for path in found.splitlines() if not path.startswith("/etc/passwd")]


def check_secrets(names: Iterable[str]) -> None:
    passwords = [secret(name) for name in PASSWORDS]
    # The first line of a key's body has a part of the private number.
    ca_keys = [path.read_text().splitlines()[1] for path in BACKUP.glob("secrets/*-ca.key")]
    expect("the folder has the key of a CA", True, bool(ca_keys))
    for path in BACKUP.glob("*.tar"):
        found = [name for name, text in bundle(path.stem).items() if any(key in text for key in ca_keys)]
        expect(f"the key of a CA in {path.name}", [], found)
    private = [*passwords, *ca_keys, "PRIVATE KEY"]
    for host in names:
        paths = "/etc /home /tmp /run/codis* /var/lib/codis /var/lib/etcd /var/log"
        expect(f"secrets that any account reads on {host}", [], files_with(host, "nobody", private, paths))
        expect(f"the key of a CA on {host}", [], files_with(host, "root", ca_keys, "/etc"))
        expect(f"secrets in the logs of {host}", [], files_with(host, "root", private, "/etc/passwd /var/log/codis"))
        for command in ["sudo journalctl --all --no-pager", "ps -e -ww -o args"]:
            found = [line for line in run(host, command).splitlines() if any(it in line for it in private)]
            expect(f"secrets in `{command}` on {host}", [], found)
