"""The rounds of a rotation by hand, as the reference describes them."""

import re
from collections.abc import Callable

from hosts import ADDRESS, Failed
from install_shell import BACKUP, LONG_SECONDS, blocks, expect_in, expect_not_in, run, send, substitute

ON_HOST, BESIDE_FOLDER = blocks("Changing passwords", 2)


def confirm(host: str) -> str:
    """Takes a host through the present round, and returns its receipt."""
    send(host, BACKUP / f"{ADDRESS[host]}.tar")
    printed = run(host, substitute(ON_HOST, "10.0.10.21", ADDRESS[host]).strip() + " --wait 2m", seconds=LONG_SECONDS)
    if not (receipt := re.search(r"^the receipt of this round is (\w+)$", printed, re.MULTILINE)):
        raise Failed(f"{host} has printed no receipt:\n{printed}")
    return receipt[1]


def rotate(which: str, names: list[str], operate: Callable[[str], str], midway: Callable[[], None] | None = None) -> int:
    """Returns the number of rounds. `midway` runs in each, when only the first host has it."""
    printed, count = operate(f"codis-admin init shop --rotate {which}"), 0
    while "--advance" in printed:
        receipts = [confirm(names[0])]
        if midway:
            midway()
        receipts += map(confirm, names[1:])
        printed = operate(substitute(BESIDE_FOLDER, "RECEIPT RECEIPT RECEIPT", " ".join(receipts)))
        expect_in("the change of passwords is not complete", printed)
        count += 1
    expect_not_in("not complete", operate(BESIDE_FOLDER.splitlines()[0]))
    return count
