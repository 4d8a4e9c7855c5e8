#!/usr/bin/python3
"""Finds the ports that the firewall must leave open, or checks that ports can be reached."""

from __future__ import annotations

import re
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = r"""
module: codis_ports
short_description: Finds the ports that the firewall must leave open, or checks that ports can be reached
description:
  - Without options it returns the ports of C(ssh), those of the C(servers) that run, whether the
    firewall's table is C(loaded), and whether C(firewalld) runs.
options:
  reach: {description: Fail if packets to one of these addresses are dropped., type: list, elements: str}
"""

CONNECT_SECONDS = 5


def output_of(module: Any, *command: str) -> str:
    program = module.get_bin_path(command[0], opt_dirs=["/usr/sbin"])
    return str(module.run_command([program, *command[1:]])[1]) if program else ""


def ssh_ports(module: Any) -> list[int]:
    """Returns the ports in the settings of sshd, those where it listens now, and those of its socket unit."""
    found = re.findall(r"(?m)^(?:port |listenaddress \S*:)(\d+)", output_of(module, "sshd", "-T"))
    found += re.findall(r'(?m)^\S+ +\d+ +\d+ +(?!127\.|\[::1\])\S*:(\d+) .*"sshd"', output_of(module, "ss", "-ltnpH"))
    sockets = output_of(module, "systemctl", "show", "-p", "Listen", "ssh.socket", "sshd.socket")
    found += re.findall(r":(\d+) \(Stream\)", sockets)
    return sorted({22, *map(int, found)})


def server_ports(module: Any) -> list[int]:
    """A server may still have slots after its group was deleted from the inventory."""
    units = output_of(module, "systemctl", "list-units", "--plain", "--no-legend", "codis-server@*.service")
    ports = re.findall(r"(?m)^codis-server@(\d+)\.service", units)
    return sorted(int(port) for port in ports if Path(f"/etc/codis/server/{port}.conf").exists())


def fault_of(address: str) -> str:
    host, _, port = address.rpartition(":")
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as connection:
        connection.settimeout(CONNECT_SECONDS)
        try:
            connection.connect((host, int(port)))
        except ConnectionRefusedError:
            # The packet arrived, and the process has not started yet.
            pass
        except OSError as error:
            return f"{address} from {connection.getsockname()[0]}: {error}"
    return ""


def main() -> None:
    module = AnsibleModule(argument_spec={"reach": {"type": "list", "elements": "str"}}, supports_check_mode=True)
    if module.params["reach"] is None:
        loaded = "table inet codis" in output_of(module, "nft", "list", "tables").splitlines()
        firewalld = output_of(module, "systemctl", "is-active", "firewalld").strip() == "active"
        ports = {"ssh": ssh_ports(module), "servers": server_ports(module)}
        module.exit_json(changed=False, loaded=loaded, firewalld=firewalld, **ports)
    with ThreadPoolExecutor(32) as pool:
        faults = [fault for fault in pool.map(fault_of, module.params["reach"]) if fault]
    if faults:
        module.fail_json(
            msg="This host cannot open connections to other hosts of the cluster. Add its source address to "
            "codis_firewall_trusted, check other firewalls, or run site.yml with -e codis_firewall=false.",
            faults=faults,
        )
    module.exit_json(changed=False)


if __name__ == "__main__":
    main()
