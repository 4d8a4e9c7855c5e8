"""Finds the sentinel that has started this process."""

import os
import socket
import sys
import time


def join(host, port):
    """`host:port`, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def split(text, port=26379):
    """Host and port of such a text."""
    host, colon, digits = text.rpartition(":")
    if not colon or not digits.isdecimal() or (":" in host and not host.startswith("[")):
        host, digits = text, port
    return host.strip("[]"), int(digits)


def local(settings, patience=0):
    """The address of the sentinel that has started this process, or of the one in the settings.

    A sentinel that is starting may run a script before it accepts connections.
    """
    if settings["sentinel"]:
        return split(settings["sentinel"])
    end = time.monotonic() + patience
    while True:
        found = of_ancestors(settings)
        if found or time.monotonic() >= end:
            # Without `patience` this is a manual test, which no sentinel has started.
            return found or (not patience and of_host(settings)) or ("127.0.0.1", 26379)
        time.sleep(0.2)


def of_ancestors(settings):
    """The address of the nearest sentinel among the ancestors of this process."""
    process = os.getppid()
    # A script that the operator put in between has a process of its own.
    for _ in range(4):
        address = served_by(process, settings)
        if address:
            return address
        try:
            with open(f"/proc/{process}/stat", encoding="latin-1") as file:
                process = int(file.read().rpartition(")")[2].split()[1])
        except (OSError, ValueError, IndexError):
            break
        if process <= 1:
            break
    return None


def of_host(settings):
    """The address of a sentinel that the same user runs on this host."""
    for name in os.listdir("/proc"):
        address = served_by(name, settings) if name.isdecimal() else None
        if address:
            return address
    return None


def served_by(process, settings):
    """Where a process accepts connections, if it is a sentinel."""
    try:
        with open(f"/proc/{process}/cmdline", encoding="latin-1") as file:
            if "sentinel" not in file.read():
                return None
    except OSError:
        return None
    addresses = listening(process)
    if len(addresses) > 1:
        # One may be the port of its metrics.
        from alert_sentinel import is_sentinel

        addresses = [at for at in addresses if is_sentinel(at, settings)] or addresses
    return addresses[0] if addresses else None


def listening(process):
    """Where a process accepts TCP connections."""
    inodes = set()
    try:
        names = os.listdir(f"/proc/{process}/fd")
    except OSError:
        return []
    for name in names:
        try:
            target = os.readlink(f"/proc/{process}/fd/{name}")
        except OSError:
            # It was closed meanwhile.
            continue
        if target.startswith("socket:["):
            inodes.add(target[8:-1])
    found = []
    for table, family in (("tcp", socket.AF_INET), ("tcp6", socket.AF_INET6)):
        try:
            with open(f"/proc/self/net/{table}", encoding="ascii") as file:
                rows = [line.split() for line in file][1:]
        except OSError:
            continue
        found += [address_of(row[1], family) for row in rows if row[3] == "0A" and row[9] in inodes]
    return found


def address_of(text, family):
    """Host and port of a hexadecimal address in /proc; a wildcard is the loopback address."""
    host, port = text.split(":")
    # Each group of four bytes is in the order of this processor.
    words = [int(host[i:i + 8], 16) for i in range(0, len(host), 8)]
    data = b"".join(word.to_bytes(4, sys.byteorder) for word in words)
    if not any(data):
        return ("127.0.0.1" if family == socket.AF_INET else "::1"), int(port, 16)
    return socket.inet_ntop(family, data), int(port, 16)
