"""A node: a real kubelet and containerd, with a mount namespace and a cgroup of their own."""

import json
import shlex
from pathlib import Path

from common import Json, run
from control_plane import ControlPlane
from host import GATEWAY, SUBNET, Host
from images import PAUSE

ZONE = "topology.kubernetes.io/zone"
# With two nodes in each zone, a drained pod can stay in its zone.
ZONES = {f"node-{number}": zone for number, zone in enumerate("aabbcc", 1)}


def start_nodes(host: Host, api: ControlPlane, images: list[Path]) -> None:
    (host.folder / "cni").mkdir()
    (host.folder / "cni/pods.conflist").write_text(json.dumps(_network(host)))
    store = _import(host, images)
    for index, name in enumerate(ZONES):
        folder = host.folder / name
        folder.mkdir()
        # Only the databases change in place.
        run("cp", "-al", store, folder)
        for file in store.glob("*/*.db"):
            run("cp", "--remove-destination", file, folder / file.relative_to(store.parent))
        (folder / "containerd.toml").write_text(_containerd(host, folder))
        (folder / "kubelet.json").write_text(json.dumps(_kubelet(folder, 10250 + 10 * index)))
        script = _script(host, api, name)
        in_cgroup = Path(__file__).with_name("in-cgroup")
        host.start(name, in_cgroup, name, "unshare", "--uts", "bash", "-ec", script)


def _import(host: Host, images: list[Path]) -> Path:
    """Unpacks the images once, and returns the folder of that containerd."""
    folder = host.folder / "store"
    folder.mkdir()
    (folder / "containerd.toml").write_text(_containerd(host, folder))
    imports = (f"ctr -n k8s.io images import {shlex.quote(str(image))}" for image in images)
    script = f"""
        mount --mkdir -t tmpfs tmpfs /run/containerd
        containerd --config {folder}/containerd.toml &
        until ctr version >/dev/null 2>&1; do sleep 0.2; done
        {"; ".join(imports)}
        kill $!
        wait
    """
    run("unshare", "--mount", "bash", "-ec", script)
    return folder / "containerd"


def _script(host: Host, api: ControlPlane, name: str) -> str:
    folder, logs = host.folder / name, host.logs / name
    layers = f"lowerdir=/var/lib,upperdir={folder}/upper,workdir={folder}/work"
    return f"""
        hostname {name}
        mkdir -p {folder}/upper {folder}/work {shlex.quote(str(logs))} /run/containerd /run/netns
        # The programs have fixed paths in these folders.
        mount -t overlay -o {layers} overlay /var/lib
        mount --bind {shlex.quote(str(logs))} /var/log
        mount -t tmpfs tmpfs /run/containerd
        mount -t tmpfs tmpfs /run/netns
        mount --make-rshared /
        containerd --config {folder}/containerd.toml &
        until ctr version >/dev/null 2>&1; do sleep 0.2; done
        exec {shlex.quote(str(api.programs / "kubelet"))} --config={folder}/kubelet.json \\
            --kubeconfig={api.config} --root-dir={folder}/kubelet --cert-dir={folder}/pki \\
            --node-ip={GATEWAY} --node-labels={ZONE}={ZONES[name]}
    """


def _network(host: Host) -> Json:
    # Few addresses, so that a new pod soon gets that of an earlier one.
    addresses = {"subnet": f"{SUBNET}.0/24", "rangeEnd": f"{SUBNET}.30", "gateway": GATEWAY}
    ipam = {
        "type": "host-local",
        "dataDir": str(host.folder / "addresses"),
        "ranges": [[addresses]],
        "routes": [{"dst": "0.0.0.0/0", "gw": GATEWAY}],
    }
    bridge = {"type": "bridge", "bridge": "pods", "ipam": ipam}
    return {"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]}


def _containerd(host: Host, folder: Path) -> str:
    return f"""
        version = 2
        root = "{folder}/containerd"
        disabled_plugins = [
            "io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs",
            "io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.zfs",
        ]
        [debug]
        level = "warn"
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "{PAUSE}"
        restrict_oom_score_adj = true
        # Otherwise it loads a profile into the kernel.
        disable_apparmor = true
        [plugins."io.containerd.grpc.v1.cri".cni]
        bin_dir = {json.dumps(str(host.tools / "cni-plugins=1.3.0/lib/cni"))}
        conf_dir = "{host.folder}/cni"
    """


def _kubelet(folder: Path, port: int) -> Json:
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": GATEWAY,
        "port": port,
        "healthzPort": 0,
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
        "clusterDNS": [GATEWAY],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        "volumePluginDir": str(folder / "plugins"),
        "protectKernelDefaults": True,
        "makeIPTablesUtilChains": False,
        "hairpinMode": "none",
        "oomScoreAdj": 0,
        "failSwapOn": False,
        "localStorageCapacityIsolation": False,
        "evictionHard": {"memory.available": "0%"},
        "imageGCHighThresholdPercent": 100,
    }
