"""A Kubernetes cluster on this machine, with one namespace for the product."""

import json
from pathlib import Path

import images
from common import Failure, Json, run, wait_for
from control_plane import CORE, NAMESPACE, ControlPlane
from host import Host
from node import ZONES, start_nodes
from pods import Pod, Pods


class Cluster:
    def __init__(self, host: Host, version: str, archives: list[Path], dns_cache: int) -> None:
        """The first archive is the image under test. Without one, the cluster has no nodes."""
        self.host, self.dns_cache = host, dns_cache
        self.has_nodes = bool(archives)
        self.api = ControlPlane(host, version, dns_cache)
        if archives:
            derived, self.image = images.derive(archives[0], host.folder / "images")
            start_nodes(host, self.api, [derived, *archives[1:]])
        # The API server then refuses a pod with any privilege.
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        namespace = {"metadata": {"name": NAMESPACE, "labels": labels}}
        self.api.call("POST", "/api/v1/namespaces", namespace)
        self._define_kinds()
        self.api.watch(f"{CORE}/persistentvolumeclaims", self._provision)
        self._provisioned: set[str] = set()
        self.pods = Pods(host, self.api)
        if archives:
            wait_for(self._unready)

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        code, output = self.api.kubectl(*arguments, stdin=stdin)
        if code:
            raise Failure(f"kubectl {' '.join(arguments)}: {output}")
        return output

    def get(self, *arguments: str) -> Json:
        return json.loads(self.kubectl("get", *arguments, "-o=json"))

    def parse(self, manifests: str) -> list[Json]:
        command = ["create", "--dry-run=client", "--validate=false", "-o=json", "-f", "-"]
        objects = self.kubectl(*command, stdin=manifests)
        return json.loads("[" + objects.replace("\n}\n{", "},{") + "]")

    def apply(self, objects: list[Json]) -> None:
        manifest = {"apiVersion": "v1", "kind": "List", "items": objects}
        self.kubectl("apply", "-f", "-", stdin=json.dumps(manifest))

    def shell(self, commands: str) -> None:
        """Runs commands with kubectl as a user would paste them."""
        path = f"PATH={self.api.client.parent}:/usr/bin"
        home = f"HOME={self.host.folder}"
        run("env", path, home, f"KUBECONFIG={self.api.config}", "bash", "-ec", commands)

    def wait_until_gone(self, pods: list[Pod]) -> None:
        wait_for(lambda: next((f"{pod.name} runs" for pod in pods if not pod.is_gone), None))

    def _define_kinds(self) -> None:
        """Creates the default storage class, and the kinds of the Prometheus Operator."""
        default = {"storageclass.kubernetes.io/is-default-class": "true"}
        folders = {
            "metadata": {"name": "folders", "annotations": default},
            "provisioner": "runner/folders",
            "allowVolumeExpansion": True,
        }
        self.api.call("POST", "/apis/storage.k8s.io/v1/storageclasses", folders)
        anything = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
        version = {
            "name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": anything}
        }
        for kind in ("ServiceMonitor", "PrometheusRule"):
            group, names = "monitoring.coreos.com", {"kind": kind, "plural": f"{kind.lower()}s"}
            spec = {"group": group, "scope": "Namespaced", "names": names, "versions": [version]}
            body = {"metadata": {"name": f"{names['plural']}.{group}"}, "spec": spec}
            self.api.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", body)

    def _unready(self) -> str | None:
        nodes = self.api.call("GET", "/api/v1/nodes")["items"]
        ready = [node for node in nodes if not node["spec"].get("taints")]
        return None if len(ready) == len(ZONES) else f"{len(ready)} nodes are ready"

    def _provision(self, claim: Json, _is_deleted: bool) -> None:
        """Creates an empty volume for each claim. Like network storage, any node can mount it."""
        name, uid = claim["metadata"]["name"], claim["metadata"]["uid"]
        if uid in self._provisioned:
            return
        self._provisioned.add(uid)
        folder = self.host.folder / "volumes" / uid
        folder.mkdir(parents=True)
        anywhere = {"key": "kubernetes.io/hostname", "operator": "Exists"}
        spec = {
            "accessModes": claim["spec"]["accessModes"],
            "capacity": claim["spec"]["resources"]["requests"],
            "claimRef": {"namespace": NAMESPACE, "name": name, "uid": uid},
            "storageClassName": "folders",
            "local": {"path": str(folder)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [anywhere]}]}},
        }
        volume = {"metadata": {"name": uid}, "spec": spec}
        self.api.call("POST", "/api/v1/persistentvolumes", volume)
