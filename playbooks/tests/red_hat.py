#!/usr/bin/env python3
"""The plays on hosts that imitate the Red Hat family.

Two hosts are Debian with its dnf, rpm and firewalld, and with the os-release of Rocky Linux. Empty
RPMs stand in for those of the distribution. The third host stays Debian, and has an etcd that the
plays do not manage. `playbooks/test red_hat` starts it. Arguments name the steps to run.
"""

import socket
import subprocess
import sys

import hosts
import product
from hosts import ADDRESS, PACKAGES, expect, ssh
from product import HOSTS, play, refused, set_variables

RED_HAT = HOSTS[:2]
STAND_IN = """
printf '%s\\n' 'Name: {name}' 'Version: 1' 'Release: 1' 'Summary: stand-in' 'License: MIT' \\
    {provides} %description %files >/tmp/stand-in.spec
rpmbuild --quiet -bb --define '_rpmdir /srv/rpms' /tmp/stand-in.spec
"""


def stand_in(name: str, provides: set[str]) -> str:
    return STAND_IN.format(name=name, provides=" ".join(f"'Provides: {it}'" for it in provides))


def is_open(port: int) -> bool:
    try:
        socket.create_connection((ADDRESS["codis01"], port), 1).close()
    except OSError:
        return False
    return True


def versions(host: str) -> set[str]:
    return set(ssh(host, "rpm --query --all --queryformat '%{VERSION} ' 'codis-*'").split())


def prepare() -> None:
    """two hosts get dnf, a repository and another name; one runs firewalld"""
    # With Mitogen, the module apt cannot install its own library.
    tools = "dnf rpm createrepo-c redis-server"
    hosts.install_debian(
        {"codis01": f"{tools} firewalld nftables", "codis02": f"{tools} nftables",
         "codis03": "python3-apt etcd-server"}
    )
    query = ["rpm", "--query", "--package", "--queryformat", "[%{REQUIRENAME}\\n]"]
    files = map(str, (PACKAGES / "rpm-1.0").glob("*.rpm"))
    required = subprocess.check_output([*query, *files], text=True).split()
    system = {name for name in required if not name.startswith(("codis", "config(", "rpmlib("))}
    others = "".join(stand_in(name, set()) for name in ("redis", "logrotate", "nftables"))
    for host in RED_HAT:
        ssh(host, f"""set -e
            {stand_in("system", system)}{others}
            createrepo_c --quiet /srv/rpms
            mkdir -p /etc/yum.repos.d /etc/dnf/vars
            printf '[base]\\nbaseurl=file:///srv/rpms\\ngpgcheck=0\\n' >/etc/yum.repos.d/base.repo
            echo 9 >/etc/dnf/vars/releasever
            rm /etc/os-release
            printf 'ID=rocky\\nID_LIKE="rhel centos fedora"\\nVERSION_ID=9\\n' >/etc/os-release""")
    # D-Bus started before the account of polkit existed.
    ssh("codis01", "systemctl restart dbus && systemctl start firewalld")
    members = {
        "servers": (1, 2), "sentinels": (1, 2, 3), "coordinators": (),
        "proxies": (1,), "dashboards": (2,), "web": (), "monitoring": (),
    }
    groups = {1: ["codis01:6379", "codis02:6379"]}
    etcd = f"{ADDRESS['codis03']}:2379"
    ssh("codis03", "systemd-run --quiet etcd --data-dir=/var/lib/own-etcd "
        f"--listen-client-urls=http://{etcd} --advertise-client-urls=http://{etcd}")
    product.prepare(
        members, codis_groups=groups, codis_coordinator_addresses=etcd,
        codis_firewall=True, codis_firewall_other_ports=[2379],
    )
    product.use_packages("rpm-1.0")


def refuse() -> None:
    """site.yml refuses monitoring on such a host"""
    extra = product.INVENTORY / "extra"
    extra.write_text("[monitoring]\ncodis02\n")
    refused("Use Debian hosts", "site.yml")
    extra.unlink()


def install() -> None:
    """site.yml installs RPMs beside a Debian host, and opens only the product's ports"""
    play("site.yml")
    for host in RED_HAT:
        expect("versions", {"1.0"}, versions(host))
        ssh(host, "rpm --query redis logrotate nftables")
    expect("open ports", [19000], [port for port in (19000, 6379, 26379) if is_open(port)])


def repeat() -> None:
    """a second run changes nothing"""
    expect("changes", [], [task for tasks in play("site.yml").values() for task in tasks])


def upgrade() -> None:
    """upgrade.yml replaces the RPMs, and restarts the daemons"""
    product.use_packages("rpm-1.1")
    play("upgrade.yml")
    for host in RED_HAT:
        expect("versions", {"1.1"}, versions(host))
        # The helper of codis-server-start runs for as long as its server, which restarts only for a new Redis.
        old = ssh(host, "ls -l /proc/*/exe 2>/dev/null | grep 'codis.*deleted' | grep -v server-start", check=False)
        expect("old programs", "", old)


def remove_firewall() -> None:
    """without codis_firewall, firewalld has only the operator's rules"""
    ssh("codis01", "firewall-cmd --permanent --zone=trusted --add-source=10.0.10.16/28")
    set_variables(codis_firewall=False)
    play("site.yml")
    expect("files", "", ssh("codis01", "grep -rl --include='*.xml' -i codis /etc/firewalld", False))
    expect("open ports", [], [port for port in (19000, 6379, 26379) if is_open(port)])


STEPS = [prepare, refuse, install, repeat, upgrade, remove_firewall]

if __name__ == "__main__":
    product.set_environment()
    hosts.run([globals()[name] for name in sys.argv[1:]] or STEPS)
