"""The part of `scripts/record-release` that needs no running daemon."""

import json
import re
import subprocess
from pathlib import Path

PROGRAMS = ("admin", "dashboard", "drill", "fe", "ha", "proxy", "sentinel", "server-start")
# The arguments of `init`. No host has these addresses, so the secrets of the folders protect nothing.
FOLDERS = {
    "plain": "192.0.2.1 192.0.2.2 192.0.2.3 --data 12gb",
    "tls": "a=192.0.2.1@r1 b=192.0.2.2@r2 c=192.0.2.3@r3 --tls --cache --sentinel-masters jobs",
}


def printed(program: Path, *words: str) -> str:
    return subprocess.check_output([program, *words], text=True)


def texts(programs: Path) -> dict[str, str]:
    """Returns the help pages and the default settings, by the names of their files."""
    files = {f"help/{name}.txt": printed(programs / f"codis-{name}", "--help") for name in PROGRAMS}
    for name in ("dashboard", "proxy"):
        files[f"default/{name}.toml"] = printed(programs / f"codis-{name}", "--default-config")
    admin = programs / "codis-admin"
    # The flags of Codis 3.2 have a page of their own.
    files["help/admin.txt"] += printed(admin, "flags")
    files["help/admin-commands.json"] = json.dumps(admin_commands(admin), indent=1) + "\n"
    return files


def admin_commands(admin: Path) -> dict[str, str]:
    """Returns the options of each sub-command."""
    pages = {}
    pending: list[list[str]] = [[]]
    while pending:
        words = pending.pop()
        text = printed(admin, *words, "--help")
        listed = "".join(re.findall(r"^(?:Commands|\w+ commands):\n((?:  .*\n)+)", text, re.MULTILINE))
        pending += [[*words, name] for name in re.findall(r"^  (\S+)", listed, re.MULTILINE) if name != "help"]
        if words:
            options = re.findall(r"^ {2,6}(-\S+(?: --\S+)?)", text.partition("\nCommon options:")[0], re.MULTILINE)
            pages[" ".join(words)] = "".join(f"  {option}\n" for option in options)
    return dict(sorted(pages.items()))


def write_folders(programs: Path, target: Path) -> None:
    """Creates folders of `init`, with their bundles, below `target`."""
    for kind, words in FOLDERS.items():
        (target / kind).mkdir(parents=True)
        command = [str(programs / "codis-admin"), "init", "shop", *words.split()]
        subprocess.run(command, cwd=target / kind, stdout=subprocess.DEVNULL, check=True)
