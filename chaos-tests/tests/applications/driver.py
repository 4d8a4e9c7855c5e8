"""Runs the processes of one application, feeds it numbered items and checks what becomes of them.

The producer reads requests on stdin, and answers each with a line `ok VALUE` or `error TEXT`:

  send N     submits item N
  result N   waits for the result of item N, which is its square
  finish N   runs the application's last checks, after N items

A worker appends the number of each item that it receives to the file DONE.

Without a crash of the master, every request must succeed, every item must be done exactly once,
and no process may exit. During a crash requests may fail, a process that exits is restarted as a
service manager would do it, and accepted items may be lost up to the application's limit.
"""

import os
import select
import signal
import subprocess
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

JOBS = Path(__file__).resolve().parent / "jobs"
WAIT_SECONDS = 90
PAUSE_SECONDS = 0.05
BATCH = 5
# Errors that an application logs and survives must fail the test too.
REFUSALS = ("CROSSSLOT", "codis-admin db ", "is not allowed")


class Failure(Exception):
    pass


def wait_until(what, holds):
    deadline = time.monotonic() + WAIT_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            raise Failure(f"timed out waiting until {what}")
        time.sleep(PAUSE_SECONDS)


class Process:
    """A process in a group of its own, which includes the children that it forks."""

    def __init__(self, command, environment, log, is_producer=False):
        self.command, self.environment, self.log = command, environment, log
        self.is_producer = is_producer
        self.start()

    def start(self):
        with self.log.open("a") as log:
            self.child = subprocess.Popen(
                # The daemons go first on a busy machine, so that no lease runs out.
                ["nice", "-n", "5", *self.command],
                cwd=JOBS,
                env=os.environ | self.environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE if self.is_producer else log,
                stderr=log,
                bufsize=0,
                process_group=0,
            )

    def has_exited(self):
        # Not reaping it keeps the id of its group reserved until `kill`.
        return os.waitid(os.P_PID, self.child.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None

    def kill(self):
        os.killpg(self.child.pid, signal.SIGKILL)
        self.child.wait()

    def ask(self, request):
        with suppress(BrokenPipeError):
            self.child.stdin.write(f"{request}\n".encode())
        if not select.select([self.child.stdout], [], [], WAIT_SECONDS)[0]:
            raise Failure(f"no answer to `{request}`")
        status, _, value = self.child.stdout.readline().decode().strip().partition(" ")
        return status == "ok", value


class Driver:
    def __init__(self, application, packages, folder, urls, has_tag=False, sentinels=()):
        """The producer connects to the first of `urls`, and the workers to the last. With
        `sentinels`, they take only the database from there."""
        self.application, self.name, self.sentinels = application, folder.name, sentinels
        folder.mkdir()
        self.done_file = folder / "done"
        self.done_file.touch()
        common = {
            "DONE": str(self.done_file),
            "PYTHONPATH": f"{JOBS}:{packages / application.packages}",
            # Compiling the packages at each start takes several times as long as the start itself.
            "PYTHONDONTWRITEBYTECODE": "",
            "MODULES": str(packages / "node/package.json"),
            "CLIENTS": str(packages.parent / "node/package.json"),
        } | ({"TAG": "{app}"} if has_tag else {})
        if sentinels:
            common["SENTINELS"] = " ".join(sentinels)
        self.producer = Process(
            application.producer, common | {"REDIS_URL": urls[0]}, folder / "producer.log", True
        )
        self.processes = [self.producer] + [
            Process(command, common | {"REDIS_URL": urls[-1]}, folder / f"worker-{index}.log")
            for index, command in enumerate(application.workers)
        ]
        self.count = 0
        # Items that were sent without a crash, and those that were accepted during one.
        self.certain, self.at_risk = [], []
        self.checked = 0
        self.crashes = 0
        self.errors = 0
        self.restarts = []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in self.processes:
            process.kill()

    def done(self):
        return Counter(map(int, self.done_file.read_text().split()))

    def logs(self):
        tails = ((it.log, it.log.read_text().splitlines()[-25:]) for it in self.processes)
        return "\n".join(f"-- {log.name}\n" + "\n".join(lines) for log, lines in tails)

    def call(self, name, number):
        is_ok, value = self.producer.ask(f"{name} {number}")
        if not is_ok:
            raise Failure(f"`{name} {number}` failed: {value or 'the producer exited'}")
        return value

    def send(self):
        self.count += 1
        self.call("send", self.count)
        return self.count

    def check_result(self, number):
        if "result" in self.application.calls:
            value = self.call("result", number)
            if value != str(number * number):
                raise Failure(f"the result of item {number} is {value}")

    def check_health(self):
        for process in self.processes:
            if process.has_exited():
                raise Failure(f"`{' '.join(process.command)}` exited")
            for line in process.log.read_text().splitlines():
                if any(refusal in line for refusal in REFUSALS):
                    raise Failure(f"the proxy refused a command: {line}")

    def has_done(self, numbers):
        self.check_health()
        return self.done().keys() >= set(numbers)

    def start(self):
        """Waits until an item arrives. A broadcast before the worker has subscribed does not."""

        def has_started():
            if not self.count or self.application.may_lose is None:
                self.send()
            self.check_health()
            return self.done()

        wait_until("the first item is done", has_started)

    def work(self):
        """Sends a batch of items and checks each."""
        numbers = [self.send() for _ in range(BATCH)]
        self.certain += numbers
        for number in numbers:
            self.check_result(number)
        wait_until(f"items {numbers} are done", lambda: self.has_done(numbers))

    def check_once(self):
        """Checks each item only once: a later crash may repeat one that was not yet acknowledged."""
        done = self.done()
        if repeated := [number for number in self.certain[self.checked :] if done[number] != 1]:
            raise Failure(f"items {repeated} were done more than once")
        self.checked = len(self.certain)

    def work_in_crash(self):
        """Sends an item that may fail or be lost, and restarts the processes that have exited."""
        for process in self.processes:
            if process.has_exited():
                self.restarts.append(process.log.stem)
                process.kill()
                process.start()
        self.count += 1
        is_ok, _ = self.producer.ask(f"send {self.count}")
        if is_ok:
            self.at_risk.append(self.count)
        else:
            self.errors += 1

    def recover(self):
        """Waits until an item that was sent after the failover is done."""
        first = self.count + 1
        self.crashes += 1

        def has_recovered():
            self.work_in_crash()
            return max(self.done()) >= first

        wait_until("an item is done after the failover", has_recovered)

    def lost(self):
        return sorted(set(self.at_risk) - self.done().keys())

    def finish(self):
        """Runs the last checks, and returns a summary."""
        if self.application.may_lose is not None:
            limit = self.application.may_lose * self.crashes
            wait_until(f"at most {limit} items are undone", lambda: len(self.lost()) <= limit)
        if not self.application.workers:
            for number in self.certain + self.at_risk if self.sentinels else self.at_risk:
                self.check_result(number)
        if "finish" in self.application.calls:
            self.call("finish", self.count)
        self.check_health()
        self.check_once()
        summary = f"{len(self.certain)} items"
        if self.at_risk:
            summary += f"; {len(self.at_risk)} more during the crash, {len(self.lost())} undone"
            summary += f", {self.errors} errors, restarted: {', '.join(self.restarts) or 'nothing'}"
        return summary
