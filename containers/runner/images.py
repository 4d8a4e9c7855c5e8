"""Derives the images of the tests from the one that `make image` has built."""

import hashlib
import io
import json
import tarfile
from pathlib import Path

from common import Json, run

PAUSE = "localhost/pause:1"
DAEMONS = ["dashboard", "etcd-start", "fe", "proxy", "sentinel", "server-start"]


def derive(archive: Path, folder: Path) -> tuple[Path, str]:
    """Returns an archive for `ctr import`, and the name of the original image in it.

    It also has the tag `next` with the same files, and `broken`, in which only codis-admin works.
    """
    folder.mkdir()
    run("tar", "-xf", archive, "-C", folder)
    [original] = json.loads((folder / "manifest.json").read_text())
    name = original["RepoTags"][0].rpartition("/")[2]

    def variant(tags: list[str], command: list[str] | None = None, layer: bytes = b"") -> Json:
        config = json.loads((folder / original["Config"]).read_text())
        config["config"]["Cmd"] = command or config["config"]["Cmd"]
        layers = list(original["Layers"])
        if layer:
            layers.append(_store(folder, layer, "tar"))
            config["rootfs"]["diff_ids"].append(f"sha256:{Path(layers[-1]).stem}")
            config["history"].append({})
        file = _store(folder, json.dumps(config).encode(), "json")
        return {"Config": file, "RepoTags": tags, "Layers": layers}

    manifest = [
        variant([name, "codis-ha:next"]),
        variant(["codis-ha:broken"], layer=_failing_daemons()),
        variant([PAUSE], command=["sleep", "infinity"]),
    ]
    (folder / "manifest.json").unlink()
    (folder / "manifest.json").write_text(json.dumps(manifest))
    result = folder.with_suffix(".tar")
    run("tar", "-cf", result, "-C", folder, *sorted(it.name for it in folder.iterdir()))
    run("rm", "-rf", folder)
    return result, name


def _store(folder: Path, content: bytes, extension: str) -> str:
    name = f"{hashlib.sha256(content).hexdigest()}.{extension}"
    (folder / name).write_bytes(content)
    return name


def _failing_daemons() -> bytes:
    script, layer = b"#!/bin/sh\nexit 1\n", io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as files:
        for daemon in DAEMONS:
            entry = tarfile.TarInfo(f"usr/local/bin/codis-{daemon}")
            entry.size, entry.mode = len(script), 0o755
            files.addfile(entry, io.BytesIO(script))
    return layer.getvalue()
