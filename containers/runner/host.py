"""The namespaces of one cluster: its network, its scratch space and its processes."""

import contextlib
import os
import signal
import subprocess
from pathlib import Path

from common import Failure, run, wait_for

# The runner has its own network namespace, so these addresses collide with none.
SUBNET = "10.244.0"
GATEWAY = f"{SUBNET}.1"
API_ADDRESS = "10.96.0.1"
# A kubelet sets these unless they have these values, and they would apply to the whole machine.
KERNEL_SETTINGS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}


class Host:
    def __init__(self, tools: Path, logs: Path) -> None:
        self.tools, self.logs = tools, logs
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        # In memory, so that it disappears with the namespace however the run ends.
        run("mount", "-t", "tmpfs", "-o", "size=8g,mode=755", "tmpfs", "/run")
        self.folder = Path("/run/containers")
        self.folder.mkdir()
        self._protect_kernel()
        links = [
            "link set lo up",
            "link add pods address 02:00:00:00:00:01 up type bridge",
            f"address add {GATEWAY}/24 dev pods",
            # The address of the service `kubernetes`, since no kube-proxy runs.
            f"address add {API_ADDRESS}/32 dev lo",
        ]
        run("ip", "-batch", "-", stdin="\n".join(links))

    def start(self, name: str, *command: str | Path) -> None:
        """Starts a daemon. It ends with the namespace."""
        with (self.logs / f"{name}.log").open("w") as log:
            self._processes[name] = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.folder
            )

    def power_off(self, node: str) -> None:
        """Kills all processes in the cgroup of a node."""
        process, root = self._processes.pop(node), Path("/sys/fs/cgroup")
        cgroup = root / node if (root / node).exists() else root / "pids" / node

        def running() -> str | None:
            with contextlib.suppress(OSError):
                for file in cgroup.rglob("cgroup.procs"):
                    for pid in filter(None, map(int, file.read_text().split())):
                        os.kill(pid, signal.SIGKILL)
            return f"{node} runs" if process.poll() is None else None

        wait_for(running, period=0.01)

    def check_daemons(self) -> None:
        for name, process in list(self._processes.items()):
            if process.poll() is not None:
                raise Failure(f"{name} has exited: see {name}.log")

    def _protect_kernel(self) -> None:
        """Makes the kernel's settings read-only, except those of this network namespace."""
        run("mount", "--rbind", "/sys/fs/cgroup", "--mkdir", self.folder / "cgroup")
        run("umount", "--recursive", "/sys")
        run("mount", "-t", "sysfs", "-o", "ro", "sysfs", "/sys")
        run("mount", "--move", self.folder / "cgroup", "/sys/fs/cgroup")
        for folder in ("/proc/sys", "/proc/sys/net"):
            run("mount", "--bind", folder, folder)
        run("mount", "-o", "remount,bind,ro", "/proc/sys")
        for name, value in KERNEL_SETTINGS.items():
            file = self.folder / name.replace("/", ".")
            file.write_text(f"{value}\n")
            run("mount", "-o", "bind,ro", file, f"/proc/sys/{name}")
