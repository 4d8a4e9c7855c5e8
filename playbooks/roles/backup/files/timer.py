"""Backups of the timer. The role `backup` installs this file beside `module_utils/codis.py`.

python3 -m codis_backup.timer take      takes a backup, and then deletes the oldest ones
python3 -m codis_backup.timer serve     serves the time of the newest backup to Prometheus
"""

from __future__ import annotations

import base64
import hmac
import json
import socket
import ssl
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from .codis import TLS_FOLDER, Admin, CodisError, tls_stage

SETTINGS = Path("/etc/codis/backup.json")
METRICS_PORT = 9356
TLS_HANDSHAKE = b"\x16"


def read_settings() -> dict[str, Any]:
    return dict(json.loads(SETTINGS.read_text(encoding="utf-8")))


def take_backup(settings: dict[str, Any]) -> None:
    admin, folder = Admin(settings["env"]), str(settings["folder"])
    # After a total loss, the new product continues in the same folder.
    for words in (("create", folder, "--adopt"), ("prune", folder, f"--keep={settings['keep']}", "--confirm")):
        done = admin.run("backup", *words)
        if done.returncode:
            raise CodisError(done.stderr.decode(errors="replace").strip())
        print(done.stderr.decode(errors="replace"), json.dumps(json.loads(done.stdout)), sep="")


def metrics(settings: dict[str, Any]) -> str:
    listed = json.loads(Admin(settings["env"]).run("backup", "list", str(settings["folder"])).stdout or "[]")
    starts = (backup["time_ms"] // 1000 for backup in listed if "error" not in backup)
    # A backup with a date in the future would silence the alert until then.
    times = [start for start in starts if start <= time.time()]
    gauges = [
        ("last_timestamp_seconds", "Start of the newest complete backup, or 0.", max(times, default=0)),
        ("age_seconds_max", "The age at which the newest backup is too old.", settings["age_seconds_max"]),
    ]
    return "".join(
        f"# HELP codis_backup_{name} {about}\n# TYPE codis_backup_{name} gauge\ncodis_backup_{name} {value}\n"
        for name, about, value in gauges
    )


class Metrics(BaseHTTPRequestHandler):
    timeout = 10

    def has_password(self, password: str) -> bool:
        try:
            login = base64.b64decode(self.headers.get("Authorization", "").removeprefix("Basic "))
        except ValueError:
            return False
        return hmac.compare_digest(login.partition(b":")[2], password.encode())

    def do_GET(self) -> None:
        settings = read_settings()
        password = Admin(settings["env"]).environment.get("CODIS_ADMIN_AUTH")
        if password and not self.has_password(password):
            self.send_error(401, "send codis_admin_auth by HTTP Basic")
        elif self.path != "/metrics":
            self.send_error(404)
        else:
            body = metrics(settings).encode()
            self.send_response(200)
            self.send_header("Content-Type", "text/plain; version=0.0.4")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    def log_message(self, *_: Any) -> None:
        """Keeps scrapes out of the journal."""


class MetricsServer(ThreadingHTTPServer):
    def finish_request(self, request: Any, client_address: Any) -> None:
        """Reads the stage and the certificate for each connection, so that neither needs a restart."""
        request.settimeout(Metrics.timeout)
        stage = tls_stage()
        if stage == "on" or (stage == "mixed" and request.recv(1, socket.MSG_PEEK) == TLS_HANDSHAKE):
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(TLS_FOLDER / "host.pem")
            with context.wrap_socket(request, server_side=True) as encrypted:
                super().finish_request(encrypted, client_address)
        else:
            super().finish_request(request, client_address)

    def handle_error(self, request: Any, client_address: Any) -> None:
        print(f"warning: request of {client_address[0]} failed: {sys.exc_info()[1]}")


def serve(settings: dict[str, Any]) -> None:
    MetricsServer((settings["address"], METRICS_PORT), Metrics).serve_forever()


def main() -> None:
    commands = {"take": take_backup, "serve": serve}
    if len(sys.argv) != 2 or sys.argv[1] not in commands:
        sys.exit(__doc__)
    try:
        commands[sys.argv[1]](read_settings())
    except (CodisError, OSError) as error:
        sys.exit(f"codis-backup {sys.argv[1]} failed: {error}")


if __name__ == "__main__":
    main()
