"""Turns the output of each benchmark into the Markdown of its section."""

import re
from collections.abc import Sequence

Table = Sequence[Sequence[str]]

# The columns in which a benchmark judges its figures. They stay in its output, and never reach the page.
VERDICTS = ("targets", "Target", "At most", "Result")
COMPARED = {
    "idle, % of a core": "idle, % of a core",
    "set-1, µs of CPU": "SET, pipeline 1, µs",
    "set-1: masters": "SET, pipeline 1, µs: masters only",
    "set-16, µs of CPU": "SET, pipeline 16, µs",
    "set-16: masters": "SET, pipeline 16, µs: masters only",
    "get-16, µs of CPU": "GET, pipeline 16, µs",
    "get-16: masters": "GET, pipeline 16, µs: masters only",
    "set-one-client, µs of CPU": "SET of one client, µs",
    "set-one-client: masters": "SET of one client, µs: masters only",
    "get-one-client, µs of CPU": "GET of one client, µs",
    "get-one-client: masters": "GET of one client, µs: masters only",
    "pause after kill -9, ms": "pause after `kill -9` of a master, ms",
}


def find(text: str, title: str = "", without: Sequence[str] = ()) -> Table:
    """Returns the first Markdown table whose first cell starts with `title`, without verdicts and some columns."""
    omitted = {*VERDICTS, *without}
    for block in re.findall(r"(?m)(?:^\|.*\n?)+", text):
        head, _, *rows = ([it.strip() for it in line.split("|")[1:-1]] for line in block.splitlines())
        if head[0].startswith(title):
            return [[it for name, it in zip(head, row, strict=True) if name not in omitted] for row in [head, *rows]]
    raise SystemExit(f"bench-page: the table {title!r} is missing in this output:\n{text}")


def render(table: Table) -> str:
    head, *rows = ("| " + " | ".join(it) + " |" for it in table)
    if not rows:
        raise SystemExit(f"bench-page: a benchmark has printed no figures for {head}")
    return re.sub(r"\bours\b", "codis-proxy", "\n".join([head, "|---" * len(table[0]) + "|", *rows]))


def whole(text: str) -> str:
    return render(find(text))


def compared(text: str) -> str:
    rows = {it[0]: it[1:] for it in find(text)}
    head = ["", "Codis HA", "Last release", "Ratio", "Redis Cluster", "Ratio"]
    return render([head, *([title, *rows[name]] for name, title in COMPARED.items())])


def proxy(text: str) -> str:
    speed = find(text, "requests a second", without=("p99.9", "MiB: ours, twemproxy"))
    return f"{render(find(text, 'CPU seconds'))}\n\n{render(speed)}"


def tls(text: str) -> str:
    return render(find(text, "with TLS"))


def clients(text: str) -> str:
    return render(find(text, "connections"))


def confirmed(text: str) -> str:
    return render(find(text, "with proxy_read_ack"))


def overload(text: str) -> str:
    return "\n\n".join(render(find(text, title)) for title in ("Overload", "Mixed requests", "For one request"))


def write_modes(text: str) -> str:
    rows: dict[str, dict[str, str]] = {}
    for title, lines in re.findall(r"(?m)^(\S.*)\n((?:  .*\n)+)", text):
        for mode, role, value in re.findall(r"(?m)^  (\w+)(?:, (\w+))? +([\d.]+) ", lines):
            name = f"pause after `kill -9` of the {role}, ms" if role else title
            rows.setdefault(name, {})[mode] = f"{float(value):.{0 if role else 2}f}"
    cells = ([name, *(it.get(mode, "") for mode in ("0", "sync", "1"))] for name, it in rows.items())
    return render([["", "`0`", '`"sync"`', "`1`"], *cells])


def imported(text: str) -> str:
    rows = re.findall(r"keys: (.*); CPU: importer (.*), servers (.*); peak memory (.*)", text)
    return render([["Duration", "CPU of `codis-admin`", "CPU of both servers", "Memory of `codis-admin`"], *rows])


def large(text: str) -> str:
    return render(find(text, without=("Server", "Writes a second")))


def moves(text: str) -> str:
    rows = re.findall(r"(?m)^(.{17})(.{30}) *([\d.]+ \w* *\(.*?\))", text)
    shown = (row for row in rows if not re.match("CPU of the|p50 /", row[1]))
    return render([["Case", "Figure", "Result"], *([" ".join(it.split()) for it in row] for row in shown)])
