"""Checks the built site. The links of the Markdown are checked in chaos-tests/tidy/src/manual.rs."""

import os
import re
from collections.abc import Iterator
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

HEADINGS = ("h1", "h2", "h3", "h4", "h5", "h6")


class Page(HTMLParser):
    """The links, anchors and headings of an HTML file."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.links: set[str] = set()
        self.anchors: set[str] = set()
        self.headings: list[str] = []
        self.in_heading = False
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        values = {name: value for name, value in attrs if value}
        if tag != "base":
            self.links.update(values[name] for name in ("href", "src", "srcset") if name in values)
        if "id" in values:
            self.anchors.add(values["id"])
            if tag in HEADINGS:
                self.in_heading = True
                self.headings.append("")

    def handle_endtag(self, tag: str) -> None:
        if tag in HEADINGS:
            self.in_heading = False

    def handle_data(self, data: str) -> None:
        if self.in_heading:
            self.headings[-1] += data


class Site:
    """All pages of the site, by their path in it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        files = sorted(folder.rglob("*.html"))
        self.pages = {str(file.relative_to(folder)): Page(file.read_text()) for file in files}

    def leads_somewhere(self, page: str, link: str) -> bool:
        url = urlsplit(link)
        if url.scheme or url.netloc:
            return True
        path = os.path.normpath(os.path.join(os.path.dirname(page), unquote(url.path))) if url.path else page
        # The site must work in any folder, and without a web server that resolves folders.
        if path.startswith(("/", "..")) or not (self.folder / path).is_file():
            return False
        return not url.fragment or (path in self.pages and unquote(url.fragment) in self.pages[path].anchors)

    def dead_links(self) -> Iterator[str]:
        for name, page in self.pages.items():
            for link in sorted(page.links):
                if not self.leads_somewhere(name, link):
                    yield f"{name} of the site has the dead link {link}"

    def unsearchable(self, pages: list[str]) -> Iterator[str]:
        index = "".join(file.read_text() for file in self.folder.glob("searchindex*.js"))
        urls = re.search(r'"doc_urls":\[(.*?)\]', index)
        if not urls:
            yield "the site has no search index"
            return
        indexed = set(re.findall(r'"([^"#]+)[^"]*"', urls[1]))
        yield from (f"the search index lacks {page}" for page in pages if page not in indexed)
