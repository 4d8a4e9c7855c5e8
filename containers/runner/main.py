"""Runs the compose file and the chart under checked clients. Start it with containers/test."""

import argparse
import json
import os
import shutil
import signal
import sys
import time
from pathlib import Path

from chart import Chart
from clients import Clients
from common import CONTAINERS, Failure, run, wait_for
from compose import Compose
from container import Image
from network import Network
from pod import Host

STACKS = ["compose", "chart", "chart-tls"]
STEPS = ["add-group", "delete-each", "delete-all", "update"]
SLOTS = 1024


class Story:
    """The steps. After each, the product must be whole and have all acknowledged writes."""

    def __init__(self, name: str, host: Host) -> None:
        self._name, self._network = name, host.network
        self._started = time.monotonic()
        self._groups = 2
        self._stack = Compose(host) if name == "compose" else Chart(host, name == "chart-tls")
        self._stack.install()
        self._wait_until_whole()
        self._clients = Clients(self._stack.proxies)
        self._check("install")

    def take(self, step: str) -> None:
        stack = self._stack
        if step == "add-group":
            self._groups += 1
            stack.add_group()
        elif step == "delete-each":
            for pod in stack.pods():
                stack.delete([pod])
                self._wait_until_whole()
        elif step == "delete-all":
            stack.delete(stack.pods())
        else:
            stack.update()
        self._wait_until_whole()
        self._check(step)

    def end(self) -> None:
        self._clients.end()
        self._stack.remove()

    def _admin(self, *arguments: str) -> tuple[int, str]:
        dashboard = next(pod for pod in self._stack.pods() if "dashboard" in pod.spec.name)
        return dashboard.execute("codis-admin", *arguments)

    def _wait_until_whole(self) -> None:
        def problem() -> str | None:
            code, output = self._admin("status")
            return f"codis-admin status:\n{output}" if code else None

        wait_for(lambda: self._stack.unsettled() or problem(), period=0.5)

    def _check(self, step: str) -> None:
        groups = json.loads(self._admin("group", "list", "--output=json")[1])
        slots = [group["slots"] for group in groups]
        if len(slots) != self._groups or sum(slots) != SLOTS or max(slots) - min(slots) > 1:
            raise Failure(f"{step}: the groups have {slots} slots")
        self._clients.verify()
        wait_for(self._clients.unverified)
        writes, errors = self._clients.take_counts()
        seconds, self._started = time.monotonic() - self._started, time.monotonic()
        reused, self._network.reused = self._network.reused, 0
        print(
            f"{self._name}: {step}: {seconds:.0f} s, {reused} addresses reused, "
            f"{writes} writes, none lost, {len(errors)} client errors",
            flush=True,
        )
        if errors and step != "delete-all":
            raise Failure("\n".join([f"{step} caused client errors:", *errors[:10]]))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="containers/test", description=__doc__)
    parser.add_argument("--stacks", nargs="+", choices=STACKS, default=STACKS)
    parser.add_argument("--steps", nargs="*", choices=STEPS, default=STEPS, help="after install")
    parser.add_argument("--seed", type=int, default=1, help="for the choice of addresses")
    parser.add_argument("--image", type=Path, required=True, help="an archive of `make image`")
    logs = CONTAINERS.parent / "run/containers"
    parser.add_argument("--logs", type=Path, default=logs, help="has a folder for each stack")
    return parser.parse_args()


def main() -> None:
    arguments = parse_arguments()
    if os.getpid() != 1:
        sys.exit("start this with containers/test, which creates its namespaces")
    if not arguments.image.exists():
        sys.exit(f"{arguments.image} is missing: run `make image`")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    os.umask(0o022)
    network = Network(arguments.seed)
    # In memory, so that it disappears with the namespace however the run ends.
    scratch = Path("/run/containers")
    scratch.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=4g", "tmpfs", scratch)
    image = Image(arguments.image, scratch / "image")
    for name in arguments.stacks:
        host = Host(image, network, scratch / name, arguments.logs.resolve() / name)
        host.folder.mkdir()
        shutil.rmtree(host.logs, ignore_errors=True)
        host.logs.mkdir(parents=True)
        try:
            story = Story(name, host)
            for step in arguments.steps:
                story.take(step)
            story.end()
        except Failure as failure:
            sys.exit(f"{name}: FAIL: {failure}\nThe logs are in {host.logs}.")
    print("PASS")


if __name__ == "__main__":
    main()
