"""Stands in for the scheduler, the kubelet and the cluster's DNS.

It runs the pods that the real controllers create, and reports their status. So those controllers
decide the order of creation, the pace of a rolling update, and which pods have a name.
"""

import base64
import os
import re
import threading
import time
from pathlib import Path

from common import Failure, Json, in_background, refuse_unknown
from container import Mount, Process
from control_plane import CORE, NAMESPACE, ApiError, ControlPlane
from pod import Get, Host, Pod, Probe, Spec

DOMAIN = f"{NAMESPACE}.svc.cluster.local"
SLICES = f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices"
RESOLVER = f"search {DOMAIN} svc.cluster.local cluster.local\noptions ndots:5\n"
CONTAINER_FIELDS = """name image imagePullPolicy command env ports resources securityContext
    volumeMounts readinessProbe livenessProbe lifecycle terminationMessagePath
    terminationMessagePolicy"""


class Node:
    def __init__(self, host: Host, api: ControlPlane) -> None:
        self._host, self._api = host, api
        api.call("POST", "/api/v1/nodes", {"metadata": {"name": "node"}})
        self.objects = api.mirror(f"{CORE}/pods")
        self._slices = api.mirror(SLICES)
        self.pods: dict[str, Pod] = {}
        self._reported: dict[str, tuple[str, bool]] = {}
        self._end = threading.Event()
        host.network.resolve = self._resolve
        self._thread = in_background(self._work)

    def endpoints(self, service: str) -> list[tuple[Json, Json]]:
        """Returns each ready endpoint of a service, with its ports."""
        return [
            (endpoint, part["ports"])
            for part in list(self._slices.values())
            if part["metadata"]["labels"]["kubernetes.io/service-name"] == service
            for endpoint in part["endpoints"] or []
            if endpoint["conditions"]["ready"]
        ]

    def close(self) -> None:
        self._end.set()
        self._thread.join()

    def _resolve(self, name: str) -> str | None:
        if not name.endswith(f".{DOMAIN}"):
            return None
        hostname, _, service = name.removesuffix(f".{DOMAIN}").partition(".")
        named = (it for it, _ in self.endpoints(service) if it.get("hostname") == hostname)
        return next((endpoint["addresses"][0] for endpoint in named), None)

    def _work(self) -> None:
        while not self._end.wait(0.1):
            for uid, wanted in list(self.objects.items()):
                try:
                    self._sync(uid, wanted)
                except ApiError as error:
                    # The mirror lags behind: the pod is gone, or another one has its name.
                    if error.status not in (404, 409):
                        raise

    def _sync(self, uid: str, wanted: Json) -> None:
        meta = wanted["metadata"]
        path = f"{CORE}/pods/{meta['name']}"
        if "nodeName" not in wanted["spec"]:
            binding = {"metadata": {"name": meta["name"], "uid": uid}, "target": {"name": "node"}}
            self._api.call("POST", f"{path}/binding", binding)
            return
        if uid not in self.pods:
            self.pods[uid] = Pod(self._host, self._spec(wanted))
        pod = self.pods[uid]
        if "deletionTimestamp" in meta:
            pod.stop()
            if pod.is_gone:
                options = {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}}
                self._api.call("DELETE", path, options)
                return
        state = ("Succeeded" if pod.has_succeeded else "Running", pod.is_ready)
        if self._reported.get(uid) != state:
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            ready = {"type": "Ready", "status": str(state[1]), "lastTransitionTime": now}
            status = {"phase": state[0], "conditions": [ready], "podIPs": [{"ip": pod.address}]}
            status["podIP"] = pod.address
            self._api.call("PATCH", f"{path}/status", {"metadata": {"uid": uid}, "status": status})
            self._reported[uid] = state

    def _spec(self, wanted: Json) -> Spec:
        name, spec = wanted["metadata"]["name"], wanted["spec"]
        volumes = {volume["name"]: self._volume(wanted, volume) for volume in spec["volumes"]}
        [main] = spec["containers"]
        hooks = main.get("lifecycle", {})
        refuse_unknown("a lifecycle", hooks, "preStop")
        return Spec(
            name=name,
            main=_process(wanted, main, volumes),
            init=[_process(wanted, init, volumes) for init in spec.get("initContainers", [])],
            grace=spec["terminationGracePeriodSeconds"],
            is_job=spec["restartPolicy"] == "OnFailure",
            readiness=_probe(main, "readinessProbe"),
            liveness=_probe(main, "livenessProbe"),
            pre_stop=hooks["preStop"]["exec"]["command"] if hooks else None,
            full_name=f"{name}.{spec['subdomain']}.{DOMAIN}" if "subdomain" in spec else "",
            resolver=RESOLVER,
        )

    def _volume(self, pod: Json, volume: Json) -> Path:
        """Returns a folder of root that the pod can use through its fsGroup."""
        refuse_unknown("a volume", volume, "name persistentVolumeClaim emptyDir configMap secret")
        group = pod["spec"]["securityContext"]["fsGroup"]
        name = f"{pod['metadata']['uid']}-{volume['name']}"
        folder = self._host.folder / volume.get("persistentVolumeClaim", {}).get("claimName", name)
        folder.mkdir(exist_ok=True)
        os.chown(folder, 0, group)
        folder.chmod(0o2775)
        if source := volume.get("configMap"):
            data = self._api.call("GET", f"{CORE}/configmaps/{source['name']}")["data"]
            files = {key: text.encode() for key, text in data.items()}
        elif source := volume.get("secret"):
            data = self._api.call("GET", f"{CORE}/secrets/{source['secretName']}")["data"]
            files = {key: base64.b64decode(text) for key, text in data.items()}
        else:
            return folder
        for key, content in files.items():
            (folder / key).write_bytes(content)
            (folder / key).chmod(source["defaultMode"])
        return folder


def _process(pod: Json, container: Json, volumes: dict[str, Path]) -> Process:
    refuse_unknown("a container", container, CONTAINER_FIELDS)
    env = {it["name"]: _value(pod, it) for it in container.get("env", [])}
    security = pod["spec"]["securityContext"] | container["securityContext"]
    if security["fsGroup"] != security["runAsGroup"]:
        raise Failure("the runner does not model supplementary groups")
    return Process(
        command=[re.sub(r"\$\((\w+)\)", lambda it: env[it[1]], w) for w in container["command"]],
        env=env,
        mounts=[
            Mount(volumes[mount["name"]], mount["mountPath"], mount.get("readOnly", False))
            for mount in container["volumeMounts"]
        ],
        uid=security["runAsUser"],
        gid=security["runAsGroup"],
        is_root_read_only=security.get("readOnlyRootFilesystem", False),
    )


def _value(pod: Json, variable: Json) -> str:
    if "valueFrom" not in variable:
        return variable.get("value", "")
    part, field = variable["valueFrom"]["fieldRef"]["fieldPath"].split(".")
    return pod[part][field]


def _probe(container: Json, kind: str) -> Probe | None:
    if not (probe := container.get(kind)):
        return None
    known = "exec httpGet periodSeconds timeoutSeconds failureThreshold successThreshold"
    refuse_unknown("a probe", probe, known)
    action: list[str] | Get
    if get := probe.get("httpGet"):
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        action = Get(ports[get["port"]], get["path"], get["scheme"] == "HTTPS")
    else:
        action = probe["exec"]["command"]
    return Probe(action, probe["periodSeconds"], probe["timeoutSeconds"], probe["failureThreshold"])
