"""Installs, upgrades and rolls back the chart, with Helm or as rendered manifests."""

import base64
import json
import ssl
import subprocess
from pathlib import Path

from clients import Endpoint
from cluster import Cluster
from common import CONTAINERS, Failure, Json, certify, run, wait_for
from control_plane import APPS, CORE, DOMAIN, NAMESPACE, ApiError
from pods import Pod

RELEASE = "codis"
SERVICE = f"{RELEASE}-proxy"
WAIT = ["--wait", "--wait-for-jobs", "--timeout=1h"]


class Chart:
    def __init__(self, cluster: Cluster, helm: str, has_tls: bool, is_rendered: bool) -> None:
        self.cluster, self.is_rendered = cluster, is_rendered
        self.folder = CONTAINERS / "chart"
        # The values of each revision, from the first.
        self.history: list[Json] = []
        self._helm = cluster.host.tools / f"kubernetes-helm={helm}/bin/helm"
        self._deployments = cluster.api.mirror(f"{APPS}/deployments")
        self._first_values = {
            # The default is for a cache of 30 s.
            "minReadySeconds": str(cluster.dns_cache + 5),
            "proxy.settings.drain_delay": "1s",
            "readNodes": "true",
        }
        self._password = ""
        self._tls: ssl.SSLContext | None = None
        if has_tls:
            self._create_certificate()
        if has_tls or is_rendered:
            self._create_passwords()

    @property
    def values(self) -> Json:
        return self.history[-1] if self.history else self._first_values

    def use_commit(self, commit: str) -> None:
        """Takes the chart of an earlier commit, until `folder` is set again."""
        self.folder = self.cluster.host.folder / commit
        self.folder.mkdir()
        archive = self.folder.with_suffix(".tar")
        run("git", "-C", CONTAINERS.parent, "archive", "-o", archive, f"{commit}:containers/chart")
        run("tar", "-xf", archive, "-C", self.folder)

    def install(self) -> None:
        self.upgrade({})
        name = self.values.get("existingSecret", f"{RELEASE}-passwords")
        secret = self.cluster.api.call("GET", f"{CORE}/secrets/{name}")
        self._password = base64.b64decode(secret["data"]["session"]).decode()

    def add_group(self) -> None:
        before = self.cluster.pods.all()
        self.upgrade({"groups": "3"})
        if any(pod.is_stopping for pod in before):
            raise Failure("adding a group has restarted other pods")

    def upgrade(self, changes: Json, waits: bool = True) -> None:
        """A value that is a path stands for a values file."""
        self.history.append(self.values | changes)
        if self.is_rendered:
            self._apply(waits)
        else:
            self._run(*self._upgrading(self.values), *(WAIT if waits else []))

    def roll_back(self, waits: bool = True) -> None:
        """Returns to the previous revision."""
        self.history.append(self.history[-2])
        if self.is_rendered:
            self._apply(waits)
        else:
            self._run("rollback", RELEASE, *(WAIT if waits else []))

    def dry_run(self, changes: Json) -> tuple[int, str]:
        return self.helm(*self._upgrading(self.values | changes), "--dry-run=server")

    def expect_refusal(self, changes: Json, words: str) -> None:
        if self.is_rendered:
            return
        code, output = self.dry_run(changes)
        if not code or words not in output:
            raise Failure(f"the chart does not refuse {changes}: {output[:500]}")

    def replace(self, pods: list[Pod]) -> None:
        """Evicts one pod, as the drain of a node does. Deletes several, regardless of budgets."""
        if len(pods) == 1:
            wait_for(lambda: self._evict(pods[0].name))
        else:
            self.cluster.kubectl("delete", "pod", "--wait=false", *(pod.name for pod in pods))
        self.cluster.wait_until_gone(pods)

    def unsettled(self) -> str | None:
        pods = self.cluster.pods.all()
        for pod in pods:
            if not pod.is_ready:
                return f"{pod.name}: {pod.container}"
        sets = [*self.cluster.pods.sets.values(), *self._deployments.values()]
        wanted = sum(it["spec"]["replicas"] for it in sets)
        return None if len(pods) == wanted else f"{len(pods)} of {wanted} pods exist"

    def proxies(self) -> list[Endpoint]:
        port, name = 19443 if self._tls else 19000, f"{SERVICE}.{DOMAIN}"
        pods = [pod for pod in self.cluster.pods.all() if pod.set == SERVICE and pod.is_ready]
        return [Endpoint(pod, port, self._password, self._tls, name) for pod in pods]

    def helm(self, *arguments: str) -> tuple[int, str]:
        """Returns the exit code and the output."""
        command = [str(self._helm), f"--kubeconfig={self.cluster.api.config}", "-n", NAMESPACE]
        log = self.cluster.host.logs / "helm.log"
        with log.open("w") as file:
            helm = subprocess.Popen([*command, *arguments], stdout=file, stderr=file)
        wait_for(lambda: f"Helm waits; {self.unsettled()}" if helm.poll() is None else None)
        return helm.returncode, log.read_text()

    def _run(self, *arguments: str) -> str:
        code, output = self.helm(*arguments)
        if code:
            raise Failure(f"helm {arguments[0]}: {output}")
        return output

    def _upgrading(self, values: Json) -> list[str]:
        return ["upgrade", "--install", RELEASE, str(self.folder), *_options(values)]

    def _apply(self, waits: bool) -> None:
        """Like a tool that prunes nothing."""
        template = ["template", RELEASE, str(self.folder), "--no-hooks", "--kube-version=1.29.0"]
        manifests = self._run(*template, *_options(self.values))
        applied = self.cluster.kubectl("apply", "-o", "name", "-f", "-", stdin=manifests)
        [job] = [name for name in applied.split() if name.startswith("job.batch/")]

        def incomplete() -> str | None:
            status = json.loads(self.cluster.kubectl("get", job, "-o", "json"))["status"]
            return None if status.get("succeeded") else f"{job} runs; {self.unsettled()}"

        if waits:
            wait_for(incomplete, period=2)

    def _evict(self, name: str) -> str | None:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        try:
            self.cluster.api.call("POST", f"{CORE}/pods/{name}/eviction", eviction)
        except ApiError as error:
            return str(error)
        return None

    def create_secret(self, name: str, data: dict[str, str]) -> None:
        secret = {"metadata": {"name": name}, "stringData": data}
        self.cluster.api.call("POST", f"{CORE}/secrets", secret)

    def _create_certificate(self) -> None:
        folder = self.cluster.host.folder / "tls"
        certify(folder, f"DNS:*.{RELEASE}-pods.{DOMAIN},DNS:{SERVICE}.{DOMAIN}")
        self._tls = ssl.create_default_context(cafile=folder / "ca.crt")
        names = ("ca.crt", "tls.crt", "tls.key")
        self.create_secret("tls", {name: (folder / name).read_text() for name in names})
        self._first_values["tls.existingSecret"] = "tls"

    def _create_passwords(self) -> None:
        # Characters that a shell, TOML or Redis could misread.
        names = ("product", "sentinel", "admin", "session")
        self.create_secret("own", {name: f"{name} \"'\\n&$x#" for name in names})
        self._first_values["existingSecret"] = "own"


def _options(values: Json) -> list[str]:
    return [
        f"--values={value}" if isinstance(value, Path) else f"--set={key}={value}"
        for key, value in values.items()
    ]
