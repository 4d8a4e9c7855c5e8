"""Decides which tests may run at the same time, from `scripts/test-plan.toml`."""

import tomllib
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Plan:
    """The contents of the plan file. Each entry is the beginning of the names of tests."""

    weight_per_core: int
    weights: dict[str, int]
    alone: tuple[str, ...]
    slow: tuple[str, ...]
    lint: tuple[str, ...]

    @classmethod
    def read(cls, path: Path) -> "Plan":
        plan = tomllib.loads(path.read_text())
        lists = {name: tuple(plan[name]) for name in ("alone", "slow", "lint")}
        return cls(plan["weight_per_core"], plan["weights"], **lists)

    def suite(self, name: str) -> str | None:
        """Returns the option of `scripts/test-run` that selects this test, if it needs one."""
        if name.startswith(self.slow):
            return "--slow"
        return "--lint" if name.startswith(self.lint) else None

    def unused(self, names: list[str]) -> list[str]:
        """Returns the entries that match none of `names`, as after a test was renamed."""
        entries = [*self.weights, *self.alone, *self.slow, *self.lint]
        return [entry for entry in entries if not any(name.startswith(entry) for name in names)]

    def weight(self, name: str, computes_only: bool, cores: int) -> int:
        """Returns the part of the machine that a test takes. It never exceeds the whole."""
        whole = cores * self.weight_per_core
        if name.startswith(self.alone):
            return whole
        if computes_only:
            return self.weight_per_core
        entry = max((entry for entry in self.weights if name.startswith(entry)), key=len)
        return min(self.weights[entry], whole)


class Queue:
    """Starts the heaviest waiting test that fits beside the running ones.

    Light tests fill the gaps, and they cannot delay a heavy one indefinitely: when tests end, the
    heaviest that fits is chosen first, and the tests that need the whole machine come first of all.
    """

    def __init__(self, weights: dict[str, int], seconds: dict[str, float], capacity: int) -> None:
        self.weights = weights
        self.capacity = capacity
        self.waiting = sorted(weights, key=lambda name: (-weights[name], -seconds.get(name, 0)))

    def take(self, running: Iterable[str]) -> str | None:
        """Removes and returns the next test that may start."""
        room = self.capacity - sum(self.weights[name] for name in running)
        name = next((name for name in self.waiting if self.weights[name] <= room), None)
        if name is not None:
            self.waiting.remove(name)
        return name


def processes_by_session() -> dict[int, int]:
    """Counts the processes of each session. Every test runs in a session of its own."""
    counts: dict[int, int] = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        try:
            session = int(stat.read_bytes().rpartition(b")")[2].split()[3])
        except (OSError, IndexError):
            continue
        counts[session] = counts.get(session, 0) + 1
    return counts
