"""What all parts of the runner use: commands, waits and background tasks."""

import os
import subprocess
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any

Json = Any
CONTAINERS = Path(__file__).resolve().parent.parent
PATIENCE_SECONDS = int(os.environ.get("PATIENCE", "400"))

# Failures in background threads. The next wait raises the first one.
_failures: list[str] = []


class Failure(Exception):
    """The product or its manifests did something wrong."""


def run(*command: str | Path, stdin: str = "") -> str:
    """Returns the output of a command that must succeed."""
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=120)
    if done.returncode != 0:
        raise Failure(f"{' '.join(map(str, command))}: {done.stderr.strip()}")
    return done.stdout


def in_background(task: Callable[[], None]) -> threading.Thread:
    def guarded() -> None:
        try:
            task()
        except Failure as failure:
            _failures.append(str(failure))
        except Exception:
            _failures.append(traceback.format_exc())

    thread = threading.Thread(target=guarded, daemon=True)
    thread.start()
    return thread


def hold(seconds: float) -> None:
    """Lets time pass, and fails if a background task does."""
    end = time.monotonic() + seconds
    wait_for(lambda: "time passes" if time.monotonic() < end else None)


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Failure(f"{what}: expected {wanted}, found {found}")


def expect_in(text: str, *parts: str) -> None:
    for part in parts:
        if part not in text:
            raise Failure(f"expected {part!r} in: {text[-2000:]}")


def wait_for(obstacle: Callable[[], str | None], period: float = 0.2) -> None:
    """Waits until `obstacle` describes none."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        found = obstacle()
        if _failures:
            raise Failure(_failures[0])
        if not found:
            return
        if time.monotonic() > deadline:
            raise Failure(f"after {PATIENCE_SECONDS} s: {found}")
        time.sleep(period)


def refuse_unknown(what: str, given: Json, known: str) -> None:
    """Fails for a field that the runner would otherwise ignore silently."""
    unknown = {key for key, value in given.items() if value is not None} - set(known.split())
    if unknown:
        raise Failure(f"the runner does not model {', '.join(sorted(unknown))} of {what}")


def certify(folder: Path, names: str) -> None:
    """Creates a CA, and tls.crt for the given subject alternative names."""
    folder.mkdir()
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2".split()
    ca, ca_key = folder / "ca.crt", folder / "ca.key"
    run(*new, "-subj", "/CN=ca", "-addext", "keyUsage=keyCertSign", "-keyout", ca_key, "-out", ca)
    run(
        *new, "-subj", "/CN=codis", "-CA", ca, "-CAkey", ca_key,
        "-addext", "basicConstraints=CA:false", "-addext", f"subjectAltName={names}",
        "-keyout", folder / "tls.key", "-out", folder / "tls.crt",
    )
