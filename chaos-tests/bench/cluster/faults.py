"""Faults under writers, which measure the pause, the errors and the acknowledged writes that are lost."""

import dataclasses
import itertools
import threading
import time

from resp import WAIT_MAX, Client, Refusal, until
from systems import System, host_of, output

KILL, LOST_HOST, CUT_OFF = "kill", "lost host", "cut off"
KILL_REPLICA = "kill replica"
TRIALS = itertools.count()
WRITE_PAUSE = 0.002
RETRY_PAUSE = 0.02
# How long clients keep writing to a master that is cut off from everything else.
CUT_OFF_SECONDS = 3


@dataclasses.dataclass
class Result:
    # From the fault until every affected group has acknowledged a later write.
    pause_ms: float
    lost: int
    # Attempts to write that ended with an error or a timeout.
    errors: int
    # When writes were acknowledged, in seconds after the fault.
    acks: list[float]


class Writer(threading.Thread):
    """Appends numbers to a list of one group, and records which are acknowledged."""

    def __init__(self, system: System, group: int, prefix: str) -> None:
        super().__init__(daemon=True)
        self.system, self.group, self.key = system, group, system.key(group, prefix)
        # The number, and when it was sent and acknowledged.
        self.acked: list[tuple[int, float, float]] = []
        self.errors = 0
        self.is_stopped = False

    def run(self) -> None:
        client = None
        for number in itertools.takewhile(lambda _: not self.is_stopped, itertools.count()):
            try:
                client = client or Client(self.system.entry(self.group), self.system.patience)
                sent = time.monotonic()
                client.call("RPUSH", self.key, number)
                self.acked.append((number, sent, time.monotonic()))
                time.sleep(WRITE_PAUSE)
            except (OSError, Refusal) as error:
                self.errors += 1
                # A proxy keeps the connection, and holds the next request itself.
                if "outcome of the write is unknown" not in str(error):
                    client = None
                    time.sleep(RETRY_PAUSE)

    def first_ack_after(self, moment: float) -> float | None:
        return next((acked for _, sent, acked in self.acked if sent > moment), None)

    def count_lost(self) -> int:
        stored = set(Client(self.system.entry(self.group)).call("LRANGE", self.key, 0, -1))
        return sum(str(number) not in stored for number, _, _ in self.acked)


def drop(*matches: str) -> None:
    """Replaces the packets that are dropped."""
    rules = "".join(f"add rule ip bench in {it} drop\n" for it in matches)
    chain = "add table ip bench\nadd chain ip bench in { type filter hook input priority 0; }\n"
    output("nft", "-f", "-", given=f"{chain}flush chain ip bench in\n{rules}")


def inject(system: System, fault: str, victims: list[str]) -> None:
    hosts = "{" + ", ".join(map(host_of, victims)) + "}"
    if fault == LOST_HOST:
        drop(f"ip saddr {hosts}", f"ip daddr {hosts}")
    if fault == CUT_OFF:
        # Clients and proxies connect from 127.0.0.1.
        drop(f"ip saddr {hosts} ip daddr != 127.0.0.1", f"ip daddr {hosts} ip saddr != 127.0.0.1")
        time.sleep(CUT_OFF_SECONDS)
    for addr in victims:
        system.processes[addr].kill()


def trial(system: System, fault: str, count: int = 1, span: tuple[float, float] = (0, 0)) -> Result:
    """Injects a fault at the masters or the replicas of the first `count` groups, and then repairs them.

    The clients write at least for the `span` of seconds around the fault.
    """
    prefix = f"trial{next(TRIALS)}"
    victims = [system.master(group) for group in range(count)]
    if fault == KILL_REPLICA:
        victims = [it for pair in system.pairs[:count] for it in pair if it not in victims]
    writers = [Writer(system, group, prefix) for group in range(count)]
    for writer in writers:
        writer.start()
    until("the writers run", lambda: all(len(it.acked) > 100 for it in writers))
    time.sleep(-span[0])
    inject(system, fault, victims)
    began = time.monotonic()
    # A process takes a moment to die.
    dead = began + 0.002
    until("writes resume", lambda: all(it.first_ack_after(dead) for it in writers))
    time.sleep(max(0, began + span[1] - time.monotonic()))
    for writer in writers:
        writer.is_stopped = True
        writer.join(WAIT_MAX)
    pause = max(it.first_ack_after(dead) or began for it in writers) - began
    acks = [acked - began for it in writers for _, _, acked in it.acked]
    result = Result(pause * 1e3, sum(it.count_lost() for it in writers), sum(it.errors for it in writers), acks)
    drop()
    for group, addr in enumerate(victims):
        system.processes[addr].wait()
        system.restart(addr, group)
    until(f"{system.name} is redundant again", system.is_redundant)
    # No system fails a group over again at once.
    time.sleep(2.5)
    return result
