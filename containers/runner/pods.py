"""Follows the pods of a namespace, and fails the run if one is stopped in a harmful way."""

import contextlib
import os
import time
from pathlib import Path

from common import Failure, Json, in_background, run
from control_plane import APPS, CORE, ControlPlane
from host import Host


class Pod:
    def __init__(self, state: Json) -> None:
        self.state = state
        self.is_gone = False
        self.name: str = state["metadata"]["name"]
        self.uid: str = state["metadata"]["uid"]
        owners = state["metadata"].get("ownerReferences", [])
        self.set = next((it["name"] for it in owners if it["kind"] == "StatefulSet"), None)
        self.is_job = state["spec"]["restartPolicy"] != "Always"

    @property
    def address(self) -> str:
        return self.state["status"].get("podIP", "")

    @property
    def image(self) -> str:
        return self.state["spec"]["containers"][0]["image"]

    @property
    def is_stopping(self) -> bool:
        return self.is_gone or "deletionTimestamp" in self.state["metadata"]

    @property
    def is_ready(self) -> bool:
        conditions = self.state["status"].get("conditions", [])
        is_ready = any(it["type"] == "Ready" and it["status"] == "True" for it in conditions)
        return is_ready and not self.is_stopping

    @property
    def container(self) -> Json:
        """Returns the state of its main container."""
        return self.state["status"].get("containerStatuses", [{}])[0].get("state", {})

    def filter_packets(self, rules: str) -> None:
        """Loads rules of nftables into its network namespace."""
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                is_sandbox = (process / "cmdline").read_bytes() == b"sleep\0infinity\0"
                if is_sandbox and self.uid in (process / "cgroup").read_text():
                    run("nsenter", f"--net={process}/ns/net", "nft", "-f", "-", stdin=rules)
                    return
        raise Failure(f"{self.name} has no sandbox")


class Pods:
    def __init__(self, host: Host, api: ControlPlane) -> None:
        # False while a test itself stops pods that the product needs.
        self.is_guarded = True
        self._host = host
        self._pods: dict[str, Pod] = {}
        self._stopped_ready: set[str] = set()
        self.sets = api.mirror(f"{APPS}/statefulsets")
        api.watch(f"{CORE}/pods", self._update)
        api.watch(f"{CORE}/events", self._check_event)
        in_background(self._keep_logs)

    def all(self) -> list[Pod]:
        """Returns those of daemons."""
        return [pod for pod in self.with_jobs() if not pod.is_job and "toolbox" not in pod.name]

    def with_jobs(self) -> list[Pod]:
        return sorted(self._pods.values(), key=lambda pod: pod.name)

    def named(self, name: str) -> Pod | None:
        return next((pod for pod in self.with_jobs() if pod.name == name), None)

    def _update(self, state: Json, is_gone: bool) -> None:
        pod = self._pods.setdefault(state["metadata"]["uid"], Pod(state))
        was_ready = pod.is_ready
        pod.state, pod.is_gone = state, is_gone
        if is_gone:
            del self._pods[pod.uid]
        if was_ready != pod.is_ready or is_gone:
            word = "gone" if is_gone else "stopping" if pod.is_stopping else "unready"
            self._note(f"{pod.name} {pod.address} {'ready' if pod.is_ready else word}")
        if was_ready and pod.is_stopping and not pod.is_job:
            self._stopped_ready.add(pod.uid)
            self._check_others(pod)
        code = pod.container.get("terminated", {}).get("exitCode")
        if is_gone and code and pod.uid in self._stopped_ready:
            raise Failure(f"{pod.name} exited with {code} after SIGTERM")

    def _check_others(self, pod: Pod) -> None:
        """A ready pod may stop only if all that remain in its set are ready."""
        if not self.is_guarded or not (its_set := self.sets.get(pod.set or "")):
            return
        for ordinal in range(its_set["spec"]["replicas"]):
            name = f"{pod.set}-{ordinal}"
            other = self.named(name)
            if name != pod.name and not (other and other.is_ready):
                raise Failure(f"{pod.name} was stopped while {name} was not ready")

    def _check_event(self, event: Json, _is_gone: bool) -> None:
        name, message = event["involvedObject"]["name"], event.get("message", "")
        if event.get("type") == "Warning":
            self._note(f"{name}: {message.strip()}")
        is_needed = event["involvedObject"].get("uid") in self._stopped_ready
        has_hook_failed = event.get("reason") == "FailedPreStopHook" and is_needed
        if has_hook_failed or "failed liveness probe" in message:
            raise Failure(f"{name}: {message}")

    def _note(self, text: str) -> None:
        with (self._host.logs / "pods.log").open("a") as log:
            print(time.strftime("%H:%M:%S", time.gmtime()), text, file=log)

    def _keep_logs(self) -> None:
        """A kubelet deletes the logs of a pod with it."""
        kept = self._host.logs / "pods"
        kept.mkdir()
        while True:
            self._host.check_daemons()
            with contextlib.suppress(OSError):
                for file in self._host.logs.glob("node-*/pods/*/main/*.log"):
                    _, name, uid = file.parts[-3].split("_")
                    link = kept / f"{name}.{uid[:8]}.{file.name}"
                    if not link.exists():
                        os.link(file, link)
            time.sleep(1)
