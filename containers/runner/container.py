"""Runs a command from the files of an image, as process 1 of its own namespaces."""

import contextlib
import json
import os
import shlex
import shutil
import signal
import subprocess
import tarfile
import time
from dataclasses import dataclass
from pathlib import Path

from common import Failure, run


class Image:
    """An unpacked archive in the format of `docker save`."""

    def __init__(self, archive: Path, folder: Path) -> None:
        parts, self.root = folder / "parts", folder / "files"
        parts.mkdir(parents=True)
        self.root.mkdir()
        run("tar", "-xf", archive, "-C", parts)
        manifest = json.loads((parts / "manifest.json").read_text())[0]
        for layer in manifest["Layers"]:
            self._add(parts / layer)
        config = json.loads((parts / manifest["Config"]).read_text())["config"]
        shutil.rmtree(parts)
        self.name: str = manifest["RepoTags"][0].rpartition("/")[2]
        self.uid, self.gid = map(int, config["User"].split(":"))
        self.env: dict[str, str] = dict(pair.split("=", 1) for pair in config["Env"])
        self.directory: str = config["WorkingDir"]

    def _add(self, layer: Path) -> None:
        with tarfile.open(layer) as files:
            paths = [self.root / name for name in files.getnames()]
        # These files mark what the layer deletes.
        for path in paths:
            if path.name == ".wh..wh..opq":
                run("rm", "-rf", path.parent)
            elif path.name.startswith(".wh."):
                run("rm", "-rf", path.with_name(path.name.removeprefix(".wh.")))
        run("tar", "--numeric-owner", "--exclude=.wh.*", "-xpf", layer, "-C", self.root)


@dataclass(frozen=True)
class Mount:
    source: Path
    target: str
    is_read_only: bool = False


@dataclass(frozen=True)
class Process:
    """What to run, and as whom. No process has a capability, or can gain one."""

    command: list[str]
    env: dict[str, str]
    mounts: list[Mount]
    uid: int
    gid: int
    is_root_read_only: bool


@dataclass(frozen=True)
class Sandbox:
    """What the containers of a pod share."""

    image: Image
    address: str
    hostname: str
    folder: Path
    log: Path

    def note(self, text: str) -> None:
        with self.log.open("a") as log:
            print(time.strftime("== %H:%M:%S", time.gmtime()), text, file=log)


class Container:
    def __init__(self, sandbox: Sandbox, process: Process) -> None:
        if process.uid == 0:
            raise Failure(f"{sandbox.hostname} would run as root")
        self._sandbox, self._process = sandbox, process
        self._folder = sandbox.folder / f"container-{time.monotonic_ns()}"
        for name in ("upper", "work", "merged"):
            (self._folder / name).mkdir(parents=True)
        sandbox.note(f"start at {sandbox.address}: {shlex.join(process.command)}")
        namespaces = ["--pid", "--mount", "--uts", "--ipc", "--fork"]
        with sandbox.log.open("a") as log:
            self._parent = subprocess.Popen(
                ["nsenter", f"--net=/run/netns/{sandbox.address}", "unshare", *namespaces]
                + ["sh", "-ec", self._script()],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
            )
        self._pid = self._wait_for_pid()

    def exit_code(self, wait: float = 0) -> int | None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            return self._parent.wait(wait)
        return None

    def send(self, number: signal.Signals) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(self._pid, number)

    def execute(self, command: list[str], timeout: float) -> tuple[int, str]:
        """Returns the exit code and the output of another command in this container."""
        enter = ["nsenter", f"--target={self._pid}", "-m", "-u", "-i", "-n", "-p", "-r", "-w"]
        with subprocess.Popen(
            enter + self._as_user(command), text=True, start_new_session=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        ) as child:
            try:
                output = child.communicate(timeout=timeout)[0]
            except subprocess.TimeoutExpired:
                os.killpg(child.pid, signal.SIGKILL)
                output = f"no result within {timeout} s"
            return child.wait(), output

    def _as_user(self, command: list[str]) -> list[str]:
        process, sandbox = self._process, self._sandbox
        env = sandbox.image.env | {"HOSTNAME": sandbox.hostname} | process.env
        return [
            "/usr/bin/setpriv", f"--reuid={process.uid}", f"--regid={process.gid}",
            "--clear-groups", "--no-new-privs", "--bounding-set=-all",
            "/usr/bin/env", "-i", f"--chdir={sandbox.image.directory}",
            *(f"{name}={value}" for name, value in env.items()), *command,
        ]

    def _script(self) -> str:
        sandbox, folder = self._sandbox, self._folder
        root = folder / "merged"
        layers = f"lowerdir={sandbox.image.root},upperdir={folder}/upper,workdir={folder}/work"
        steps = [
            ["hostname", sandbox.hostname],
            ["mount", "-t", "overlay", "-o", layers, "overlay", f"{root}"],
            ["mount", "-t", "proc", "proc", f"{root}/proc"],
            ["mount", "-t", "sysfs", "-o", "ro", "sysfs", f"{root}/sys"],
        ]
        devices = [Path("/dev", name) for name in ("null", "zero", "random", "urandom")]
        mounts = [Mount(device, str(device)) for device in devices]
        mounts += [Mount(sandbox.folder / n, f"/etc/{n}", True) for n in ("hosts", "resolv.conf")]
        for mount in mounts + self._process.mounts:
            target = f"{root}{mount.target}"
            steps.append(["mkdir", "-p", target] if mount.source.is_dir() else ["touch", target])
            options = "bind,ro" if mount.is_read_only else "bind"
            steps.append(["mount", "-o", options, f"{mount.source}", target])
        if self._process.is_root_read_only:
            steps.append(["mount", "-o", "remount,bind,ro", f"{root}"])
        # This /proc is the runner's, so it has the number under which the runner sees process 1.
        report = f"read -r pid _ </proc/self/stat; echo $pid >{shlex.quote(f'{folder}/pid')}"
        start = ["exec", "chroot", f"{root}", *self._as_user(self._process.command)]
        return "\n".join([*map(shlex.join, steps), report, shlex.join(start)])

    def _wait_for_pid(self) -> int:
        file = self._folder / "pid"
        while True:
            has_ended = self.exit_code(0.02) is not None
            if file.exists() and (text := file.read_text()):
                return int(text)
            if has_ended:
                raise Failure(f"cannot set up a container: see {self._sandbox.log}")
