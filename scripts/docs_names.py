"""Finds the pages and sections of the manual that messages, settings files, the web page and alerts name.

A name is a page, with an anchor or a section's title if the text has one. The names of the releases
are in a committed list, because a shallow clone lacks their commits.
"""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from docs_check import Site

RELEASED = "scripts/site/released-names.txt"
HEADER = """\
# The pages and sections that releases name, and that the manual must therefore keep.
# `scripts/docs --record COMMIT` adds a release. `*` stands for any page.
"""
ANY_PAGE = "*"
# Users see nothing of these.
UNSEEN = re.compile(
    r"\.md(\.in)?$|(^|/)(tests?|benches|fuzz|test-[^/]*|(\w+_)?tests\.rs)(/|$)"
    r"|^(scripts|target|run|containers/runner|chaos-tests/(?!src/)[^/]+)/|^\.|^Makefile$"
)
PAGE = r"(?<![\w-])docs/[\w/.-]+\.md(?:#[\w-]+)?"
QUOTED = r'["“]([A-Z][^"“”\n]*)["”]'
SECTION = re.compile(rf"(?:{QUOTED}|\b[Ss]ee ([A-Z][\w ]*?)) (?:in|of) ({PAGE}|the runbook|the manual)")
# As in: follow "A" in the runbook; with a standby zone, "B".
NEXT_SECTION = re.compile(rf'[;,][^".\n]* {QUOTED}')


class Name(NamedTuple):
    page: str
    title: str = ""

    def __str__(self) -> str:
        return f"{self.page} {self.title}".rstrip()


def visible_text(path: str, text: str) -> str:
    """Drops source comments and unit tests, and joins continued lines."""
    if path.endswith(".rs"):
        text = re.split(r"^#\[cfg\(test\)\]\nmod \w+ \{", text, flags=re.MULTILINE)[0]
        # clap turns doc comments into help.
        has_help = re.search(r"derive\([^)]*\b(Parser|Args|Subcommand)\b", text)
        text = re.sub(r"(?m)^ *//(?!/).*" if has_help else r"(?m)^ *//.*", "", text)
        text = re.sub(r"\\\n\s*|\n *///(?= )", "", text)
    elif path.endswith(".js"):
        text = re.sub(r"(?m)^ *(//|/?\*).*", "", text)
    else:
        # The comments of a settings file are written for its user.
        text = re.sub(r"\s*\n\s*(#+ *)?", " ", text)
    return text.replace('\\"', '"')


def names_in(path: str, content: bytes) -> set[Name]:
    text = visible_text(path, content.decode(errors="replace"))
    names = {Name(page) for page in re.findall(PAGE, text)}
    for found in SECTION.finditer(text):
        page = {"the runbook": "docs/runbook.md", "the manual": ANY_PAGE}.get(found[3], found[3])
        names.add(Name(page, found[1] or found[2]))
        if following := NEXT_SECTION.match(text, found.end()):
            names.add(Name(ANY_PAGE, following[1]))
    return names


def names_of_tree(root: Path) -> Iterator[tuple[str, Name]]:
    for folder, folders, files in os.walk(root):
        prefix = Path(folder).relative_to(root)
        folders[:] = sorted(name for name in folders if not UNSEEN.search(f"{prefix / name}/"))
        for path in (str(prefix / name) for name in sorted(files)):
            if not UNSEEN.search(path) and (root / path).is_file():
                yield from ((path, name) for name in sorted(names_in(path, (root / path).read_bytes())))


def names_of_commit(root: Path, commit: str) -> Iterator[Name]:
    def git(*words: str) -> bytes:
        run = subprocess.run(["git", *words], cwd=root, stdout=subprocess.PIPE, check=False)
        if run.returncode != 0:
            sys.exit(f"docs: cannot read the commit {commit}")
        return run.stdout

    for blob in git("grep", "-lIE", "docs/|runbook|manual", commit).decode().splitlines():
        path = blob.removeprefix(f"{commit}:")
        if not UNSEEN.search(path):
            yield from names_in(path, git("show", blob))


def read_released(root: Path) -> tuple[list[str], set[Name]]:
    """Returns the recorded commits, and their names."""
    lines = [line.partition(" ") for line in (root / RELEASED).read_text().splitlines() if line and line[0] != "#"]
    commits = [rest for first, _, rest in lines if first == "release"]
    return commits, {Name(first, rest) for first, _, rest in lines if first != "release"}


def record(root: Path, commits: list[str]) -> None:
    known, names = read_released(root)
    for commit in commits:
        names.update(names_of_commit(root, commit))
    lines = [f"release {commit}" for commit in dict.fromkeys(known + commits)] + [str(it) for it in sorted(names)]
    (root / RELEASED).write_text(HEADER + "\n".join(lines) + "\n")


def exists(name: Name, site: Site) -> bool:
    if name.page == ANY_PAGE:
        developers = ("design/", "internals/", "repository/")
        return any(name.title in page.headings for path, page in site.pages.items() if not path.startswith(developers))
    link = name.page.removeprefix("docs/").replace("README.md", "index.md").replace(".md", ".html")
    if not site.leads_somewhere("index.html", link):
        return False
    return not name.title or name.title in site.pages[link.partition("#")[0]].headings


def problems(root: Path, site: Site) -> Iterator[str]:
    commits, released = read_released(root)
    last = re.findall(r"^RELEASED = (\S+)", (root / "Makefile").read_text(), re.MULTILINE)[0]
    if last not in commits:
        yield f"{RELEASED} lacks the last release: run `scripts/docs --record {last}`"
    for source, name in [*names_of_tree(root), *(("a release", name) for name in sorted(released))]:
        if not exists(name, site):
            page = "the manual" if name.page == ANY_PAGE else name.page
            what = f'the section "{name.title}" of {page}' if name.title else page
            yield f"{source} names {what}, which does not exist"
