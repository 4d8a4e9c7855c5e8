"""The booted hosts: commands, playbooks, power and network."""

import os
import re
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

PLAYBOOKS = Path(__file__).resolve().parent.parent
# `load` has the clients.
sys.path.insert(0, str(PLAYBOOKS / "files"))
SSH = os.environ["HOSTS_SSH"]
PACKAGES = Path(os.environ["PACKAGES"])
POWER = Path(os.environ["HOSTS_DIR"]) / "power"
ADDRESS = {f"codis0{number}": f"10.0.10.{19 + number}" for number in range(1, 7)}


class Failed(Exception):
    """A step of a story did not go as it should."""


def ssh(host, command, check=True, seconds=120):
    """Runs a command on a host and gives what it printed."""
    done = subprocess.run(
        ["ssh", "-F", SSH, host, command], capture_output=True, text=True, check=False, timeout=seconds
    )
    if check and done.returncode:
        raise Failed(f"{host}: {command}: {done.stdout}{done.stderr}")
    return done.stdout


def power(state, *hosts):
    for host in hosts:
        subprocess.run([POWER, state, host], check=True)


def shut_down(*hosts: str) -> None:
    """Shuts the hosts down at the same time, and waits until they are off."""

    def shut_down_one(host: str) -> None:
        ssh(host, "systemctl poweroff", check=False)
        link = ["ip", "link", "show", f"vb-{host}"]
        wait_until(f"{host} is off", lambda: subprocess.run(link, capture_output=True, check=False).returncode)
        (POWER.parent / host / "pid").unlink()

    with ThreadPoolExecutor(len(hosts)) as pool:
        list(pool.map(shut_down_one, hosts))


def install_debian(packages):
    """Installs packages by host, as the operator of an older system did. No service starts, and no lists remain."""
    script = """set -e
        printf '#!/bin/sh\\nexit 101\\n' | install -m 755 /dev/stdin /usr/sbin/policy-rc.d
        apt-get update
        DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends {}
        rm -r /usr/sbin/policy-rc.d /var/lib/apt/lists/*"""
    for host, names in packages.items():
        ssh(host, script.format(names), seconds=600)


def start_playbook(name, *arguments, version="1.0", folder=PLAYBOOKS):
    environment = os.environ | {
        # One connection serves all tasks, as it does by default.
        "ANSIBLE_SSH_ARGS": f"-F {SSH} -o ControlMaster=auto -o ControlPersist=60s",
        # Hosts of the same addresses may run beside these, in a network of their own.
        "ANSIBLE_SSH_CONTROL_PATH_DIR": str(POWER.parent / "connections"),
        "ANSIBLE_CONFIG": str(folder / "ansible.cfg"),
    }
    packages = ["--extra-vars", f"codis_packages={PACKAGES / version}"] if version else []
    return subprocess.Popen(
        [
            "ansible-playbook", PLAYBOOKS / name, *arguments, *packages,
            # Compressing what stays on this machine would cost more than all modules.
            "--extra-vars", "mitogen_ssh_compression=false",
        ],
        stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=environment, cwd=folder, start_new_session=True,
    )


def interrupt_playbook(at, name, *arguments):
    """Kills a playbook when it prints a line with `at`."""
    lines = []
    with start_playbook(name, *arguments) as process:
        for line in process.stdout:
            lines.append(line)
            if at in line:
                os.killpg(process.pid, signal.SIGKILL)
                return
        raise Failed(f"{name} ended before {at!r}:\n{''.join(lines)[-6000:]}{process.stderr.read()[-2000:]}")


def playbook(name, *arguments, version="1.0", unreachable=(), output=None, folder=PLAYBOOKS):
    """Runs a playbook, and returns the tasks that changed something, by host."""
    with start_playbook(name, *arguments, version=version, folder=folder) as process:
        stdout, stderr = process.communicate()
    done = subprocess.CompletedProcess(process.args, process.returncode, stdout, stderr)
    if output is not None:
        output.append(done.stdout + done.stderr)
    recap = re.findall(
        r"^(\S+) +: ok=\d+ +changed=(\d+) +unreachable=(\d+) +failed=(\d+)", done.stdout, re.M
    )
    bad = [host for host, _, lost, failed in recap
           if int(failed) or (int(lost) and host not in unreachable)]
    if bad or not recap or (done.returncode and not unreachable):
        raise Failed(f"{name} failed on {bad}:\n{done.stdout[-6000:]}{done.stderr[-2000:]}")
    changed = {host: [] for host, _, _, _ in recap if host != "localhost"}
    task = ""
    for line in done.stdout.splitlines():
        if line.startswith("TASK ["):
            task = line[6 : line.rindex("]")]
        elif found := re.match(r"changed: \[(\w+)", line):
            changed.setdefault(found[1], []).append(task)
    return changed


def wait_until(what, holds, seconds=60):
    """Waits until `holds()` is true; gives the seconds that it took."""
    began = time.monotonic()
    while True:
        try:
            if holds():
                return time.monotonic() - began
        except (OSError, Failed, subprocess.SubprocessError):
            pass
        if time.monotonic() - began > seconds:
            raise Failed(f"after {seconds} s not yet: {what}")
        time.sleep(0.1)


def expect(what, wanted, found):
    if wanted != found:
        raise Failed(f"{what}: expected {wanted!r}, found {found!r}")


def say(text):
    print(text, flush=True)


def run(steps):
    """Runs the steps of a story, each with its time."""
    for step in steps:
        began = time.monotonic()
        try:
            result = step()
        except Failed as error:
            say(f"FAIL  {step.__doc__.splitlines()[0]}\n{error}")
            sys.exit(1)
        note = f": {result}" if result else ""
        say(f"{time.monotonic() - began:6.1f} s  {step.__doc__.splitlines()[0]}{note}")
    say("PASS")
