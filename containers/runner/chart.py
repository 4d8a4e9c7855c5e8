"""Installs and upgrades the chart with Helm."""

import base64
import ssl
import subprocess

from clients import Endpoint
from common import CONTAINERS, Failure, certify, wait_for
from control_plane import APPS, CORE, NAMESPACE, ApiError, ControlPlane
from network import CACHE_SECONDS
from node import DOMAIN, Node
from pod import Host, Pod

RELEASE = "codis"
SERVICE = f"{RELEASE}-proxy"


class Chart:
    def __init__(self, host: Host, has_tls: bool) -> None:
        self._host = host
        self._api = ControlPlane(host.folder, host.logs)
        self._node = Node(host, self._api)
        self._sets = self._api.mirror(f"{APPS}/statefulsets")
        self._deployments = self._api.mirror(f"{APPS}/deployments")
        self._values = {
            "minReadySeconds": str(CACHE_SECONDS + 2),
            "proxy.settings.drain_delay": "1s",
        }
        self._password = ""
        self._tls: ssl.SSLContext | None = None
        if has_tls:
            self._create_secrets()

    def install(self) -> None:
        self._upgrade({})
        name = self._values.get("existingSecret", f"{RELEASE}-passwords")
        secret = self._api.call("GET", f"{CORE}/secrets/{name}")
        self._password = base64.b64decode(secret["data"]["session"]).decode()
        self._expect_refusal({"groups": "1"}, "delete pods of")
        self._expect_refusal({"tls.existingSecret": "" if self._tls else "tls"}, "TLS cannot")

    def add_group(self) -> None:
        before = self.pods()
        self._upgrade({"groups": "3"})
        if any(pod.is_stopping for pod in before):
            raise Failure("adding a group has restarted other pods")

    def update(self) -> None:
        """Changes the tag, so that all sets roll at once. The files of the image stay the same."""
        before = self.pods()
        self._upgrade({"image.tag": "next"})
        wait_for(lambda: next((f"{p.spec.name} is old" for p in before if not p.is_gone), None))

    def delete(self, pods: list[Pod]) -> None:
        """Evicts one pod, as the drain of a node does. Deletes several, regardless of budgets."""
        if len(pods) == 1:
            wait_for(lambda: self._evict(pods[0].spec.name))
        else:
            for pod in pods:
                self._api.call("DELETE", f"{CORE}/pods/{pod.spec.name}")
        wait_for(lambda: next((f"{p.spec.name} runs" for p in pods if not p.is_gone), None))

    def pods(self) -> list[Pod]:
        pods = list(self._node.pods.values())
        return [pod for pod in pods if not pod.spec.is_job and not pod.is_gone]

    def unsettled(self) -> str | None:
        pods = self.pods()
        for pod in pods:
            if not pod.is_ready:
                return f"{pod.spec.name}: {pod.state}"
        sets = [*self._sets.values(), *self._deployments.values()]
        wanted = sum(it["spec"]["replicas"] for it in sets)
        return None if len(pods) == wanted else f"{len(pods)} of {wanted} pods exist"

    def proxies(self) -> list[Endpoint]:
        pods, name = self._node.pods, f"{SERVICE}.{DOMAIN}"
        return [
            Endpoint(pods[it["targetRef"]["uid"]], port["port"], self._password, self._tls, name)
            for it, [port] in self._node.endpoints(SERVICE)
        ]

    def remove(self) -> None:
        if error := self._helm("uninstall", RELEASE):
            raise Failure(error)
        wait_for(lambda: next((f"{pod.spec.name} runs" for pod in self.pods()), None))
        self._node.close()
        self._api.close()

    def _evict(self, name: str) -> str | None:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        try:
            self._api.call("POST", f"{CORE}/pods/{name}/eviction", eviction)
        except ApiError as error:
            return str(error)
        return None

    def _create_secrets(self) -> None:
        folder = self._host.folder / "tls"
        certify(folder, f"DNS:*.{RELEASE}-pods.{DOMAIN},DNS:{SERVICE}.{DOMAIN}")
        self._tls = ssl.create_default_context(cafile=folder / "ca.crt")
        files = {name: (folder / name).read_text() for name in ("ca.crt", "tls.crt", "tls.key")}
        # Characters that a shell, TOML or Redis could misread.
        names = ("product", "sentinel", "admin", "session")
        passwords = {name: f"{name} \"'\\n&$x#" for name in names}
        for name, data in (("tls", files), ("own", passwords)):
            secret = {"metadata": {"name": name}, "stringData": data}
            self._api.call("POST", f"{CORE}/secrets", secret)
        self._values |= {"tls.existingSecret": "tls", "existingSecret": "own"}

    def _upgrade(self, changes: dict[str, str]) -> None:
        self._values |= changes
        if error := self._helm(*self._arguments({}), "--wait", "--wait-for-jobs"):
            raise Failure(error)

    def _expect_refusal(self, changes: dict[str, str], words: str) -> None:
        error = self._helm(*self._arguments(changes), "--dry-run=server")
        if words not in (error or ""):
            raise Failure(f"the chart does not refuse {changes}: {error}")

    def _arguments(self, changes: dict[str, str]) -> list[str]:
        values = [f"--set={key}={value}" for key, value in (self._values | changes).items()]
        return ["upgrade", "--install", RELEASE, str(CONTAINERS / "chart"), *values]

    def _helm(self, *arguments: str) -> str | None:
        """Returns the output if Helm fails."""
        command = ["helm", f"--kubeconfig={self._api.config}", f"--namespace={NAMESPACE}"]
        log = self._host.logs / "helm.log"
        with log.open("w") as file:
            helm = subprocess.Popen([*command, *arguments], stdout=file, stderr=file)
        wait_for(lambda: f"Helm waits; {self.unsettled()}" if helm.poll() is None else None)
        return log.read_text() if helm.returncode else None
