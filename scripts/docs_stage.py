"""Stages the manual for mdBook, which renders only the pages of one folder.

The links of the manual are written for a checkout. Each file outside docs/ that a page links to
becomes a page below `repository/`, so the site needs no URL of the repository.
"""

import json
import os
import re
import shutil
from collections.abc import Callable
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

OUTSIDE = Path("repository")
IMAGES = (".png", ".svg", ".jpg", ".gif")
# Code comes first, so that nothing in it is taken for a link.
CODE_OR_LINK = re.compile(
    r"^[ ]*(?P<fence>`{3,}).*?^[ ]*(?P=fence)"
    r"|(?P<ticks>`+)[^\n]*?(?P=ticks)"
    r"""|(?P<before>\]\(|\b(?:src|srcset|href)="|^\[[^]^\n]+\]:[ ])(?P<link>[^)"\s]+)""",
    re.MULTILINE | re.DOTALL,
)


def replace_links(text: str, replace: Callable[[str], str]) -> str:
    return CODE_OR_LINK.sub(lambda it: it["before"] + replace(it["link"]) if it["link"] else it[0], text)


class Book:
    """The source of the site, in a folder of its own."""

    def __init__(self, root: Path, folder: Path) -> None:
        self.root = root
        self.docs = root / "docs"
        self.folder = folder
        self.problems: list[str] = []
        # The pages that the search must find, by their path in the site.
        self.searched: list[str] = []
        # The files and folders to stage. Staging a page appends those that it links to.
        self.sources: list[Path] = []

    def place(self, source: Path) -> Path:
        """Returns the path of a file or folder of the repository in the staged book."""
        is_inside = source.is_relative_to(self.docs)
        path = source.relative_to(self.docs) if is_inside else OUTSIDE / source.relative_to(self.root)
        if source.is_dir():
            return path / "index.md"
        if source.name == "README.md":
            return path.with_name("index.md")
        return path if source.suffix in (".md", *IMAGES) else path.with_name(f"{path.name}.md")

    def follow(self, page: Path, link: str) -> str:
        """Returns the link as the staged page needs it, and schedules its target."""
        url = urlsplit(link)
        if url.scheme or url.netloc or not url.path:
            return link
        target = Path(os.path.normpath((page if page.is_dir() else page.parent) / unquote(url.path)))
        if not target.exists() or not target.is_relative_to(self.root):
            self.problems.append(f"{page.relative_to(self.root)} links to {link}, which is not in the repository")
            return link
        if (target / "README.md").exists():
            target /= "README.md"
        if target not in self.sources:
            self.sources.append(target)
        path = quote(os.path.relpath(self.place(target), self.place(page).parent))
        return f"{path}#{url.fragment}" if url.fragment else path

    def markdown(self, source: Path) -> str:
        if source.suffix == ".md":
            return source.read_text()
        title = f"# {source.relative_to(self.root)}\n\n"
        if source.is_dir():
            # Links to the files of a folder outside the manual could pull in the whole tree.
            entry = "- [{0}]({0})\n" if source.is_relative_to(self.docs) else "- `{0}`\n"
            return title + "".join(entry.format(file.name) for file in sorted(source.iterdir()))
        # A browser would download most files instead of showing them.
        text = source.read_text()
        fence = "```" + max(re.findall("`*", text), key=len)
        return f"{title}{fence}{source.suffix[1:] or 'text'}\n{text.rstrip()}\n{fence}\n"

    def write(self, place: Path, content: bytes) -> None:
        file = self.folder / "src" / place
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)

    def stage_file(self, source: Path) -> None:
        if source.suffix in IMAGES:
            content = source.read_bytes()
        else:
            content = replace_links(self.markdown(source), lambda link: self.follow(source, link)).encode()
        self.write(self.place(source), content)

    def html(self, source: Path) -> str:
        return str(self.place(source).with_suffix(".html"))

    def stage_settings(self, unsearched: list[Path]) -> None:
        lines = ["", "[output.html.search.chapter]"]
        lines += [f"{json.dumps(str(self.place(page)))} = {{ enable = false }}" for page in unsearched]
        settings = self.root / "scripts/site"
        (self.folder / "book.toml").write_text((settings / "book.toml").read_text() + "\n".join(lines) + "\n")
        shutil.copy(settings / "site.css", self.folder)

    def stage(self) -> None:
        summary = self.docs / "SUMMARY.md"
        contents = replace_links(summary.read_text(), lambda link: self.follow(summary, link))
        listed = list(self.sources)
        others = [page for page in sorted(self.docs.rglob("*.md")) if page not in (summary, *listed)]
        self.problems += [f"docs/SUMMARY.md lacks {page.relative_to(self.docs)}" for page in others]
        for source in self.sources:
            if source not in (summary, *others):
                self.stage_file(source)
        added = sorted(it for it in self.sources if it not in (summary, *listed, *others) and it.suffix not in IMAGES)
        contents += "- [Files of the repository]()\n"
        contents += "".join(f"  - [{it.relative_to(self.root)}](<{self.place(it)}>)\n" for it in added)
        self.write(Path("SUMMARY.md"), contents.encode())
        self.stage_settings(unsearched=added)
        self.searched = [self.html(page) for page in listed]
