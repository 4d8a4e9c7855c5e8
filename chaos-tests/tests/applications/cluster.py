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

    def add_proxy(self, setting=""):
        """Starts a further proxy, and returns its address."""
        addr = f"{self.net}.26:19000"
        (self.folder / "proxy.toml").write_text(
            f'product_name = "{self.admin("status", check=False)["product"]}"\n'
            f'proxy_addr = "{addr}"\n'
            f'admin_addr = "{self.net}.26:11080"\n'
            f'proxy_sentinel_addr = "{sentinel_port(addr)}"\n'
            f"proxy_allow_flush = true\n{setting}\n"
        )
        self.spawn("codis-proxy", "--config=proxy.toml", f"--dashboard={self.dashboards}")
        wait_until("the proxy is online", lambda: redis(addr, "SET", "probe", "1") == "OK")
        self.proxies.append(addr)
        return addr

    def named_proxies(self):
        """What each living Sentinel port names for this host."""
        command = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"]
        answers = (redis(sentinel_port(proxy), *command).replace("\n", ":") for proxy in self.proxies)
        return {answer for answer in answers if answer in self.proxies}

    def wait_spread(self):
        def names_all(proxy):
            named = re.search(r"named_proxies:(\S+)", redis(sentinel_port(proxy), "INFO"))
            return named and set(named[1].split(",")) == set(self.proxies)

        wait_until("each Sentinel port names all proxies", lambda: all(map(names_all, self.proxies)))

    def kill_proxy(self):
        """Kills the proxy of this host's clients. Returns it, and keeps it down until `revive`."""
        (proxy,) = self.named_proxies()
        pid = int(re.search(r"process_id:(\d+)", redis(proxy, "INFO", "proxy"))[1])
        # Otherwise codis-drill would restart it before the libraries need another one.
        self.children[0].send_signal(signal.SIGSTOP)
        os.kill(pid, signal.SIGKILL)
        wait_until("no Sentinel port names it", lambda: proxy not in self.named_proxies())
        return proxy

    def revive(self, proxy):
        self.children[0].send_signal(signal.SIGCONT)
        if proxy == self.proxies[-1]:
            self.proxies.pop()
            self.add_proxy()
        self.wait_spread()

    def drain_proxy(self):
        """Drains the host of this host's proxy, and returns it."""
        (proxy,) = self.named_proxies()
        self.admin(f"host drain {proxy.split(':')[0]} --force")
        wait_until("no Sentinel port names it", lambda: proxy not in self.named_proxies())
        return proxy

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

    def gather_slots(self):
        """Migrates all slots to group 1."""
        for group in (2, 3):
            self.admin(f"slots move --from {group} --count 1024 --to 1 --wait")
        self.wait_healthy()

    def try_to_shard(self):
        """Runs `init --shard` in an unsharded folder for this cluster. Returns its error."""
        name = self.admin("status", check=False)["product"]
        # No machine has these addresses, and nothing connects to them.
        init = [self.programs / "codis-admin", f"--dashboard={self.dashboards}", "init", self.folder / name]
        subprocess.run([*init, "192.0.2.1", "192.0.2.2", "192.0.2.3", "--unsharded"], check=True, capture_output=True)
        state = self.folder / name / "state.json"
        state.write_text(json.dumps(json.loads(state.read_text()) | {"is_created": True}))
        done = subprocess.run([*init, "--shard"], capture_output=True, text=True)
        return done.stderr if done.returncode else "it has succeeded"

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


def sentinel_port(proxy):
    return proxy.replace(":19000", ":19379")


def redis(addr, *words):
    host, port = addr.split(":")
    command = ["redis-cli", "-h", host, "-p", port, *words]
    return subprocess.run(command, capture_output=True, text=True).stdout.strip()
