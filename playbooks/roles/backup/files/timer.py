"""Backups of the timer. The role `backup` installs this file beside those of `module_utils`.

python3 -m codis_backup.timer take      takes a backup, and then deletes the oldest ones
python3 -m codis_backup.timer clean     cleans up after a backup that was killed
python3 -m codis_backup.timer serve     serves the time of the newest backup to Prometheus
"""

from __future__ import annotations

import base64
import calendar
import hmac
import json
import os
import shutil
import socket
import ssl
import sys
import tempfile
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from .codis import DATED, TLS_FOLDER, Admin, CodisError, tls_stage
from .codis_snapshots import (
    NAME_FORMAT,
    checksum,
    exclusive,
    exit_on_signals,
    resume,
    take,
)

SETTINGS = Path("/etc/codis/backup.json")
METRICS_PORT = 9356
TLS_HANDSHAKE = b"\x16"
# Distinct from the prefix of backup.yml, which may write to the same shared folder.
INCOMPLETE = ".incomplete.timer-"


def read_settings() -> dict[str, Any]:
    return dict(json.loads(SETTINGS.read_text(encoding="utf-8")))


def checksums(backup: Path) -> dict[str, str]:
    return {line[66:]: line[:64] for line in (backup / "SHA256SUMS").read_text().splitlines()}


def complete_backups(folder: Path) -> dict[Path, int]:
    """Returns the backups that have all their files, with their times, the oldest first."""
    found = {}
    for backup in sorted(folder.glob(DATED)):
        with suppress(OSError, ValueError):
            names = checksums(backup)
            if names and all((backup / name).is_file() for name in names):
                found[backup] = calendar.timegm(time.strptime(backup.name, NAME_FORMAT))
    return found


def sync(*paths: Path) -> None:
    for path in paths:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def damaged_files(backup: Path) -> list[str]:
    return [name for name, digest in checksums(backup).items() if checksum(backup / name) != digest]


def publish(incomplete: Path, backup: Path) -> None:
    sync(*incomplete.iterdir(), incomplete)
    if damaged := damaged_files(incomplete):
        raise CodisError(f"wrong checksum of {', '.join(damaged)}: check the disk of {backup.parent}")
    incomplete.rename(backup)
    sync(backup.parent)


def data_size(backup: Path) -> int:
    return sum(file.stat().st_size for file in backup.glob("*.rdb"))


def prune(taken: Path, keep: int) -> None:
    """Keeps the backup just taken, which a wrong clock may have dated before the others, and the newest intact others."""
    others = {backup: date for backup, date in complete_backups(taken.parent).items() if backup != taken}
    kept, surplus = [taken], []
    # A date in the future is wrong, so such a backup counts as the oldest.
    for backup in sorted(others, key=lambda it: (others[it] <= time.time(), others[it]), reverse=True):
        if len(kept) < keep and not damaged_files(backup):
            kept.append(backup)
        elif len(kept) >= keep:
            surplus.append(backup)
        else:
            print(f"warning: {backup} is damaged, and does not count")
    # After a loss, backups of what is left must not push out the last one that has the data.
    limit = 2 * max(map(data_size, kept))
    if larger := next((backup for backup in surplus if data_size(backup) > limit), None):
        surplus.remove(larger)
        print(f"warning: kept {larger}, which has more than twice the data of newer backups: delete it if none was lost")
    for backup in surplus:
        # An interrupted deletion must not leave a part of a backup under its name.
        shutil.rmtree(backup.rename(backup.with_name(INCOMPLETE + backup.name)))
        print(f"deleted {backup}")


def delete_incomplete(folder: Path) -> None:
    for path in folder.glob(f"{INCOMPLETE}*"):
        shutil.rmtree(path)


def take_backup(settings: dict[str, Any]) -> None:
    folder = Path(settings["folder"])
    with exclusive():
        delete_incomplete(folder)
        try:
            incomplete = Path(tempfile.mkdtemp(prefix=INCOMPLETE, dir=folder))
            taken = take(Admin(settings["env"]), incomplete, settings["product"], settings["coordinator"])
            publish(incomplete, folder / taken["name"])
        finally:
            delete_incomplete(folder)
        print(f"saved {folder / taken['name']} from {', '.join(taken['sources'].values())}")
        prune(folder / taken["name"], settings["keep"])


def clean(settings: dict[str, Any]) -> None:
    with exclusive():
        delete_incomplete(Path(settings["folder"]))
        resume(Admin(settings["env"]))


def metrics(settings: dict[str, Any]) -> str:
    # A backup with a date in the future would silence the alert until then.
    times = [taken for taken in complete_backups(Path(settings["folder"])).values() if taken <= time.time()]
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
    commands = {"take": take_backup, "clean": clean, "serve": serve}
    if len(sys.argv) != 2 or sys.argv[1] not in commands:
        sys.exit(__doc__)
    exit_on_signals()
    try:
        commands[sys.argv[1]](read_settings())
    except (CodisError, OSError) as error:
        sys.exit(f"codis-backup {sys.argv[1]} failed: {error}")


if __name__ == "__main__":
    main()
