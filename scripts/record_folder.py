"""The part of `scripts/record-release` that records a folder of `init` with the cluster that it describes."""

import json
import secrets
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

# Only the recorder's network namespace has these addresses.
HOSTS = ("192.0.2.11", "192.0.2.12", "192.0.2.13")
TABLES = """
[server]
slowlog-max-len = 256

[proxy]
proxy_allow_monitor = true

[backup]
target = "/var/backups/shop"
keep = "7d"
"""
FILES = {
    "users.acl": "user reader on >recorded ~* +@read\n",
    "alerts.conf": "webhook_url = https://alerts.example.com/codis\n",
}


def record(recorder: Any, until: Callable[..., Any]) -> None:
    """Keeps a folder with settings, users and alerts in the first round of a rotation, and the records."""
    recorder.stop_all()
    work, admin = recorder.work / "described", recorder.programs / "codis-admin"
    work.mkdir()
    shop, records = work / "shop", work / "records"

    def init(*words: str) -> None:
        subprocess.run([admin, "init", "shop", *words], cwd=work, stdout=subprocess.DEVNULL, check=True)

    def store() -> None:
        """`apply` stores the description first. It would then wait for the proxies, which do not run."""
        command = [admin, "apply", "shop/cluster.toml", "--wait", "60s"]
        recorder.running["apply"] = subprocess.Popen(command, cwd=work, stdout=subprocess.DEVNULL)

        def is_stored() -> bool:
            stored = json.loads((records / "data/codis3/shop/ha/description").read_text())
            own = json.loads((shop / "state.json").read_text())
            return bool(stored["server_values"]) and stored["revision"]["id"] == own["revision"]["id"]

        until("the stored description", is_stored)
        until("the pins", lambda: (records / "data/codis3/shop/ha/group-pins").exists())
        recorder.stop("apply")

    init(*HOSTS, "--unsharded", "--data", "256mb")
    with open(shop / "cluster.toml", "a") as description:
        description.write(TABLES)
    for name, text in FILES.items():
        (shop / name).write_text(text)
    init()
    start(recorder, work)
    store()
    (shop / "secrets/client-password.next").write_text(secrets.token_hex(16) + "\n")
    init()
    store()
    recorder.stop("described")
    recorder.stop_all()
    shutil.copytree(shop, recorder.target / "init/rotating/shop")
    recorder.keep_directory("described", records)


def start(recorder: Any, work: Path) -> None:
    """Starts the servers, the sentinels and one dashboard of the folder in `work`."""
    server, sentinel, admin = (
        (work / f"shop/secrets/{name}-password").read_text().strip() for name in ("server", "sentinel", "admin")
    )
    for host in HOSTS:
        subprocess.run(["ip", "address", "add", f"{host}/32", "dev", "lo"], check=True)
        files = {
            "server-start": (6379, f"requirepass {server}\nmasterauth {server}\nreplica-announce-ip {host}"),
            "sentinel": (26379, f"requirepass {sentinel}\nsentinel announce-ip {host}"),
        }
        for program, (port, lines) in files.items():
            file = work / f"{program}-{host}.conf"
            file.write_text(f"port {port}\nbind {host}\n{lines}\n")
            recorder.start(file.stem, f"{host}:{port}", recorder.programs / f"codis-{program}", file)
    addr, file = f"{HOSTS[0]}:18080", work / "dashboard.toml"
    file.write_text(
        f'coordinator_name = "filesystem"\ncoordinator_addr = "{work}/records"\nproduct_name = "shop"\n'
        f'admin_addr = "{addr}"\nproduct_auth = "{server}"\nsentinel_auth_pass = "{sentinel}"\nadmin_auth = "{admin}"\n'
    )
    recorder.start("described", addr, recorder.programs / "codis-dashboard", "-c", file)
