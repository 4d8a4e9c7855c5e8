#!/usr/bin/python3
"""Reads the state of TLS on this host, and changes it in running servers."""

from __future__ import annotations

import ipaddress
import os
import re
import shutil
import ssl
import sys
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import (
    PROXY_TLS_PORT,
    SERVERS,
    TLS_FOLDER,
    CodisError,
    InProgress,
    ServerFile,
    is_copying,
    poll,
    read_info,
    tls_stage,
)

DOCUMENTATION = r"""
module: codis_tls
short_description: Reads the state of TLS on this host, and changes it in running servers
description:
  - C(inspect) returns the C(stage), the running C(units), the installed C(ca) and C(certificate), the addresses of
    the proxy's C(plain_clients) and C(tls_clients), and the C(faults) that prevent TLS.
  - C(switch) turns TLS on or off in each server and in its file, which does not make the process outdated.
  - C(reconnect) replaces the connection of each replica to its master.
  - C(reload) makes the servers read their certificates again.
options:
  step: {description: What to do., type: str, choices: [inspect, switch, reconnect, reload], required: true}
  address: {description: The address of this host., type: str, required: true}
  enable: {description: Whether the product is to use TLS., type: bool, default: false}
  directives: {description: The settings of a server with TLS besides its ports., type: dict, default: {}}
  sync_seconds: {description: The longest wait for a replica that needs a full sync., type: int, default: 0}
"""

# Starts the last part of a server's file.
MARK = "# TLS\n"
PROXY_PORT = 19000
# The master of a parked replica, such as a server that a spare has replaced. No server listens there.
PARKING = ("127.0.0.1", "1")
# A replica shows no progress while its master delays a full sync, for up to four minutes.
RECONNECT_SECONDS = 300


class Server(ServerFile):
    def supports_tls(self) -> bool:
        with closing(self.connect()) as server:
            version = re.findall(rb"redis_version:(\d+)", server.call("INFO", "server"))[0]
            return int(version) >= 7 and bool(server.call("CONFIG", "GET", "tls-port"))

    def switch(self, enable: bool, directives: dict[str, str], is_running: bool) -> None:
        # The old port comes first, since the new one has the same number.
        on = {"port": "0", "tls-port": self.port, "tls-replication": "yes", **directives}
        settings = on if enable else {"tls-port": "0", "port": self.port, "tls-replication": "no"}
        if is_running:
            with closing(self.connect()) as server:
                server.call("CONFIG", "SET", *(word for pair in settings.items() for word in pair))
        lines = MARK + "".join(f"{name} {value}\n" for name, value in on.items()) if enable else ""
        self.rewrite(re.split(f"(?m)^{MARK}", self.file.read_text(encoding="utf-8"))[0] + lines)

    def rewrite(self, text: str) -> None:
        """Keeps the time of the file, by which codis_stale decides on a restart."""
        new, status = self.file.with_suffix(".new"), self.file.stat()
        new.touch(0o600)
        with new.open("w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        os.chown(new, status.st_uid, status.st_gid)
        shutil.copystat(self.file, new)
        new.rename(self.file)

    def link_faults(self) -> list[str]:
        with closing(self.connect()) as server:
            info = read_info(server)
        if info.get("master_link_status") != "down" or (info["master_host"], info["master_port"]) == PARKING:
            return []
        return [InProgress("its full sync has not ended") if is_copying(info) else "it does not reach its master"]

    def reconnect(self, sync_seconds: int) -> None:
        with closing(self.connect()) as server:
            server.call("CLIENT", "KILL", "TYPE", "master")
        if faults := poll(self.link_faults, RECONNECT_SECONDS, sync_seconds):
            raise CodisError(f"{faults[0]}: see /var/log/codis/codis-server-{self.port}.log")

    def reload(self) -> bool:
        """Returns true if the server had another certificate. A new CA does not show, so it always reloads."""
        with closing(self.connect()) as server:
            if not isinstance(server.socket, ssl.SSLSocket):
                return False
            server.call("CONFIG", "SET", "tls-cert-file", str(TLS_FOLDER / "host.pem"))
            return server.socket.getpeercert(True) != ssl.PEM_cert_to_DER_cert(certificates("host.pem")[0])


def certificates(name: str) -> list[str]:
    return re.findall(r"(?s)-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----\n", (TLS_FOLDER / name).read_text())


def clients_of(port: int) -> list[str]:
    """Returns the addresses with an established connection to a port of this host."""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    peers = {row[2].partition(":")[0] for row in rows if row[1].endswith(f":{port:04X}") and row[3] == "01"}
    return sorted(str(ipaddress.ip_address(int(peer, 16).to_bytes(4, sys.byteorder))) for peer in peers)


def find_faults(module: Any, servers: list[Server]) -> list[str]:
    faults = []
    if "--tls-redis" not in module.run_command(["codis-admin", "--help"])[1]:
        faults.append("The installed programs of Codis have no TLS: run upgrade.yml first.")
    for server in servers:
        # A server that is down is reported by the check of the groups.
        with suppress(CodisError, OSError):
            if not server.supports_tls():
                faults.append(f"{server.address} must be Redis 7.0 or newer, built with TLS: upgrade it first.")
    return faults


def inspect(module: Any, units: list[str], servers: list[Server]) -> dict[str, Any]:
    stage = tls_stage()
    is_installed = stage != "off" and (TLS_FOLDER / "host.pem").exists() and (TLS_FOLDER / "ca.pem").exists()
    has_proxy = "codis-proxy" in units
    is_tls_only = has_proxy and "\nproxy_tls_only = true" in Path("/etc/codis/proxy.toml").read_text(encoding="utf-8")
    return {
        "stage": stage,
        "units": units,
        "is_used": bool(units) or stage != "off",
        "has_folder": TLS_FOLDER.exists(),
        "ca": "".join(certificates("ca.pem")) if is_installed else "",
        "certificate": "".join(certificates("host.pem")) if is_installed else "",
        "plain_clients": clients_of(PROXY_PORT) if has_proxy and not is_tls_only else [],
        "tls_clients": clients_of(PROXY_TLS_PORT) if has_proxy else [],
        "faults": find_faults(module, servers) if module.params["enable"] and units and stage == "off" else [],
    }


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "step": {"type": "str", "choices": ["inspect", "switch", "reconnect", "reload"], "required": True},
            "address": {"type": "str", "required": True},
            "enable": {"type": "bool", "default": False},
            "directives": {"type": "dict", "default": {}},
            "sync_seconds": {"type": "int", "default": 0},
        },
        supports_check_mode=True,
    )
    step = module.params["step"]
    command = ["systemctl", "list-units", "--plain", "--no-legend", "--state=active", "codis-*.service"]
    listed = module.run_command(command, check_rc=True)[1]
    units = re.findall(r"(?m)^(codis-(?:server@\d+|sentinel|dashboard|proxy|fe))\.service", listed)
    servers = [Server(file, module.params["address"]) for file in sorted(SERVERS.glob("[0-9]*.conf"))]
    running = [server for server in servers if f"codis-server@{server.port}" in units]
    if step == "inspect":
        module.exit_json(changed=False, **inspect(module, units, running))
    changed = step != "reload" and bool(servers)
    for server in [] if module.check_mode else servers if step == "switch" else running:
        try:
            if step == "switch":
                server.switch(module.params["enable"], module.params["directives"], server in running)
            elif step == "reconnect":
                server.reconnect(module.params["sync_seconds"])
            else:
                changed |= server.reload()
        except (CodisError, OSError) as error:
            module.fail_json(msg=f"The {step} of {server.address} failed: {error}. Fix the cause, and run site.yml again.")
    module.exit_json(changed=changed)


if __name__ == "__main__":
    main()
