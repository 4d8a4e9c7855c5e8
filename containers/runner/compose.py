"""Runs the services of the compose file as pods, as `docker-compose config` reads them."""

import json
import re

from clients import Endpoint
from cluster import Cluster
from common import CONTAINERS, Failure, Json, refuse_unknown, run
from control_plane import CORE
from pods import Pod

FIELDS = """cap_drop command configs environment healthcheck hostname image networks ports pre_stop
    pull_policy restart security_opt stop_grace_period volumes"""
# The group of the image's user. An engine makes it the owner of a new volume.
GROUP = 10001


class Compose:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._project: Json = {"services": {}}
        self._claims: set[str] = set()

    def install(self) -> None:
        self._up("compose.yaml")

    def add_group(self) -> None:
        self._up("compose.yaml", "compose.grow.yaml")

    def replace(self, pods: list[Pod]) -> None:
        for pod in pods:
            self.cluster.api.call("DELETE", f"{CORE}/pods/{pod.name}")
        self.cluster.wait_until_gone(pods)
        for pod in pods:
            self._start(pod.name)

    def unsettled(self) -> str | None:
        for name in self._project["services"]:
            pod = self.cluster.pods.named(name)
            if not pod or not (_has_succeeded(pod) if pod.is_job else pod.is_ready):
                return f"{name}: {pod and pod.container}"
        return None

    def proxies(self) -> list[Endpoint]:
        pods = [pod for pod in self.cluster.pods.all() if pod.name.startswith("proxy")]
        services = self._project["services"]
        return [
            Endpoint(pod, services[pod.name]["ports"][0]["target"]) for pod in pods if pod.is_ready
        ]

    def _up(self, *files: str) -> None:
        program = self.cluster.host.tools / "docker-compose=5.5.1/bin/docker-compose"
        options = [f"--file={CONTAINERS / file}" for file in files]
        before = self._project["services"]
        self._project = json.loads(run(program, *options, "config", "--format=json"))
        for name, service in self._project["services"].items():
            if name not in before:
                # Its name in the DNS.
                spec = {"clusterIP": "None", "publishNotReadyAddresses": True}
                spec["selector"] = {"service": name}
                self._create("services", name, {"spec": spec})
                self._start(name)
            elif (pod := self.cluster.pods.named(name)) and _has_succeeded(pod):
                self.replace([pod])
            elif service != before[name]:
                raise Failure(f"{files[-1]} would restart {name}")

    def _create(self, kind: str, name: str, body: Json) -> None:
        body["metadata"] = body.get("metadata", {}) | {"name": name}
        self.cluster.api.call("POST", f"{CORE}/{kind}", body)

    def _start(self, name: str) -> None:
        service, image = self._project["services"][name], self.cluster.image
        refuse_unknown(name, service, FIELDS)
        if service["image"] != image or service.get("hostname", name) != name:
            raise Failure(f"{name} needs the image {image}, and its own name as host name")
        volumes = [self._volume(it) for it in service.get("volumes", [])]
        volumes += [self._config(it) for it in service.get("configs", [])]
        configs = {it["source"]: self._project["configs"][it["source"]]["content"]
                   for it in service.get("configs", [])}
        spec = {
            "containers": [_container(service) | {"volumeMounts": [it for _, it in volumes]}],
            "volumes": [it for it, _ in volumes],
            "restartPolicy": "OnFailure" if service["restart"] == "on-failure" else "Always",
            "terminationGracePeriodSeconds": _seconds(service.get("stop_grace_period", "10s")),
            "automountServiceAccountToken": False,
            "enableServiceLinks": False,
            "securityContext": {
                "runAsNonRoot": True,
                "fsGroup": GROUP,
                "fsGroupChangePolicy": "OnRootMismatch",
                "seccompProfile": {"type": "RuntimeDefault"},
            },
        }
        metadata = {"labels": {"service": name}, "annotations": configs}
        self._create("pods", name, {"metadata": metadata, "spec": spec})

    def _volume(self, volume: Json) -> tuple[Json, Json]:
        name = volume["source"]
        if name not in self._claims:
            self._claims.add(name)
            spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
            self._create("persistentvolumeclaims", name, {"spec": spec})
        source = {"name": "data", "persistentVolumeClaim": {"claimName": name}}
        return source, {"name": "data", "mountPath": volume["target"]}

    def _config(self, config: Json) -> tuple[Json, Json]:
        name = config["source"]
        item = {"path": name, "fieldRef": {"fieldPath": f"metadata.annotations['{name}']"}}
        source = {"name": name, "downwardAPI": {"items": [item]}}
        return source, {"name": name, "mountPath": config["target"], "subPath": name}


def _has_succeeded(pod: Pod) -> bool:
    return pod.state["status"]["phase"] == "Succeeded"


def _container(service: Json) -> Json:
    variables = service.get("environment", {}).items()
    container = {
        "name": "main",
        "image": service["image"],
        "imagePullPolicy": service["pull_policy"].title(),
        "args": service["command"],
        "env": [{"name": name, "value": value} for name, value in variables],
        "securityContext": {
            "allowPrivilegeEscalation": "no-new-privileges:true" not in service["security_opt"],
            "capabilities": {"drop": service["cap_drop"]},
        },
    }
    if check := service.get("healthcheck"):
        refuse_unknown("a health check", check, "test interval start_period")
        container["readinessProbe"] = {
            "exec": {"command": check["test"][1:]},
            "periodSeconds": _seconds(check["interval"]),
            "timeoutSeconds": 30,
        }
    for hook in service.get("pre_stop", []):
        container["lifecycle"] = {"preStop": {"exec": {"command": hook["command"]}}}
    return container


def _seconds(duration: str) -> int:
    parts = re.findall(r"(\d+)([a-z]+)", duration)
    return sum(int(count) * {"h": 3600, "m": 60, "s": 1}[unit] for count, unit in parts)
