"""Sets the CODIS_* variables of the sentinel's unit for a manual test."""

import os
import re

# The environment files of codis-sentinel.service. The later one takes precedence.
FILES = ("/etc/codis/tls/environment", "/etc/default/codis-sentinel")
UNIT_CONFIG = "/etc/codis/sentinel.conf"
# As in systemd, quotes count only at the start of a value, and may enclose several lines.
QUOTED = r"""'[^']*'|"(?:[^"\\]|\\.)*\""""
LINE = re.compile(
    rf"[ \t]*(?:(\w+)[ \t]*=[ \t]*((?:(?:{QUOTED})[ \t]*)*)((?:[^\\\n]|\\.)*)|[^\n]*)\n?",
    re.DOTALL)


def adopt() -> "list[str]":
    """Sets the variables that are not set yet; returns notes about files that it cannot read."""
    found: "dict[str, str]" = {}
    notes = []
    for path in FILES:
        try:
            with open(path, "rb") as file:
                found.update(parse(os.fsdecode(file.read()).replace("\r\n", "\n")))
        except FileNotFoundError:
            pass
        except OSError as error:
            # systemd reads these files as root, so the sentinel's user may lack that right.
            running = of_sentinel()
            found = {**running, **found} if path == FILES[0] else {**found, **running}
            if not running:
                notes.append(f"{path} cannot be read ({error.strerror}), so this test lacks its "
                             "variables: start codis-sentinel, or run the test as root")
    for name, value in found.items():
        if name.startswith("CODIS_"):
            os.environ.setdefault(name, value)
    return notes


def parse(text: str) -> "dict[str, str]":
    """The variables of an environment file of systemd."""
    found = {}
    for name, quoted, plain in LINE.findall(text):
        if name:
            parts = [part[1:-1] if part[0] == "'" else unescape(part[1:-1], r'["\\`$]')
                     for part in re.findall(QUOTED, quoted, re.DOTALL)]
            found[name] = "".join(parts) + unescape(plain.rstrip(" \t"), ".")
    return found


def unescape(text: str, escaped: str) -> str:
    """Joins continued lines, and removes the backslash before the characters `escaped`."""
    return re.sub(rf"\\(?:\n|({escaped}))", lambda match: match.group(1) or "", text)


def of_sentinel() -> "dict[str, str]":
    """The variables of the unit's sentinel, if it runs as this user."""
    for process in filter(str.isdecimal, os.listdir("/proc")):
        try:
            program, *args = strings(f"/proc/{process}/cmdline")
            if os.path.basename(program) == "codis-sentinel" and args[:1] == [UNIT_CONFIG]:
                pairs = [entry.partition("=") for entry in strings(f"/proc/{process}/environ")]
                return {name: value for name, _, value in pairs}
        except OSError:
            continue
    return {}


def strings(path: str) -> "list[str]":
    """The strings of a file in /proc that are separated by zero bytes."""
    with open(path, "rb") as file:
        return os.fsdecode(file.read()).split("\0")
