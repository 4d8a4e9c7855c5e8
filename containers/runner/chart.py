"""Installs, upgrades and rolls back the chart, with Helm or as rendered manifests."""

import base64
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
TOOLBOX = f"{RELEASE}-toolbox"
INSTANCE = "app.kubernetes.io/instance"


class Chart:
    def __init__(self, cluster: Cluster, helm: str, has_tls: bool, is_rendered: bool) -> None:
        self.cluster, self.is_rendered = cluster, is_rendered
        self.folder = CONTAINERS / "chart"
        # Rendered manifests are applied as Argo CD does, with their hooks and secrets.
        self.is_synced = False
        self._secrets: dict[str, dict[str, str]] = {}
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
            self._create_secrets()
            self._run(*self._upgrading(self.values), *self._waiting(waits))

    def roll_back(self, waits: bool = True) -> None:
        """Returns to the previous revision."""
        self.history.append(self.history[-2])
        if self.is_rendered:
            self._apply(waits)
        else:
            self._run("rollback", RELEASE, *self._waiting(waits))

    def stop(self) -> None:
        """Deletes all stateful sets, in an order that keeps every copy complete. Volumes stay."""
        own = f"app.kubernetes.io/name=codis-ha,{INSTANCE}={RELEASE}"
        component = ",app.kubernetes.io/component"
        for part in (f"{component}=proxy", f"{component} in (dashboard,sentinel)", ""):
            self.cluster.kubectl("delete", "statefulset", "--cascade=foreground", f"-l{own}{part}")

    def attempt(self, changes: Json, *options: str) -> tuple[int, str]:
        """Runs an upgrade whose values do not last."""
        return self.helm(*self._upgrading(self.values | changes), *options)

    def dry_run(self, changes: Json) -> tuple[int, str]:
        return self.attempt(changes, "--dry-run=server")

    def render(self, changes: Json) -> list[Json]:
        template = ["template", RELEASE, str(self.folder), "--kube-version=1.29.0"]
        return self.cluster.parse(self._run(*template, *_options(self.values | changes)))

    def finish(self, job: str) -> tuple[bool, str]:
        """Waits for a job, and returns whether it has succeeded, and its log."""

        def conditions() -> set[str]:
            status = self.cluster.get("job", job)["status"]
            return {it["type"] for it in status.get("conditions", [])} & {"Complete", "Failed"}

        wait_for(lambda: None if conditions() else f"{job} runs; {self.unsettled()}", period=2)
        return "Complete" in conditions(), self.cluster.api.kubectl("logs", f"job/{job}")[1]

    def run_hook(self, objects: list[Json]) -> tuple[bool, str]:
        hooks = [it for it in objects if _is_hook(it)]
        self.cluster.apply(hooks)
        outcome = self.finish(_job(hooks))
        self.cluster.kubectl("delete", *(f"{it['kind']}/{it['metadata']['name']}" for it in hooks))
        return outcome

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
        wanted = sum(it["spec"]["replicas"] for it in sets if it["metadata"]["name"] != TOOLBOX)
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

    def _waiting(self, waits: bool) -> list[str]:
        if not self.cluster.has_nodes:
            # No pod starts, so a hook would never end.
            return ["--no-hooks"]
        return ["--wait", "--timeout=1h"] if waits else []

    def _apply(self, waits: bool) -> None:
        """Like a tool that prunes nothing."""
        objects = self.render({})
        if self.is_synced:
            for each in objects:
                each["metadata"]["labels"][INSTANCE] = "application"
            _expect_success(*self.run_hook(objects))
        self._create_secrets()
        objects = [it for it in objects if not _is_hook(it)]
        self.cluster.apply(objects)
        if waits:
            _expect_success(*self.finish(_job(objects)))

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

    def _create_secrets(self) -> None:
        while self._secrets:
            self.create_secret(*self._secrets.popitem())

    def _create_certificate(self) -> None:
        folder = self.cluster.host.folder / "tls"
        certify(folder, f"DNS:*.{RELEASE}-pods.{DOMAIN},DNS:{SERVICE}.{DOMAIN}")
        self._tls = ssl.create_default_context(cafile=folder / "ca.crt")
        names = ("ca.crt", "tls.crt", "tls.key")
        self._secrets["tls"] = {name: (folder / name).read_text() for name in names}
        self._first_values["tls.existingSecret"] = "tls"

    def _create_passwords(self) -> None:
        # Characters that a shell, TOML or Redis could misread.
        names = ("product", "sentinel", "admin", "session")
        self._secrets["own"] = {name: f"{name} \"'\\n&$x#" for name in names}
        self._first_values["existingSecret"] = "own"


def _is_hook(manifest: Json) -> bool:
    return "helm.sh/hook" in (manifest["metadata"].get("annotations") or {})


def _job(objects: list[Json]) -> str:
    [name] = [it["metadata"]["name"] for it in objects if it["kind"] == "Job"]
    return name


def _expect_success(has_succeeded: bool, log: str) -> None:
    if not has_succeeded:
        raise Failure(f"a job has failed: {log}")


def documented(words: str) -> str:
    """Returns the command of the manual that contains these words."""
    blocks = (CONTAINERS.parent / "docs/containers.md").read_text().split("```")[1::2]
    [line] = [line for block in blocks for line in block.splitlines() if words in line]
    return line.strip()


def _options(values: Json) -> list[str]:
    return [
        f"--values={value}" if isinstance(value, Path) else f"--set={key}={value}"
        for key, value in values.items()
    ]
