"""Services beside the hosts: an etcd, a store for backups, and a receiver of alerts."""

import atexit
import http.server
import json
import os
import subprocess
import threading
import urllib.request
from pathlib import Path

from hosts import POWER
from install_shell import eventually

# This machine, on the bridge of the hosts.
ADDRESS = "10.0.10.1"
KEYS = f"AWS_ACCESS_KEY_ID=key\nAWS_SECRET_ACCESS_KEY='secret#of$s3'\nAWS_ENDPOINT=http://{ADDRESS}:8333\n"
WEBHOOK = f"http://{ADDRESS}:8099/codis"
ALERTS: list[str] = []


def start_etcd() -> str:
    """Returns its address."""
    url, folder = f"http://{ADDRESS}:2379", POWER.parent
    words = ["etcd", f"--data-dir={folder}/etcd", f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
    with (folder / "etcd.log").open("w") as log:
        atexit.register(subprocess.Popen(words, stdout=log, stderr=log).kill)
    return f"{ADDRESS}:2379"


def start_store() -> None:
    """Starts SeaweedFS with the bucket `backups`."""
    folder = POWER.parent / "s3"
    folder.mkdir()
    login = {"accessKey": "key", "secretKey": "secret#of$s3"}
    user = {"name": "test", "actions": ["Admin", "Read", "Write", "List"], "credentials": [login]}
    (folder / "users.json").write_text(json.dumps({"identities": [user]}))
    flags = f"""server -dir=. -ip={ADDRESS} -ip.bind={ADDRESS} -filer -s3 -s3.config=users.json -s3.port.iceberg=0
        -master.telemetry=false -master.volumeSizeLimitMB=64 -volume.max=40 -master.electionTimeout=1s
        -filer.localSocket=filer.sock -s3.localSocket=s3.sock"""
    program = Path(os.environ["PEERS"]) / "seaweedfs/server"
    with (folder / "log").open("w") as log:
        atexit.register(subprocess.Popen([program, *flags.split()], cwd=folder, stdout=log, stderr=log).kill)
    request = urllib.request.Request(f"http://{ADDRESS}:8888/buckets/backups/marker", b"x", method="PUT")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    eventually("the bucket exists", lambda: opener.open(request, timeout=10).close())


class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        ALERTS.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


def start_receiver() -> None:
    server = http.server.ThreadingHTTPServer((ADDRESS, 8099), Receiver)
    threading.Thread(target=server.serve_forever, daemon=True).start()
