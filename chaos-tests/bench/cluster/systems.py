"""Codis HA and the systems that it is compared with."""

import abc
import binascii
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import time
import zlib
from pathlib import Path
from typing import Any

from resp import call, until

ROOT = Path(__file__).resolve().parents[3]
BIN = Path(os.environ.get("BIN", ROOT / "target" / "release")).resolve()
SENTINELS = [f"127.2.0.{number + 1}:26379" for number in range(3)]
DASHBOARD = "127.0.0.1:18080"
PRODUCT = "bench"
# All benchmarks but durable.py wait for no disk and confirm no reads, like the systems beside them.
UNSYNCED = "appendfsync everysec\n"
UNCONFIRMED_READS = {"ha_read_lease": False, "proxy_read_ack": False}


def output(*command: object, given: str = "") -> str:
    done = subprocess.run([str(it) for it in command], input=given, capture_output=True, text=True, check=False)
    if done.returncode:
        raise OSError(f"{command[0]}: {done.stdout[-500:]}{done.stderr}")
    return done.stdout


def unshared() -> list[str]:
    """Returns the command that runs this program as the first process of new namespaces."""
    flags = ["--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    user = ["--map-root-user"] if os.getuid() else []
    return ["unshare", *user, *flags, sys.executable, "-B", *sys.argv]


def cpu_clock(pid: int) -> int:
    """Returns what clock_getcpuclockid(3) does. That clock includes threads that have ended."""
    return (~pid << 3) | 2


def host_of(addr: str) -> str:
    return addr.partition(":")[0]


def shipped(name: str, **settings: object) -> str:
    """Returns a TOML file of conf/ with other values."""
    text = (ROOT / "conf" / name).read_text()
    for key, value in settings.items():
        written = json.dumps(value if isinstance(value, int) else str(value))
        text = re.sub(rf"(?m)^{key} = .*\n", "", text) + f"{key} = {written}\n"
    return text


def bound_to(addr: str, text: str) -> str:
    host, port = addr.split(":")
    return re.sub(r"(?m)^(bind|port) .*\n", "", text) + f"\nbind {host}\nport {port}\n"


def records(addr: str, *words: str) -> list[dict[str, str]]:
    """Returns the masters, replicas or peers that a sentinel lists."""
    return [dict(zip(it[::2], it[1::2], strict=True)) for it in call(addr, "SENTINEL", *words)]


class System(abc.ABC):
    """Servers on addresses of their own, so that a packet filter can cut off each one."""

    name = ""
    # How long a client waits for a reply before it asks where to send the request.
    patience = 0.0

    def __init__(self, state: Path, groups: int) -> None:
        self.state = state
        self.pairs = [[f"127.1.{group + 1}.{side}:6379" for side in (1, 2)] for group in range(groups)]
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def spawn(self, name: str, *command: object) -> None:
        with (self.state / name / "log").open("a") as log:
            words = [str(it) for it in command]
            self.processes[name] = subprocess.Popen(words, cwd=self.state / name, stdout=log, stderr=log)

    def write(self, name: str, text: str) -> Path:
        (self.state / name).mkdir(parents=True)
        (self.state / name / "conf").write_text(text)
        return self.state / name / "conf"

    def start_servers(self, more: str) -> None:
        text = (ROOT / "conf/server.conf").read_text() + UNSYNCED
        for addr in itertools.chain(*self.pairs):
            own = ("bind-source-addr {host}\n" + more).format(host=host_of(addr))
            self.spawn(addr, "redis-server", self.write(addr, bound_to(addr, text) + own))
        until("the servers run", lambda: all(call(it, "PING") for it in itertools.chain(*self.pairs)))

    def stop(self) -> None:
        for process in self.processes.values():
            process.kill()
        for process in self.processes.values():
            process.wait()

    def cpu_seconds(self) -> dict[str, float]:
        """Returns the CPU time of each kind of program."""
        sums: dict[str, float] = {}
        for name in self.processes:
            kind = name.partition("-")[0] if name[0].isalpha() else "server"
            sums[kind] = sums.get(kind, 0) + self.cpu_seconds_of([name])
        return sums

    def cpu_seconds_of(self, names: list[str]) -> float:
        """Returns the CPU time of some processes. The name of a server is its address."""
        return sum(time.clock_gettime(cpu_clock(self.processes[it].pid)) for it in names)

    def master(self, group: int) -> str:
        return next(it for it in self.pairs[group] if call(it, "ROLE")[0] == "master")

    def are_replicas_connected(self) -> bool:
        roles = ([call(it, "ROLE") for it in pair] for pair in self.pairs)
        return all(sum(role[0] == "slave" and role[3] == "connected" for role in pair) == 1 for pair in roles)

    @abc.abstractmethod
    def start(self) -> None:
        """Starts and configures all processes."""

    @abc.abstractmethod
    def is_redundant(self) -> bool:
        """Returns true if every group can fail over."""

    def restart(self, addr: str, group: int) -> None:
        """Starts a server that was killed, as a replica."""
        other = next(it for it in self.pairs[group] if it != addr)
        self.spawn(addr, "redis-server", self.state / addr / "conf", "--replicaof", *other.split(":"))

    @abc.abstractmethod
    def key(self, group: int, prefix: str) -> str:
        """Returns a key of a group."""

    @abc.abstractmethod
    def entry(self, group: int) -> str:
        """Returns where a client sends the requests for a group."""

    @abc.abstractmethod
    def benchmark_flags(self) -> list[str]:
        """Returns how redis-benchmark reaches the system."""


class Product(System):
    name = "Codis HA"
    patience = 30.0

    def __init__(self, state: Path, groups: int, proxies: int, server_settings: str = "") -> None:
        super().__init__(state, groups)
        self.sentinels = SENTINELS
        self.proxies = [f"127.3.0.{number + 1}:19000" for number in range(proxies)]
        self.server_settings = server_settings
        self.description = 'write_ack = "sync"\n'
        self.dashboard_settings: dict[str, object] = {"product_name": PRODUCT, "admin_addr": DASHBOARD}
        self.proxy_settings: dict[str, object] = {"product_name": PRODUCT, **UNCONFIRMED_READS}
        self.owners: dict[int, int] = {}
        self.workers = [2 if number == 1 else 1 for number in range(proxies)]
        # The proxy for measurements.
        self.proxy = self.proxies[0]

    @staticmethod
    def admin(*words: str, given: str = "") -> Any:
        return output(BIN / "codis-admin", f"--dashboard={DASHBOARD}", *words, given=given)

    def status(self) -> Any:
        command = [str(BIN / "codis-admin"), f"--dashboard={DASHBOARD}", "status", "--output=json"]
        return json.loads(subprocess.run(command, capture_output=True, check=False).stdout or "{}")

    def start(self) -> None:
        self.start_sentinels()
        self.start_servers("replica-announce-ip {host}\n" + self.server_settings)
        store = self.state / "dashboard" / "store"
        settings = shipped("dashboard.toml", coordinator_addr=store, **self.dashboard_settings)
        self.spawn("dashboard", BIN / "codis-dashboard", "-c", self.write("dashboard", settings))
        until("the dashboard runs", self.status)
        for addr, workers in zip(self.proxies, self.workers, strict=True):
            settings = shipped("proxy.toml", proxy_addr=addr, admin_addr=f"{host_of(addr)}:11080", **self.proxy_settings)
            flags = [f"--dashboard={DASHBOARD}", f"--ncpu={workers}", f"--max-ncpu={workers}"]
            self.spawn(f"proxy-{addr}", BIN / "codis-proxy", "-c", self.write(f"proxy-{addr}", settings), *flags)
        groups = [f"[[groups]]\nid = {n + 1}\nservers = {json.dumps(it)}\n" for n, it in enumerate(self.pairs)]
        description = f"{self.description}sentinels = {json.dumps(self.sentinels)}\n" + "".join(groups)
        self.admin("apply", "-", "--wait=5m", given=description)
        for it in self.status()["slots"]:
            self.owners |= dict.fromkeys(range(it["begin"], it["end"] + 1), it["group_id"] - 1)

    def start_sentinels(self) -> None:
        for addr in self.sentinels:
            conf = self.write(f"sentinel-{addr}", bound_to(addr, (ROOT / "conf/sentinel.conf").read_text()))
            self.spawn(f"sentinel-{addr}", BIN / "codis-sentinel", conf)

    def is_redundant(self) -> bool:
        masters = [it for addr in self.sentinels for it in records(addr, "MASTERS")]
        has_members = all("@" in it.get("in-sync-set", "") and it["flags"] == "master" for it in masters)
        return has_members and self.are_replicas_connected() and len(self.status()["proxies"]) == len(self.proxies)

    def key(self, group: int, prefix: str) -> str:
        keys = (f"{prefix}:{number}" for number in itertools.count())
        return next(it for it in keys if self.owners[zlib.crc32(it.encode()) % 1024] == group)

    def entry(self, group: int) -> str:
        return self.proxies[group % len(self.proxies)]

    def benchmark_flags(self) -> list[str]:
        return ["-h", host_of(self.proxy), "-p", "19000"]


class RedisCluster(System):
    name = "Redis Cluster"
    patience = 0.1
    SLOTS = 16384

    def first_slot(self, group: int) -> int:
        return group * self.SLOTS // len(self.pairs)

    def start(self) -> None:
        self.start_servers("cluster-enabled yes\ncluster-node-timeout 1000\ncluster-announce-ip {host}\n")
        nodes = list(itertools.chain(*self.pairs))
        for group, (master, _) in enumerate(self.pairs):
            call(master, "CLUSTER", "ADDSLOTSRANGE", self.first_slot(group), self.first_slot(group + 1) - 1)
            call(master, "CLUSTER", "SET-CONFIG-EPOCH", group + 1)
        for addr in nodes[1:]:
            call(addr, "CLUSTER", "MEET", *nodes[0].split(":"))
        known = f"cluster_known_nodes:{len(nodes)}\r"
        until("the nodes have met", lambda: all(known in call(it, "CLUSTER", "INFO") for it in nodes))
        follow = [(replica, call(master, "CLUSTER", "MYID")) for master, replica in self.pairs]
        until("the replicas follow", lambda: all(call(it, "CLUSTER", "REPLICATE", to) for it, to in follow))

    def is_redundant(self) -> bool:
        def is_content(addr: str) -> bool:
            nodes = call(addr, "CLUSTER", "NODES")
            is_known = "fail" not in nodes and nodes.count("slave") == len(self.pairs)
            return is_known and "cluster_state:ok" in call(addr, "CLUSTER", "INFO")

        return self.are_replicas_connected() and all(map(is_content, itertools.chain(*self.pairs)))

    def restart(self, addr: str, group: int) -> None:
        self.spawn(addr, "redis-server", self.state / addr / "conf")

    def key(self, group: int, prefix: str) -> str:
        slots = range(self.first_slot(group), self.first_slot(group + 1))
        keys = (f"{prefix}:{number}" for number in itertools.count())
        return next(it for it in keys if binascii.crc_hqx(it.encode(), 0) % self.SLOTS in slots)

    def entry(self, group: int) -> str:
        """Asks a node that no fault hits, as a client does when it refreshes its map."""
        ranges = call(self.pairs[-1][0], "CLUSTER", "SLOTS")
        return next(f"{it[2][0]}:{it[2][1]}" for it in ranges if it[0] <= self.first_slot(group) <= it[1])

    def benchmark_flags(self) -> list[str]:
        return ["--cluster", "-h", host_of(self.pairs[-1][0])]


class RedisSentinel(System):
    """Independent groups, whose clients ask a sentinel for the master."""

    name = "Redis Sentinel"
    patience = 0.1

    def start(self) -> None:
        self.start_servers("replica-announce-ip {host}\n")
        monitors = ""
        for group, (master, replica) in enumerate(self.pairs):
            call(replica, "REPLICAOF", *master.split(":"))
            monitors += f"sentinel monitor {group} {master.replace(':', ' ')} 2\n"
            monitors += f"sentinel down-after-milliseconds {group} 1000\nsentinel failover-timeout {group} 5000\n"
        until("the replicas follow", self.are_replicas_connected)
        for addr in SENTINELS:
            text = bound_to(addr, f"protected-mode no\nbind-source-addr {host_of(addr)}\n{monitors}")
            self.spawn(f"sentinel-{addr}", "redis-server", self.write(f"sentinel-{addr}", text), "--sentinel")

    def is_redundant(self) -> bool:
        def is_ready(addr: str, master: dict[str, str]) -> bool:
            replicas = [(it["flags"], it["master-link-status"]) for it in records(addr, "REPLICAS", master["name"])]
            return (master["flags"], master["num-other-sentinels"], replicas) == ("master", "2", [("slave", "ok")])

        return all(is_ready(addr, it) for addr in SENTINELS for it in records(addr, "MASTERS"))

    def key(self, group: int, prefix: str) -> str:
        return prefix

    def entry(self, group: int) -> str:
        return ":".join(call(SENTINELS[0], "SENTINEL", "GET-MASTER-ADDR-BY-NAME", group))

    def benchmark_flags(self) -> list[str]:
        return ["-h", host_of(self.entry(0))]


class OneRedis(System):
    """One server without a replica."""

    name = "One Redis"

    def __init__(self, state: Path) -> None:
        super().__init__(state, 1)
        self.pairs[0].pop()

    def start(self) -> None:
        self.start_servers("")

    def is_redundant(self) -> bool:
        """There is no replica to wait for."""
        return True

    def key(self, group: int, prefix: str) -> str:
        return prefix

    def entry(self, group: int) -> str:
        return self.pairs[0][0]

    def benchmark_flags(self) -> list[str]:
        host, port = self.entry(0).split(":")
        return ["-h", host, "-p", port]


class Twemproxy(OneRedis):
    name = "twemproxy"

    def start(self) -> None:
        super().start()
        pool = f"bench:\n  listen: {self.entry(0)}\n  redis: true\n  servers:\n   - {self.pairs[0][0]}:1\n"
        program = shutil.which("nutcracker") or "/usr/sbin/nutcracker"
        self.spawn("proxy", program, "-c", self.write("proxy", pool), "--stats-addr=127.0.0.1")
        until("twemproxy runs", lambda: call(self.entry(0), "PING"))

    def entry(self, group: int) -> str:
        return "127.3.0.1:19000"
