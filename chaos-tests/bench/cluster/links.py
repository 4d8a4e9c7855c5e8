"""Makes the network of the servers slow or long. Both changes last until the namespace ends."""

import fcntl
import os
import queue
import struct
import threading
import time
from pathlib import Path

from systems import output

SERVERS = "127.1.0.0/16"
# Replies to this address bypass the rate limit, so that it can watch an overloaded server.
OBSERVER = "127.4.0.1"
TUNSETIFF = 0x400454CA
# IFF_TUN | IFF_NO_PI: plain IP packets.
TUN_FLAGS = 0x1001
PACKET_BYTES_MAX = 65_535


def configure(*commands: str) -> None:
    for command in commands:
        output(*command.split())


def limit_rate(host: str, mbits: int) -> None:
    """Limits all that `host` sends, including its replication stream and its replies to sentinels."""
    match = "tc filter add dev lo parent 1: protocol ip"
    configure(
        "ip link set lo mtu 1500",
        "tc qdisc add dev lo root handle 1: htb",
        f"tc class add dev lo parent 1: classid 1:1 htb rate {mbits}mbit burst 64k cburst 64k quantum 1500",
        f"{match} prio 1 u32 match ip dst {OBSERVER} flowid 1:0",
        f"{match} prio 2 u32 match ip src {host} flowid 1:1",
    )


def add_distance(round_trip: float) -> None:
    """Delays the packets between the servers and all other processes.

    Some kernels lack netem, and a TCP relay would hide the distance from the proxy's kernel. So the
    packets pass through a TUN device.
    """
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"far", TUN_FLAGS))
    for name, value in {"far/route_localnet": 1, "far/accept_local": 1, "far/rp_filter": 0, "all/rp_filter": 0}.items():
        Path("/proc/sys/net/ipv4/conf", name).write_text(str(value))
    # `iif lo` matches a packet when it is sent, but not when it returns from the device.
    configure(
        f"ip link set far up mtu {PACKET_BYTES_MAX} txqueuelen 10000",
        "ip route add default dev far src 127.0.0.1 table 1",
        f"ip rule add pref 1 from {SERVERS} to {SERVERS} lookup local",
        f"ip rule add pref 2 iif lo from {SERVERS} lookup 1",
        f"ip rule add pref 3 iif lo to {SERVERS} lookup 1",
        "ip rule add pref 4 lookup local",
        "ip rule del pref 0",
    )
    packets: queue.SimpleQueue[tuple[bytes, float]] = queue.SimpleQueue()

    def receive() -> None:
        while packet := os.read(device, PACKET_BYTES_MAX):
            packets.put((packet, time.monotonic() + round_trip / 2))

    def deliver() -> None:
        while True:
            packet, due = packets.get()
            sleep_until(due)
            os.write(device, packet)

    for work in (receive, deliver):
        threading.Thread(target=work, daemon=True).start()


def sleep_until(due: float) -> None:
    if (left := due - time.monotonic()) > 0:
        time.sleep(left)
