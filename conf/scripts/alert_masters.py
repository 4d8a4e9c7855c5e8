"""Finds the master that the present master of a group is compared with.

That is the master of the last comparison. A group that was never compared has none, so the events
must show whether its master was replaced. A sentinel runs its scripts concurrently and retries
them: an event may arrive in any order, twice, or after the comparison that saw its result. Only
the addresses in the events count, never their order.

The stored master of a group is *assumed* until a comparison has seen it change. An event may
correct only an assumed master, so a repeated event does not report its failover again.
"""

# The annotations are those of Python 3.6, which Red Hat 7 and 8 have.
from typing import Any, Dict, List, Optional, Set, Tuple

from alert_local import join


def is_switch(args: List[str]) -> bool:
    """Returns true if an event announces another master."""
    return len(args) == 7 or args[0] == "+switch-master"


def parse(args: List[str]) -> Optional[Tuple[str, str, Optional[str]]]:
    """Returns the group that an event names, its master, and the successor if it is a switch."""
    if len(args) == 7:
        return args[0], join(args[3], args[4]), join(args[5], args[6])
    words = args[1].split(" ")
    if args[0] == "+switch-master" and len(words) == 5:
        return words[0], join(words[1], words[2]), join(words[3], words[4])
    if "@" in words:
        words = ["master"] + words[words.index("@") + 1:]
    if words[0] == "master" and len(words) >= 4:
        return words[1], join(words[2], words[3]), None
    return None


class Named:
    """The masters that the events of one group name."""

    def __init__(self) -> None:
        self.masters: Set[str] = set()
        self.replaced: Set[str] = set()
        self.promoted: Set[str] = set()

    def add(self, master: str, successor: Optional[str]) -> None:
        """Adds the addresses of one event."""
        self.masters.add(master)
        if successor:
            self.replaced.add(master)
            self.promoted.add(successor)

    def earliest(self, present: Optional[str]) -> Optional[str]:
        """Returns the earliest master other than the present one, as far as switches show it."""
        return min((at for at in self.masters if at != present), default=None,
                   key=lambda at: (at in self.promoted, at not in self.replaced, at))

    def has_returned(self, present: Optional[str]) -> bool:
        """Returns true if the present master was replaced and then promoted again."""
        return present in self.replaced and present in self.promoted


def update(state: Dict[str, Any], events: List[List[str]], present: Dict[str, str]) -> None:
    """Stores the master to compare with for each group.

    `present` has the masters that the sentinel showed after these events, and is empty if the
    sentinel cannot be read.
    """
    groups = {name: Named() for name in present}
    for name, master, successor in filter(None, map(parse, events)):
        groups.setdefault(name, Named()).add(master, successor)
    masters = state["masters"]
    assumed = set(state["assumed"]) & set(masters)
    for name, named in groups.items():
        current = present.get(name)
        earlier = named.earliest(current)
        if name not in masters:
            masters[name] = earlier or current
            assumed.add(name)
        elif earlier and masters[name] == current:
            if name in assumed or named.has_returned(current):
                masters[name] = earlier
        if current and masters[name] != current:
            assumed.discard(name)
    state["assumed"] = sorted(assumed)
