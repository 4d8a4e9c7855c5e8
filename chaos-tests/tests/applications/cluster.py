"""The cluster of `make up`, on addresses of its own, and the faults that the test causes in it."""

import json
import os
import re
import signal
import subprocess

from driver import Failure, wait_until


class Cluster:
    def __init__(self, programs, folder):
        self.programs, self.folder = programs, folder
        self.net = f"127.38.{os.getpid() % 250}"
        self.children = []
        self.dashboards = None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        # The daemons die with codis-drill.
        for child in self.children:
            child.kill()
            child.wait()

    def spawn(self, program, *arguments):
        log = self.folder / f"{program}.log"
        with log.open("w") as output:
            command = [self.programs / program, *arguments]
            child = subprocess.Popen(command, cwd=self.folder, stdout=output, stderr=output)
        self.children.append(child)
        return child, log

    def start(self):
        # A longer down-after than the default, so that a busy machine causes no second failover.
        options = ["--net", self.net, "--state", "state", "--down-after", "2s"]
        drill, log = self.spawn("codis-drill", "up", *options)

        def is_ready():
            if drill.poll() is not None:
                raise Failure(f"the cluster did not start:\n{log.read_text()}")
            return "Ctrl-C" in log.read_text()

        wait_until("the cluster is ready", is_ready)
        self.dashboards = re.search(r"CODIS_DASHBOARD=(\S+)", log.read_text())[1]
        self.proxies = [proxy["addr"] for proxy in self.admin("proxy list")]

    def add_splitting_proxy(self):
        """Starts a further proxy with `proxy_multi = "split"`, and returns its address."""
        addr = f"{self.net}.26:19000"
        (self.folder / "split.toml").write_text(
            f'product_name = "{self.admin("status", check=False)["product"]}"\n'
            f'proxy_addr = "{addr}"\n'
            f'admin_addr = "{self.net}.26:11080"\n'
            'proxy_multi = "split"\n'
            "proxy_allow_flush = true\n"
        )
        self.spawn("codis-proxy", "--config=split.toml", f"--dashboard={self.dashboards}")
        wait_until("the proxy is online", lambda: redis(addr, "SET", "probe", "1") == "OK")
        return addr

    def admin(self, words, check=True):
        command = [self.programs / "codis-admin", f"--dashboard={self.dashboards}", "--output=json"]
        done = subprocess.run([*command, *words.split()], capture_output=True, text=True)
        if check and done.returncode:
            raise Failure(f"codis-admin {words}: {done.stderr}")
        return json.loads(done.stdout)

    def slots(self):
        """The slot of each pinned database."""
        return {db: it for it in self.admin("--slots-status") for db in it.get("pinned", [])}

    def migrate(self, databases, group):
        def elsewhere():
            slots = self.slots()
            return [db for db in databases if slots[db]["backend_addr_group_id"] != group]

        for db in elsewhere():
            self.admin(f"db move {db} --to {group}")
        wait_until(f"the databases have migrated to group {group}", lambda: not elsewhere())
        self.wait_healthy()

    def kill_master(self, db):
        """Kills the master that has `db`, and waits for the failover. codis-drill restarts it."""
        master = self.slots()[db]["backend_addr"]
        pid = re.search(r"process_id:(\d+)", redis(master, "INFO", "server"))[1]
        os.kill(int(pid), signal.SIGKILL)
        wait_until("the master is replaced", lambda: self.slots()[db]["backend_addr"] != master)

    def wait_healthy(self):
        def is_healthy():
            servers = (it for group in self.admin("group list") for it in group["servers"][1:])
            return all(server["replication"] == "in-sync" for server in servers)

        wait_until("all replicas are in sync", is_healthy)

    def flush(self, db):
        answer = redis(self.proxies[0], "-n", str(db), "FLUSHDB")
        if answer != "OK":
            raise Failure(f"FLUSHDB: {answer}")


def redis(addr, *words):
    host, port = addr.split(":")
    command = ["redis-cli", "-h", host, "-p", port, *words]
    return subprocess.run(command, capture_output=True, text=True).stdout.strip()
