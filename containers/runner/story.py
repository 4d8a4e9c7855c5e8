"""A product under checked clients, and the steps that the compose file and the chart share."""

import contextlib
import json
import time
from collections.abc import Iterator
from typing import Generic, TypeVar

from chart import Chart
from clients import Clients
from common import Failure, Json, wait_for
from compose import Compose

SLOTS = 1024
Stack = TypeVar("Stack", Chart, Compose)


class Story(Generic[Stack]):
    """After each step, the product must be whole and have all acknowledged writes."""

    def __init__(self, name: str, stack: Stack) -> None:
        self.stack: Stack = stack
        self.cluster = stack.cluster
        self.pods = stack.cluster.pods
        self.groups = 2
        self._name = name
        self._started = time.monotonic()
        self._excused: list[str] = []
        stack.install()
        self.wait_until_whole()
        self._clients = Clients(stack.proxies)
        self.check("install")

    def try_admin(self, *arguments: str) -> tuple[int, str]:
        """Runs codis-admin in the pod of a dashboard, and returns the exit code and the output."""
        pods = [pod for pod in self.pods.all() if "dashboard" in pod.name and pod.is_ready]
        if not pods:
            return 1, "no dashboard is ready"
        command = ["exec", pods[0].name, "-c", "main", "--", "codis-admin", *arguments]
        return self.cluster.api.kubectl(*command)

    def admin(self, *arguments: str) -> str:
        code, output = self.try_admin(*arguments)
        if code:
            raise Failure(f"codis-admin {' '.join(arguments)}: {output}")
        return output

    def status(self) -> Json:
        return json.loads(self.admin("status", "--output=json"))

    def wait_until_whole(self) -> None:
        def problem() -> str | None:
            code, output = self.try_admin("status")
            return f"codis-admin status:\n{output}" if code else None

        wait_for(lambda: self.stack.unsettled() or problem(), period=1)

    @contextlib.contextmanager
    def fault(self) -> Iterator[None]:
        """Allows client errors, and the stop of any pod. No write may be lost even then."""
        self._fail_on_errors("the time before a fault")
        self.pods.is_guarded = False
        yield
        self._verify()
        self.pods.is_guarded = True
        self._excused += self._clients.take_errors()

    def check(self, step: str) -> None:
        self.wait_until_whole()
        slots = [group["slots"] for group in self.status()["groups"]]
        if len(slots) != self.groups or sum(slots) != SLOTS or max(slots) - min(slots) > 1:
            raise Failure(f"{step}: the groups have {slots} slots")
        self._verify()
        self._fail_on_errors(step)
        seconds, self._started = time.monotonic() - self._started, time.monotonic()
        excused, self._excused = len(self._excused), []
        print(
            f"{self._name}: {step}: {seconds:.0f} s, {self._clients.take_writes()} writes, "
            f"none lost, {excused} client errors during injected faults",
            flush=True,
        )

    def _verify(self) -> None:
        self._clients.verify()
        wait_for(self._clients.unverified)

    def _fail_on_errors(self, step: str) -> None:
        errors: list[str] = self._clients.take_errors()
        if errors:
            raise Failure("\n".join([f"{step} had {len(errors)} client errors:", *errors[:10]]))


def add_group(story: Story) -> None:
    story.groups = 3
    story.stack.add_group()


def delete_each(story: Story) -> None:
    for pod in story.pods.all():
        story.stack.replace([pod])
        story.wait_until_whole()


def delete_all(story: Story) -> None:
    with story.fault():
        story.stack.replace(story.pods.all())
        story.wait_until_whole()
