"""The real control plane of Kubernetes, and its DNS."""

import json
import secrets
import ssl
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable
from http.client import HTTPResponse
from pathlib import Path

from common import Failure, Json, certify, in_background, wait_for
from host import API_ADDRESS, GATEWAY, Host

NAMESPACE = "trial"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"
CORE = f"/api/v1/namespaces/{NAMESPACE}"
APPS = f"/apis/apps/v1/namespaces/{NAMESPACE}"
SERVER = f"https://{API_ADDRESS}:443"


class ApiError(Failure):
    pass


class ControlPlane:
    def __init__(self, host: Host, version: str, dns_cache: int) -> None:
        self.programs = host.tools / f"kubernetes-server={version}/bin"
        self.config = host.folder / "kubeconfig"
        self._host = host
        self.client = host.tools / f"kubernetes-client={version}/bin/kubectl"
        self._token = secrets.token_hex()
        tls = host.folder / "api-tls"
        certify(tls, f"IP:{API_ADDRESS}")
        self._tls = ssl.create_default_context(cafile=tls / "ca.crt")
        self._write_config(tls / "ca.crt")
        (host.folder / "tokens").write_text(f"{self._token},runner,runner,system:masters\n")
        host.start("etcd", "etcd", f"--data-dir={host.folder}/api-etcd")
        self._start(
            "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--secure-port=443",
            f"--advertise-address={GATEWAY}", "--service-cluster-ip-range=10.96.0.0/24",
            f"--tls-cert-file={tls}/tls.crt", f"--tls-private-key-file={tls}/tls.key",
            f"--token-auth-file={host.folder}/tokens", f"--service-account-issuer={SERVER}",
            f"--service-account-key-file={tls}/tls.crt", "--authorization-mode=RBAC",
            f"--service-account-signing-key-file={tls}/tls.key",
            "--kubelet-preferred-address-types=InternalIP",
        )
        wait_for(self._unready)
        client = [f"--kubeconfig={self.config}", "--leader-elect=false", "--secure-port=0"]
        self._start(
            "kube-controller-manager", *client, f"--root-ca-file={tls}/ca.crt",
            f"--flex-volume-plugin-dir={host.folder}/plugins",
        )
        self._start("kube-scheduler", *client)
        self._start_dns(dns_cache)

    def call(self, method: str, path: str, body: Json = None) -> Json:
        with self._open(method, path, body) as answer:
            return json.load(answer)

    def kubectl(self, *arguments: str, stdin: str = "") -> tuple[int, str]:
        """Returns the exit code and the output."""
        cache = f"--cache-dir={self._host.folder}/kubectl"
        done = subprocess.run(
            [self.client, f"--kubeconfig={self.config}", cache, *arguments],
            input=stdin, capture_output=True, text=True,
        )
        return done.returncode, done.stdout + (done.stderr if done.returncode else "")

    def watch(self, path: str, update: Callable[[Json, bool], None]) -> None:
        """Passes on each new state of an object of a collection, and whether it is deleted."""

        def follow() -> None:
            query = "watch=true&resourceVersion=0&timeoutSeconds=86400"
            for line in self._open("GET", f"{path}?{query}", None, None):
                event = json.loads(line)
                if event["type"] == "ERROR":
                    break
                update(event["object"], event["type"] == "DELETED")
            raise Failure(f"the watch of {path} has ended")

        in_background(follow)

    def mirror(self, path: str) -> dict[str, Json]:
        """Returns the objects of a collection by their names, and keeps them current."""
        objects: dict[str, Json] = {}

        def update(state: Json, is_deleted: bool) -> None:
            objects[state["metadata"]["name"]] = state
            if is_deleted:
                del objects[state["metadata"]["name"]]

        self.watch(path, update)
        return objects

    def _open(self, method: str, path: str, body: Json, timeout: int | None = 30) -> HTTPResponse:
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(SERVER + path, data, headers, method=method)
        try:
            return urllib.request.urlopen(request, timeout=timeout, context=self._tls)
        except urllib.error.HTTPError as error:
            raise ApiError(f"{method} {path}: {error.read().decode()}") from None

    def _unready(self) -> str | None:
        self._host.check_daemons()
        try:
            self._open("GET", "/readyz", None).close()
        except (OSError, ApiError) as error:
            return f"kube-apiserver: {error}"
        return None

    def _start(self, program: str, *options: str) -> None:
        self._host.start(program, self.programs / program, *options)

    def _start_dns(self, cache: int) -> None:
        """For `cache` seconds a name can lead to an old address, which another pod may have."""
        file = self._host.folder / "Corefile"
        file.write_text(f""".:53 {{
            bind {GATEWAY}
            kubernetes cluster.local in-addr.arpa {{
                kubeconfig {self.config}
                ttl {cache}
            }}
            cache {cache}
        }}""")
        self._host.start("coredns", self._host.tools / "coredns=1.8.4/bin/coredns", "-conf", file)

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
