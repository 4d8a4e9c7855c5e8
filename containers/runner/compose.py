"""Runs the services of the compose file, as `docker-compose config` reads them."""

import json
import os
import re
from pathlib import Path

from clients import Endpoint
from common import CONTAINERS, Failure, Json, refuse_unknown, run, wait_for
from container import Mount, Process
from pod import Host, Pod, Probe, Spec

FIELDS = """cap_drop command configs environment healthcheck hostname image networks ports pre_stop
    pull_policy restart security_opt stop_grace_period volumes"""


class Compose:
    def __init__(self, host: Host) -> None:
        self._host = host
        self._pods: dict[str, Pod] = {}
        self._project: Json = {"services": {}}
        host.network.resolve = self._resolve

    def install(self) -> None:
        self._up("compose.yaml")

    def add_group(self) -> None:
        self._up("compose.yaml", "compose.grow.yaml")

    def update(self) -> None:
        """Compose has no rolling update: an operator replaces one service at a time."""
        for pod in self.pods():
            self.delete([pod])
            wait_for(self.unsettled)

    def delete(self, pods: list[Pod]) -> None:
        for pod in pods:
            pod.stop()
        wait_for(lambda: next((f"{p.spec.name} runs" for p in pods if not p.is_gone), None))
        for pod in pods:
            self._start(pod.spec.name)

    def pods(self) -> list[Pod]:
        return [pod for pod in list(self._pods.values()) if not pod.spec.is_job]

    def unsettled(self) -> str | None:
        for name, pod in self._pods.items():
            if not (pod.has_succeeded if pod.spec.is_job else pod.is_ready):
                return f"{name}: {pod.state}"
        return None

    def proxies(self) -> list[Endpoint]:
        pods = [pod for pod in self.pods() if pod.spec.name.startswith("proxy")]
        services = self._project["services"]
        return [
            Endpoint(pod, services[pod.spec.name]["ports"][0]["target"])
            for pod in pods
            if pod.is_ready and not pod.is_stopping
        ]

    def remove(self) -> None:
        for pod in self._pods.values():
            pod.stop()
        wait_for(lambda: next((f"{n} runs" for n, p in self._pods.items() if not p.is_gone), None))

    def _resolve(self, name: str) -> str | None:
        pod = self._pods.get(name)
        return pod.address if pod and not pod.is_gone else None

    def _up(self, *files: str) -> None:
        options = [f"--file={CONTAINERS / file}" for file in files]
        before = self._project["services"]
        self._project = json.loads(run("docker-compose", *options, "config", "--format=json"))
        for name, service in self._project["services"].items():
            if name not in before or self._pods[name].has_succeeded:
                self._start(name)
            elif service != before[name]:
                raise Failure(f"{files[-1]} would restart {name}")

    def _start(self, name: str) -> None:
        service, image = self._project["services"][name], self._host.image
        refuse_unknown(name, service, FIELDS)
        if service["image"] != image.name or service.get("hostname", name) != name:
            raise Failure(f"{name} needs the image {image.name}, and its own name as host name")
        mounts = [self._volume(volume) for volume in service.get("volumes", [])]
        mounts += [self._config(config) for config in service.get("configs", [])]
        env = service.get("environment", {})
        [hook] = service.get("pre_stop", [{}])
        spec = Spec(
            name=name,
            main=Process(service["command"], env, mounts, image.uid, image.gid, False),
            grace=_seconds(service.get("stop_grace_period", "10s")),
            is_job=service["restart"] == "on-failure",
            readiness=_probe(service["healthcheck"]) if "healthcheck" in service else None,
            pre_stop=hook.get("command"),
        )
        self._pods[name] = Pod(self._host, spec)

    def _volume(self, volume: Json) -> Mount:
        folder: Path = self._host.folder / f"volume-{volume['source']}"
        if not folder.exists():
            # A new volume has the owner of the image's directory.
            folder.mkdir()
            owner = os.stat(f"{self._host.image.root}{volume['target']}")
            os.chown(folder, owner.st_uid, owner.st_gid)
        return Mount(folder, volume["target"])

    def _config(self, config: Json) -> Mount:
        file = self._host.folder / f"config-{config['source']}"
        if not file.exists():
            file.write_text(self._project["configs"][config["source"]]["content"])
        return Mount(file, config["target"], True)


def _probe(check: Json) -> Probe:
    refuse_unknown("a health check", check, "test interval start_period")
    return Probe(check["test"][1:], _seconds(check["interval"]), timeout=30, failures_max=3)


def _seconds(duration: str) -> int:
    parts = re.findall(r"(\d+)([a-z]+)", duration)
    return sum(int(count) * {"h": 3600, "m": 60, "s": 1}[unit] for count, unit in parts)
