"""The command line."""

import argparse
import os
import re
import shutil
from pathlib import Path

from systems import ROOT, output

TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
MEMORY = "memory"
ROWS = ("kill", "restart-replica", "restart-master", "outage", "kill-both", MEMORY)
SERVERS = ("redis-server", f"{TARGET}/peers/redis-8/server", f"{TARGET}/peers/valkey-9/server")
PROGRAMS = ("codis-admin", "codis-dashboard", "codis-proxy", "codis-sentinel", "codis-server-start")


def size(text: str) -> int:
    """Parses bytes, such as `100MB` or `2.5GB`."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?)([MG])B?", text.upper())
    if not match or not float(match[1]):
        raise argparse.ArgumentTypeError(f"expected a size such as 100MB or 3GB, not {text!r}")
    return int(float(match[1]) * {"M": 10**6, "G": 10**9}[match[2]])


def positive(text: str) -> int:
    if int(text) <= 0:
        raise argparse.ArgumentTypeError(f"expected a number above 0, not {text}")
    return int(text)


def program(name: str) -> str:
    if not (path := shutil.which(name)):
        raise argparse.ArgumentTypeError(f"{name} is not a program: run `make build setup` and scripts/peers")
    return os.path.abspath(path)


def released_server_file() -> str:
    commit = re.findall(r"^RELEASED = (\S+)", (ROOT / "Makefile").read_text(), re.MULTILINE)[0]
    return output("git", "-C", ROOT, "show", f"{commit}:conf/server.conf")


def parse(description: str | None) -> argparse.Namespace:
    """Returns the options. `server_text` is the content of the chosen server file."""
    parser = argparse.ArgumentParser(description=description)
    add = parser.add_argument
    add("--bin", type=Path, default=TARGET / "release", metavar="DIR", help="the programs; default: target/release")
    add("--size", type=size, default="3GB", help="memory that the data takes; default: 3GB")
    add("--rate", type=positive, default=5000, metavar="N", help="writes of 1 KB a second; default: 5000")
    add("--servers", nargs="+", default=SERVERS, metavar="PROGRAM",
        help="all but the first run only the first row; default: redis-server, Redis 8 and Valkey 9")
    add("--rows", nargs="+", default=ROWS[:-1], choices=ROWS, help=f"default: all but {MEMORY}")
    add("--outage", type=positive, default=45, metavar="SECONDS", help="of the row outage; default: 45")
    add("--memory-limit", type=size, metavar="SIZE",
        help=f"of the master in the row {MEMORY}; default: room for a third of the baseline's buffer")
    add("--bound", type=positive, metavar="SECONDS", help="of each wait; default: 120, and 120 for each GB")
    files = parser.add_mutually_exclusive_group().add_argument
    files("--server-file", type=Path, default=ROOT / "conf/server.conf", metavar="FILE", help="default: conf/server.conf")
    files("--released-file", action="store_true", help="use the server file of the last release")
    given = parser.parse_args()
    given.bin = given.bin.resolve()
    given.bound = given.bound or 120 + 120 * given.size // 10**9
    try:
        given.servers = [program(it) for it in given.servers]
        for name in PROGRAMS:
            program(str(given.bin / name))
        given.server_text = released_server_file() if given.released_file else given.server_file.read_text()
    except (argparse.ArgumentTypeError, OSError) as error:
        parser.error(str(error))
    return given
