"""Finds the pages and sections of the manual that messages, settings files, the web page and alerts name.

A name is a page, with an anchor or a section's title if the text has one.
"""

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from docs_check import Site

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


def exists(name: Name, site: Site) -> bool:
    if name.page == ANY_PAGE:
        developers = ("design/", "internals/", "repository/")
        return any(name.title in page.headings for path, page in site.pages.items() if not path.startswith(developers))
    link = name.page.removeprefix("docs/").replace("README.md", "index.md").replace(".md", ".html")
    if not site.leads_somewhere("index.html", link):
        return False
    return not name.title or name.title in site.pages[link.partition("#")[0]].headings


def problems(root: Path, site: Site) -> Iterator[str]:
    for source, name in names_of_tree(root):
        if not exists(name, site):
            page = "the manual" if name.page == ANY_PAGE else name.page
            what = f'the section "{name.title}" of {page}' if name.title else page
            yield f"{source} names {what}, which does not exist"
