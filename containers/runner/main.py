"""Runs the compose file and the chart under checked clients. Start it with containers/test."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import rendering
import sizes
import story
import surroundings
import updates
from chart import Chart
from cluster import Cluster
from common import CONTAINERS, Failure
from compose import Compose
from host import Host
from story import Story

STEPS: dict[str, Callable[[Story], None]] = {
    step.__name__.replace("_", "-"): step
    for step in (
        story.add_group, story.delete_each, story.delete_all,
        updates.zones, updates.update, updates.update_while_unready, updates.roll_back_an_update,
        updates.broken_revisions, updates.lose_master_while_broken, updates.drain,
        updates.update_from_release, updates.lose_master_of_small_replica, updates.atomic,
        updates.autoscale_and_restart, updates.uninstall_and_drain, updates.rename,
        updates.upgrade_while_stopped,
        sizes.groups, sizes.replicas, sizes.roll_back_a_growth, sizes.volumes,
        surroundings.lose_etcd_volume, surroundings.sidecar, surroundings.backup,
        surroundings.users, surroundings.memory, surroundings.metrics, surroundings.lose_node,
    )
}
CHART_STEPS = """memory metrics users autoscale-and-restart backup volumes atomic
    uninstall-and-drain zones update update-while-unready roll-back-an-update broken-revisions
    lose-master-while-broken lose-master-of-small-replica drain groups replicas roll-back-a-growth
    lose-etcd-volume sidecar delete-all lose-node"""
# Versions of Kubernetes and Helm. The oldest is the minimum of the chart.
NEWEST, OLDEST = ("1.34.3", "4.2.0"), ("1.29.4", "3.15.1")
RELEASED = "d04e40da"


@dataclass(frozen=True)
class Stack:
    versions: tuple[str, str]
    steps: str
    has_tls: bool = False
    is_rendered: bool = False
    is_synced: bool = False
    has_nodes: bool = True
    # The commit whose chart is installed first.
    released: str | None = None


STACKS = {
    "api": Stack(NEWEST, "", has_nodes=False),
    "api-oldest": Stack(OLDEST, "", has_nodes=False),
    "compose": Stack(NEWEST, "add-group delete-each delete-all"),
    "chart": Stack(NEWEST, CHART_STEPS),
    "chart-tls": Stack(OLDEST, CHART_STEPS, has_tls=True),
    "rendered": Stack(
        OLDEST, "update-from-release roll-back-an-update broken-revisions groups replicas",
        is_rendered=True, released=RELEASED,
    ),
    "synced": Stack(NEWEST, "rename add-group", has_tls=True, is_rendered=True, is_synced=True),
    "released": Stack(NEWEST, "update-from-release upgrade-while-stopped", released=RELEASED),
    "released-tls": Stack(OLDEST, "update-from-release", has_tls=True, released=RELEASED),
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="containers/test", description=__doc__)
    parser.add_argument("--stacks", nargs="+", choices=STACKS, default=list(STACKS))
    parser.add_argument("--steps", nargs="*", choices=STEPS, help="in place of the stack's own")
    parser.add_argument("--dns-cache", type=int, default=3, help="in seconds; clusters have 30")
    parser.add_argument("--keep", action="store_true", help="leave the cluster running afterwards")
    parser.add_argument("--image", type=Path, required=True, help="an archive of `make image`")
    parser.add_argument("--released", help="another commit to upgrade from")
    parser.add_argument("--released-image", type=Path, help="its image; by default the new one")
    parser.add_argument("--tools", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--only", choices=STACKS, help=argparse.SUPPRESS)
    logs = CONTAINERS.parent / "run/containers"
    parser.add_argument("--logs", type=Path, default=logs, help="has a folder for each stack")
    return parser.parse_args()


def take_steps(name: str, host: Host, arguments: argparse.Namespace) -> None:
    stack = STACKS[name]
    kubernetes, helm = stack.versions
    if not stack.has_nodes:
        empty = Cluster(host, kubernetes, [], arguments.dns_cache)
        rendering.check(name, Chart(empty, helm, False, False), arguments.released or RELEASED)
        return
    archives = [path.resolve() for path in (arguments.image, arguments.released_image) if path]
    cluster = Cluster(host, kubernetes, archives, arguments.dns_cache)
    running: Story
    if name == "compose":
        running = Story(name, Compose(cluster))
    else:
        chart = Chart(cluster, helm, stack.has_tls, stack.is_rendered)
        chart.is_synced = stack.is_synced
        if stack.has_tls and not stack.released:
            # As on OpenShift, the image does not know this user.
            chart.values["userId"] = "1000670000"
        if stack.released:
            chart.use_commit(arguments.released or stack.released)
            if not arguments.released_image:
                chart.values["image.tag"] = cluster.image.partition(":")[2]
        running = Story(name, chart)
    for step in stack.steps.split() if arguments.steps is None else arguments.steps:
        STEPS[step](running)
        running.check(step)


def run_stack(name: str, arguments: argparse.Namespace) -> int:
    logs = arguments.logs.resolve() / name
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    host, code = Host(arguments.tools, logs), 0
    try:
        take_steps(name, host, arguments)
    except Failure as failure:
        print(f"{name}: FAIL: {failure}\nThe logs are in {logs}.", flush=True)
        code = 1
    if arguments.keep:
        print(f"The kubeconfig in its namespaces is {host.folder}/kubeconfig.", flush=True)
        signal.pause()
    return code


def main() -> int:
    arguments = parse_arguments()
    if any(STACKS[it].has_nodes for it in arguments.stacks) and not arguments.image.exists():
        sys.exit(f"{arguments.image} is missing: run `make image`")
    if arguments.only:
        os.umask(0o022)
        return run_stack(arguments.only, arguments)
    if os.getpid() != 1:
        sys.exit("start this with containers/test, which creates its namespaces")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    # No proxy of the environment can be reached from these namespaces.
    env = {key: value for key, value in os.environ.items() if not key.lower().endswith("_proxy")}
    failed = []
    for name in arguments.stacks:
        # The shell collects the processes that their parents have left.
        alone = [
            Path(__file__).with_name("in-cgroup"), name,
            "unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc",
            "bash", "-c", '"$@"; exit', "bash", sys.executable, "-B", *sys.argv, f"--only={name}",
        ]
        if subprocess.run(alone, env=env).returncode:
            failed.append(name)
    print(f"FAIL: {' '.join(failed)}" if failed else "PASS")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
