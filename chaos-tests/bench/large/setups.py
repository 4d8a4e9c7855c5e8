"""The processes of a group: the shipped files with other addresses, started as the units do."""

import argparse
import contextlib
import json
import os
import shutil
import signal
import urllib.request
from pathlib import Path
from typing import Any

import cgroup
from probes import info, is_loaded
from resp import call, until
from seed import Seed
from systems import BIN, DASHBOARD, UNCONFIRMED_READS, UNSYNCED, Product, bound_to, host_of, shipped

HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Setup(Product):
    """Two servers and a proxy, whose processes and data are removed when it is left."""

    def __init__(self, given: argparse.Namespace, program: str, state: Path) -> None:
        super().__init__(state, groups=1, proxies=1)
        self.given, self.program, self.servers = given, program, self.pairs[0]
        self.data = state.parent / "data" / state.name
        for addr in self.servers:
            # With its own source address, a packet filter can cut off a server.
            self.write(addr, bound_to(addr, UNSYNCED + given.server_text) + f"bind-source-addr {host_of(addr)}\n")
            (self.data / addr).mkdir(parents=True)
        addrs = {"proxy_addr": self.proxy, "admin_addr": f"{host_of(self.proxy)}:11080"}
        self.write("proxy", shipped("proxy.toml", **addrs, **UNCONFIRMED_READS))

    def close(self) -> None:
        for name in self.processes:
            self.kill(name)
        shutil.rmtree(self.data, ignore_errors=True)

    def signal_all(self, name: str, number: int) -> None:
        """Sends a signal to a server and its children, as systemd does to a unit."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.processes[name].pid, number)

    def kill(self, name: str) -> None:
        self.signal_all(name, signal.SIGKILL)
        self.processes[name].kill()
        self.processes[name].wait()

    def start_proxy(self, flag: str) -> None:
        self.spawn("proxy", BIN / "codis-proxy", "-c", "conf", flag)

    def wait_until_loaded(self, addr: str) -> None:
        def has_loaded() -> bool:
            if self.processes[addr].poll() is not None:
                raise SystemExit(f"bench-large: a server has exited: see {self.state / addr / 'log'}")
            return is_loaded(info(addr))

        until(f"{addr} has loaded its data", has_loaded, self.given.bound)


class Group(Setup):
    """The product. Its first server runs in the control group `limited`, if there is one."""

    limited: Path | None = None

    def server_start(self, addr: str, *flags: str) -> list[object]:
        variables = [f"CODIS_SENTINELS={','.join(self.sentinels)}", f"CODIS_SERVER_PROGRAM={self.program}"]
        arguments = [self.state / addr / "conf", "--state-dir", self.data / addr]
        return ["env", *variables, BIN / "codis-server-start", *flags, *arguments]

    def start_server(self, addr: str) -> None:
        prefix = cgroup.entering(self.limited) if self.limited and addr == self.servers[0] else []
        self.spawn(addr, "setsid", *prefix, *self.server_start(addr))

    def start_from(self, seed: Seed) -> None:
        self.start_sentinels()
        self.write("dashboard", shipped("dashboard.toml", admin_addr=DASHBOARD, coordinator_addr=self.data / "store"))
        self.spawn("dashboard", BIN / "codis-dashboard", "-c", "conf")
        seed.install(self.data / self.servers[0])
        until("the sentinels run", lambda: all(call(it, "PING") for it in self.sentinels))
        until("the dashboard runs", self.status)
        self.start_proxy(f"--dashboard={DASHBOARD}")
        for addr in self.servers:
            self.start_server(addr)
        for addr in self.servers:
            self.wait_until_loaded(addr)
        description = f'write_ack = "sync"\nsentinels = {json.dumps(self.sentinels)}\n'
        description += f"[[groups]]\nid = 1\nservers = {json.dumps(self.servers)}\n"
        self.admin("apply", "-", f"--wait={self.given.bound}s", given=description)

    def status(self) -> Any:
        try:
            with HTTP.open(f"http://{DASHBOARD}/topom/status", timeout=2) as reply:
                return json.load(reply)
        except OSError:
            return {}

    def is_member(self, addr: str, run_id: str) -> bool:
        """Returns true if most sentinels have this process of a server in the in-sync set."""
        records = (it for sentinel in self.sentinels for it in call(sentinel, "SENTINEL", "MASTERS"))
        sets = [dict(zip(it[::2], it[1::2], strict=True)).get("in-sync-set", "") for it in records]
        return sum(addr in it and run_id in it for it in sets) > len(self.sentinels) // 2
