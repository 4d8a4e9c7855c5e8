"""What an operator does in the tests of `init` and `join`: commands as `deploy`, copies, and waiting."""

import re
import shlex
import shutil
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import hosts
from hosts import PACKAGES, PLAYBOOKS, Failed
from load import Refused

SECONDS = 120
# For apt, and for `apply` with a migration.
LONG_SECONDS = 900
# The copy of the folder of `init`, outside the hosts.
BACKUP = hosts.POWER.parent / "backup/shop"
# The sections of the manual whose commands the tests run.
SECTIONS = {
    "install.md": ["Create a cluster", "Remove"],
    "security.md": ["Change passwords", "Users"],
    "changes.md": ["Change the cluster", "Settings"],
    "monitoring.md": ["Prometheus", "Alerts"],
    "growing.md": ["Shard later", "Add a host", "Remove a host"],
    "upgrade.md": ["Upgrade"],
    "backups.md": ["Turn backups on"],
    "runbook.md": ["Replace a lost host", "Two lost hosts"],
    "lost-folder.md": ["A lost folder"],
    "without-ssh.md": ["The steps of deploy"],
    "by-hand.md": ["Upgrade by hand"],
    "reference/hosts.md": ["Changing passwords"],
}


def execute(host: str, command: str, stdin: bytes = b"", seconds: int = SECONDS) -> subprocess.CompletedProcess[bytes]:
    """Runs a command as `deploy`, in that account's home."""
    words = ["ssh", "-F", hosts.SSH, "-l", "deploy", host, f"bash -ec {shlex.quote(command)}"]
    try:
        return subprocess.run(words, input=stdin, capture_output=True, check=False, timeout=seconds)
    except subprocess.TimeoutExpired as error:
        printed = ((error.stdout or b"") + (error.stderr or b"")).decode(errors="replace")
        raise Failed(f"{host}: {command}\nhas not ended after {seconds} s:\n{printed}") from None


def output(done: subprocess.CompletedProcess[bytes]) -> str:
    return (done.stdout + done.stderr).decode(errors="replace")


def run(host: str, command: str, stdin: bytes = b"", seconds: int = SECONDS) -> str:
    """Returns all that a command prints, and fails unless it succeeds."""
    done = execute(host, command, stdin, seconds)
    if done.returncode:
        raise Failed(f"{host}: {command}\nhas exited with {done.returncode}:\n{output(done)}")
    return output(done)


def as_root(command: str) -> str:
    return f"sudo bash -ec {shlex.quote(command)}"


def refused(host: str, command: str, reason: str) -> None:
    done = execute(host, command)
    if not done.returncode or reason not in " ".join(output(done).split()):
        raise Failed(f"{host}: {command}\nmust fail with {reason!r}, but exited with {done.returncode}:\n{output(done)}")


def expect_in(text: str, printed: str) -> None:
    if text not in printed:
        raise Failed(f"{text!r} is missing in:\n{printed}")


def expect_not_in(text: str, printed: str) -> None:
    if text in printed:
        raise Failed(f"{text!r} must not be in:\n{printed}")


def eventually(what: str, attempt: Callable[[], object]) -> None:
    """Repeats `attempt` until it neither fails nor returns False. A timeout shows the last error."""
    deadline = time.monotonic() + SECONDS
    while True:
        try:
            if attempt() is not False:
                return
            last = ""
        except (OSError, Failed, Refused) as error:
            last = str(error)
        if time.monotonic() > deadline:
            raise Failed(f"after {SECONDS} s not yet: {what}\n{last}")
        time.sleep(0.5)


def on_each(names: Iterable[str], action: Callable[[str], object]) -> None:
    """Acts on all hosts at the same time."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(action, names))


def blocks(title: str, count: int) -> list[str]:
    """Returns the blocks of code in a section of the manual. The test must know each of them."""
    page = next(page for page, titles in SECTIONS.items() if title in titles)
    text = (PLAYBOOKS.parent / "docs" / page).read_text()
    section = re.search(rf"^(##+) {title}\n(.*?)(?=^(?:##|\1) |\Z)", text, re.MULTILINE | re.DOTALL)
    found = re.findall(r"^( *)```\w*\n(.*?)^\1```$", section[2] if section else "", re.MULTILINE | re.DOTALL)
    if len(found) != count:
        raise Failed(f"the section {title!r} of docs/{page} has {len(found)} blocks instead of {count}")
    return [textwrap.dedent(block) for _, block in found]


def before_deploy(block: str) -> str:
    """Returns the commands of a block that precede `deploy`, whose steps these tests take by hand."""
    return block[: block.index("codis-admin deploy")]


def substitute(block: str, old: str, new: str) -> str:
    expect_in(old, block)
    return block.replace(old, new, 1)


def send(host: str, *files: Path) -> None:
    """Copies files to the home of `deploy`. The hosts have no ssh keys for each other."""
    words = ["scp", "-qp", "-F", hosts.SSH, *map(str, files), f"deploy@{host}:"]
    done = subprocess.run(words, capture_output=True, check=False)
    if done.returncode:
        raise Failed(f"{shlex.join(words)}\n{output(done)}")


def back_up(host: str) -> None:
    """Replaces the copy of the folder by the one on a host."""
    done = execute(host, f"sudo tar -c {BACKUP.name}")
    if done.returncode:
        raise Failed(f"{host}: {done.stderr.decode()}")
    shutil.rmtree(BACKUP, ignore_errors=True)
    BACKUP.parent.mkdir(exist_ok=True)
    subprocess.run(["tar", "-C", BACKUP.parent, "--no-same-owner", "-x"], input=done.stdout, check=True)


def secret(name: str) -> str:
    return (BACKUP / "secrets" / name).read_text().strip()


def install(host: str, known: Iterable[str] = (), version: str = "1.0") -> None:
    """Installs the packages as the page says, on a host that resolves only itself and the `known` names."""
    eventually(f"{host} has booted", lambda: run(host, "true"))
    others = [f"{hosts.ADDRESS[name]} {name}" for name in known if name != host]
    lines = ["127.0.0.1 localhost", f"127.0.1.1 {host}", *others]
    run(host, "sudo tee /etc/hosts", "".join(f"{line}\n" for line in lines).encode())
    send(host, *(PACKAGES / version).glob("*.deb"))
    run(host, blocks("The steps of deploy", 4)[0], seconds=LONG_SECONDS)
    run(host, "systemctl is-active redis-server && systemctl is-active etcd")


def join(host: str, label: str, options: str = "") -> str:
    """Copies the current bundle to its host, and runs `join` there."""
    send(host, BACKUP / f"{label}.tar")
    return run(host, f"sudo codis-admin join {label}.tar {options}")


def restart_as_told(host: str, printed: str, options: str = "") -> None:
    """Runs the restart that `join` has printed."""
    command = re.search(r"^ *(sudo codis-admin restart.*)$", printed, re.MULTILINE)
    if not command:
        raise Failed(f"{host}: join names no restart:\n{printed}")
    run(host, f"{command[1]} --wait 2m {options}", seconds=LONG_SECONDS)


def main(steps: list[Callable[[], str | None]], others: Iterable[Callable[[], None]] = ()) -> None:
    """Runs the steps that the arguments name, or all but the `others`."""
    named = {step.__name__: step for step in [*steps, *others]}
    if unknown := [name for name in sys.argv[1:] if name not in named]:
        sys.exit(f"unknown steps: {' '.join(unknown)}. The steps are: {' '.join(named)}")
    hosts.run([named[name] for name in sys.argv[1:]] or steps)
