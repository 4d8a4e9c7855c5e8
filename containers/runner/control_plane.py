"""A real kube-apiserver and kube-controller-manager, on the runner's loopback interface."""

import json
import secrets
import ssl
import subprocess
import urllib.error
import urllib.request
from http.client import HTTPResponse
from pathlib import Path

from common import Failure, Json, certify, in_background, wait_for
from network import GATEWAY

NAMESPACE = "trial"
CORE = f"/api/v1/namespaces/{NAMESPACE}"
APPS = f"/apis/apps/v1/namespaces/{NAMESPACE}"
SERVER = "https://127.0.0.1:6443"
CONTROLLERS = (
    "statefulset,deployment,replicaset,job,endpointslice,disruption,serviceaccount,garbagecollector"
)


class ApiError(Failure):
    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


class ControlPlane:
    def __init__(self, folder: Path, logs: Path) -> None:
        self._logs = logs
        self._processes: list[subprocess.Popen[bytes]] = []
        self._is_closed = False
        self._token = secrets.token_hex()
        tls = folder / "api-tls"
        certify(tls, "IP:127.0.0.1")
        self._tls = ssl.create_default_context(cafile=tls / "ca.crt")
        self.config = folder / "kubeconfig"
        self._write_config(tls / "ca.crt")
        (folder / "tokens").write_text(f"{self._token},runner,runner,system:masters\n")
        self._start("etcd", f"--data-dir={folder}/api-etcd")
        self._start(
            "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1",
            f"--advertise-address={GATEWAY}", "--service-cluster-ip-range=10.96.0.0/24",
            f"--tls-cert-file={tls}/tls.crt", f"--tls-private-key-file={tls}/tls.key",
            f"--token-auth-file={folder}/tokens", f"--service-account-issuer={SERVER}",
            f"--service-account-key-file={tls}/tls.crt",
            f"--service-account-signing-key-file={tls}/tls.key",
        )
        wait_for(self._unready)
        self._start(
            "kube-controller-manager", f"--kubeconfig={self.config}", "--leader-elect=false",
            f"--controllers={CONTROLLERS}", "--secure-port=0",
        )
        # The API server then refuses a pod with any privilege.
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})

    def call(self, method: str, path: str, body: Json = None) -> Json:
        with self._open(method, path, body) as answer:
            return json.load(answer)

    def mirror(self, path: str) -> dict[str, Json]:
        """Returns the objects of a collection by their UID, and keeps them current."""
        objects: dict[str, Json] = {}

        def follow() -> None:
            for line in self._open("GET", f"{path}?watch=true&timeoutSeconds=86400", None, None):
                event = json.loads(line)
                if event["type"] == "DELETED":
                    del objects[event["object"]["metadata"]["uid"]]
                else:
                    objects[event["object"]["metadata"]["uid"]] = event["object"]
            raise Failure(f"the watch of {path} has ended")

        def follow_until_closed() -> None:
            try:
                follow()
            except Exception:
                if not self._is_closed:
                    raise

        in_background(follow_until_closed)
        return objects

    def close(self) -> None:
        self._is_closed = True
        for process in reversed(self._processes):
            process.kill()
            process.wait()

    def _open(self, method: str, path: str, body: Json, timeout: int | None = 30) -> HTTPResponse:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(SERVER + path, data, headers, method=method)
        # No HTTP proxy of the environment can be reached from this namespace.
        direct = urllib.request.ProxyHandler({})
        opener = urllib.request.build_opener(direct, urllib.request.HTTPSHandler(context=self._tls))
        try:
            return opener.open(request, timeout=timeout)
        except urllib.error.HTTPError as error:
            raise ApiError(error.code, f"{method} {path}: {error.read().decode()}") from None

    def _unready(self) -> str | None:
        if any(process.poll() is not None for process in self._processes):
            raise Failure("the control plane has exited")
        try:
            self._open("GET", "/readyz", None).close()
        except (OSError, ApiError) as error:
            return f"kube-apiserver: {error}"
        return None

    def _start(self, *command: str) -> None:
        with (self._logs / f"control-{command[0]}.log").open("w") as log:
            self._processes.append(subprocess.Popen(command, stdout=log, stderr=log))

    def _write_config(self, ca: Path) -> None:
        cluster = {"server": SERVER, "certificate-authority": str(ca)}
        context = {"cluster": "run", "user": "run", "namespace": NAMESPACE}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "run",
            "clusters": [{"name": "run", "cluster": cluster}],
            "users": [{"name": "run", "user": {"token": self._token}}],
            "contexts": [{"name": "run", "context": context}],
        }
        self.config.touch(0o600)
        self.config.write_text(json.dumps(config))
