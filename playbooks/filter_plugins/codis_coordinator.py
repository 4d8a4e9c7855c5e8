"""Filters of the role `coordinator`."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any


def levels(found: Iterable[int], wanted: int) -> list[int]:
    """The levels of TLS to apply in turn to members whose files have the levels `found`.

    The first is one that a file has already, since an interrupted run may not have restarted all members.
    """
    first = min(found, key=lambda level: abs(level - wanted), default=wanted)
    step = 1 if wanted >= first else -1
    return list(range(first, wanted + step, step))


class FilterModule:
    def filters(self) -> dict[str, Callable[..., Any]]:
        return {"codis_levels": levels}
