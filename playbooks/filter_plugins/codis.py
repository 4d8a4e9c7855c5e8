"""Filters that find the addresses of hosts, and quote values for the format of each file."""

from __future__ import annotations

import functools
import ipaddress
import json
import re
import socket
import subprocess
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import yaml  # type: ignore[import-untyped, unused-ignore]
from ansible.errors import AnsibleFilterError

PORT_MAX = 65535
PLAIN = re.compile(r"[\w.,:/@+=-]*", re.ASCII)
REDIS_PASSWORD = re.compile(r"requirepass|masterauth|primaryauth|tls-.*-pass|sentinel sentinel-pass", re.IGNORECASE)
REDIS_QUOTED = re.compile(r""" "(\\.|[^"\\])*" | '(\\'|\\(?!')|[^'\\])*' """, re.VERBOSE)
BUFFER_LIMITS = re.compile(r"(client-output-buffer-limit)((?:\s+\w+){4})+\s*", re.IGNORECASE)
TWEMPROXY_ENTRY = re.compile(r"(\S+):(\d+)(?:\s+(.*))?")


def text(value: Any) -> str:
    """Converts a password to a string: YAML reads digits as a number, and nothing as null."""
    return "" if value is None else str(value)


def is_ip(value: str) -> bool:
    try:
        ipaddress.ip_address(value)
    except ValueError:
        return False
    return True


def is_network(value: Any) -> bool:
    try:
        ipaddress.ip_network(str(value))
    except ValueError:
        return False
    return True


def is_ports(value: Any) -> bool:
    """Returns true for a port, or a range such as 9100-9200."""
    found = re.fullmatch(r"([1-9][0-9]*)(?:-([1-9][0-9]*))?", str(value))
    return bool(found and int(found[1]) <= int(found[2] or found[1]) <= PORT_MAX)


@functools.cache
def resolve(name: str) -> str:
    """Returns the IP address of a name, or the name if it has none that other hosts could use."""
    if is_ip(name):
        return name
    try:
        found = socket.gethostbyname(name)
    except OSError:
        return name
    return name if found.startswith("127.") else found


def address(host: str, hostvars: Mapping[str, Any]) -> str:
    """Returns the address of a host. `hostvars` does not contain role defaults."""
    variables = hostvars[host]
    return str(variables.get("codis_address") or resolve(str(variables.get("ansible_host", host))))


def server_address(server: str, hostvars: Mapping[str, Any]) -> str:
    """Returns the address of a server that the inventory names as HOST:PORT."""
    host, port = server.split(":")
    return f"{address(host, hostvars)}:{port}"


def zones(hosts: Iterable[str], hostvars: Mapping[str, Any]) -> dict[str, list[str]]:
    """Returns the addresses of the hosts in each zone."""
    found: dict[str, set[str]] = {}
    for host in hosts:
        if zone := text(hostvars[host].get("codis_zone")):
            found.setdefault(zone, set()).add(address(host, hostvars))
    return {zone: sorted(addresses) for zone, addresses in sorted(found.items())}


def role_faults(known: Iterable[str], standby: Any, preferred: Any) -> list[str]:
    """Returns what is wrong with `codis_standby_zones` and `codis_preferred_zones`, given the zones of all hosts."""
    lists = [standby or [], preferred or []]
    if faults := [f"{it} is no list" for it in lists if not isinstance(it, list)]:
        return faults
    first, second = (set(map(text, it)) for it in lists)
    faults = [f"no host is in {zone}" for zone in sorted((first | second).difference(known))]
    return faults + [f"{zone} is in both" for zone in sorted(first & second)]


def spare_faults(spares: Any, grouped: list[str], hosts: list[str]) -> list[str]:
    """Returns what is wrong with `codis_spares`, given the servers of all groups and the hosts of `servers`."""
    if not isinstance(spares, list):
        return ["it is no list"]
    faults = []
    for index, spare in enumerate(spares):
        host, _, port = text(spare).partition(":")
        if not (isinstance(spare, str) and port.isdigit() and is_ports(port)):
            faults.append(f"{spare} is not HOST:PORT")
        elif host not in hosts:
            faults.append(f"{host} is no host of `servers`")
        elif spare in grouped:
            faults.append(f"{spare} is also in codis_groups")
        elif spare in spares[:index]:
            faults.append(f"{spare} is listed twice")
    return faults


def merge(defaults: Mapping[str, Any], settings: Mapping[str, Any] | None) -> dict[str, Any]:
    """Returns the defaults that `settings` does not name, and then `settings`. Null removes a default."""
    own = settings or {}
    names = {str(name).lower() for name in own}
    kept = {name: value for name, value in defaults.items() if name not in names}
    return kept | {name: value for name, value in own.items() if value is not None or str(name).lower() not in defaults}


def older_than(items: Iterable[str], release: str) -> list[str]:
    """Selects among `NAME VERSION` or `NAME_VERSION`. A build before a tag, such as 0.6.0~git1, counts as that version.

    The version of Codis 3.2 starts with a date, and is never selected.
    """

    def numbers(version: str) -> list[int]:
        return [int(it) for it in f"{version}.0".split(".")[:3]]

    found = {it: re.match(r"[a-z-]+[ _](\d+\.\d+(?:\.\d+)?)", it) for it in items}
    return [it for it, version in found.items() if version and numbers(version[1]) < numbers(release)]


def redis_word(value: Any) -> str:
    """Quotes one argument for redis.conf or sentinel.conf."""
    escaped = re.sub(r'["\\]', r"\\\g<0>", text(value))
    return '"' + re.sub(r"[\x00-\x1f\x7f]", lambda match: f"\\x{ord(match[0]):02x}", escaped) + '"'


def redis_arguments(value: Any, name: str) -> str:
    """Formats the value of a setting. A string may have several arguments, unless it is a password."""
    if isinstance(value, bool):
        return "yes" if value else "no"
    words = text(value)
    is_password = REDIS_PASSWORD.fullmatch(name) and not REDIS_QUOTED.fullmatch(words)
    return redis_word(words) if not words or (is_password and not PLAIN.fullmatch(words)) else words


def split_classes(line: str) -> list[str]:
    """Returns one line for each class of `client-output-buffer-limit`, since each is a setting of the product."""
    if not BUFFER_LIMITS.fullmatch(line):
        return [line]
    name, *words = line.split()
    return [" ".join([name, *words[start : start + 4]]) for start in range(0, len(words), 4)]


def redis_lines(settings: Mapping[str, Any] | None) -> list[str]:
    """Formats settings; a list repeats its setting."""
    return [
        line
        for name, value in (settings or {}).items()
        for item in (value if isinstance(value, list) else [value])
        for line in split_classes(f"{name} {redis_arguments(item, name)}")
    ]


def toml_value(value: Any, name: str) -> str:
    """Formats a setting for TOML; the result is valid YAML too."""
    if name.endswith(("_auth", "_pass", "_auth_previous")):
        value = text(value)
    quoted = json.dumps(value, ensure_ascii=False, default=str)
    # YAML refuses these, or reads them as line breaks.
    return re.sub(r"[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]", lambda match: f"\\u{ord(match[0]):04x}", quoted)


def environment_value(value: Any) -> str:
    """Quotes a value for an EnvironmentFile of systemd."""
    words = text(value)
    return words if PLAIN.fullmatch(words) else '"' + re.sub(r'["\\$`]', r"\\\g<0>", words) + '"'


def alert_value(value: Any, may_be_quoted: bool = False) -> str:
    """Quotes a value for alerts.conf, where a doubled quote stands for itself."""
    words = ", ".join(map(text, value)) if isinstance(value, list) else text(value)
    if PLAIN.fullmatch(words) or (may_be_quoted and re.fullmatch(r""""[^"]*"|'[^']*'""", words)):
        return words
    quote = "'" if '"' in words else '"'
    return quote + words.replace(quote, quote * 2) + quote


def pem_blocks(source: str, kind: str) -> list[str]:
    if "B\0E\0G\0I\0N" in str(source):
        raise AnsibleFilterError("codis_tls_ca_file, codis_tls_cert_file or codis_tls_key_file is in UTF-16: save it as UTF-8")
    blocks = re.findall(rf"-----BEGIN {kind}-----.*?-----END {kind}-----", str(source), re.DOTALL)
    return [block.replace("\r", "") + "\n" for block in blocks]


def certificates(source: str) -> str:
    """Returns the certificates of a PEM file, without keys and comments."""
    if blocks := pem_blocks(source, "CERTIFICATE"):
        return "".join(blocks)
    raise AnsibleFilterError(
        "codis_tls_ca_file or codis_tls_cert_file has no certificate in PEM format. Convert it with `openssl x509`"
    )


def private_key(source: str) -> str:
    """Returns the key of a PEM file as PKCS #8, which is the one format that all programs read."""
    key = "".join(pem_blocks(source, "[A-Z ]*PRIVATE KEY"))
    done = subprocess.run(["openssl", "pkey", "-passin", "pass:"], input=key, capture_output=True, text=True, check=False)
    if done.returncode:
        raise AnsibleFilterError(
            "codis_tls_key_file has no key in PEM format, or the key has a password. Convert it with "
            "`openssl pkey`, and protect the file with ansible-vault"
        )
    return done.stdout


def twemproxy_pools(source: str) -> Any:
    """Reads nutcracker.yml as twemproxy does: each scalar is a string."""
    return yaml.load(str(source), Loader=yaml.BaseLoader)


def twemproxy_replace(source: str, server: str, proxy: str) -> str:
    """Replaces a server in all pools, and keeps the rest of the file, comments included."""
    source = str(source)
    edits = {}
    for _, pool in yaml.compose(source, Loader=yaml.BaseLoader).value:
        for node in (node for key, value in pool.value if key.value == "servers" for node in value.value):
            entry = TWEMPROXY_ENTRY.fullmatch(node.value)
            if entry and entry[1] == server:
                # twemproxy hashes the name of a server. Without one it hashes the address.
                name = entry[3] or server
                edits[node.start_mark.index, node.end_mark.index] = json.dumps(f"{proxy}:{entry[2]} {name}")
    for (start, end), replacement in sorted(edits.items(), reverse=True):
        source = source[:start] + replacement + source[end:]
    return source


class FilterModule:
    def filters(self) -> dict[str, Callable[..., Any]]:
        return {
            "codis_address": address,
            "codis_alert_value": alert_value,
            "codis_certificates": certificates,
            "codis_environment_value": environment_value,
            "codis_is_ip": is_ip,
            "codis_is_network": is_network,
            "codis_is_ports": is_ports,
            "codis_merge": merge,
            "codis_older_than": older_than,
            "codis_private_key": private_key,
            "codis_redis_arguments": redis_arguments,
            "codis_redis_lines": redis_lines,
            "codis_redis_word": redis_word,
            "codis_server_address": server_address,
            "codis_spare_faults": spare_faults,
            "codis_text": text,
            "codis_toml_value": toml_value,
            "codis_twemproxy_pools": twemproxy_pools,
            "codis_twemproxy_replace": twemproxy_replace,
            "codis_zones": zones,
            "codis_role_faults": role_faults,
        }
