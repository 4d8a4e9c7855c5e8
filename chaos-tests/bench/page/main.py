#!/usr/bin/env python3
"""Runs all benchmarks of docs/reference/benchmarks.md, and writes that page from its template.

Each result is saved in target/bench-page, so a second call continues after an interruption. Results
of other programs or shipped files are never reused. BIN is the directory of the programs.
"""

import argparse
import hashlib
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterable
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "cluster"))

import runs
from systems import BIN, ROOT, output

PAGE = ROOT / "docs/reference/benchmarks.md"
TEMPLATE = Path(__file__).with_name("benchmarks.md.in")
RESULTS = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "bench-page"
PROGRAMS = ("admin", "dashboard", "proxy", "sentinel", "server-start")
SETTINGS = ("dashboard.toml", "proxy.toml", "sentinel.conf", "server.conf")
SECTION = re.compile(r"(?m)^@(\S+)@$")
INTERRUPTED = 130


def fingerprint(files: Iterable[Path]) -> str:
    digest = hashlib.sha256()
    for file in files:
        digest.update(file.read_bytes())
    return digest.hexdigest()[:16]


def measure(run: runs.Run, folder: Path) -> Path:
    """Returns the file with the output of a benchmark, and runs it unless that file exists."""
    words = [str(it) for it in run.command]
    result = folder / f"{run.name}-{hashlib.sha256(repr(words).encode()).hexdigest()[:8]}.txt"
    if not result.exists():
        print(f"bench-page: {run.name}: {' '.join(words)}", file=sys.stderr)
        partial = result.with_suffix(".partial")
        variables = os.environ | {"BIN": str(BIN), "CODIS_TEST_BIN": str(BIN), "PYTHONDONTWRITEBYTECODE": "1"}
        with partial.open("w") as file:
            if subprocess.run(words, cwd=ROOT, env=variables, stdout=file, check=False).returncode:
                raise SystemExit(f"bench-page: {run.name} has failed; see above and {partial}, then repeat the command")
        partial.rename(result)
    return result


def describe(results: Iterable[Path]) -> str:
    """Says when, with which programs and on which machine the results were measured."""
    days = sorted({time.strftime("%Y-%m-%d", time.gmtime(it.stat().st_mtime)) for it in results})
    build = output(BIN / "codis-proxy", "--version").splitlines()[0].removeprefix("version: ")
    redis = re.findall(r"v=(\S+)", output("redis-server", "--version"))[0]
    models = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text()) or [os.uname().machine]
    return f"Measured on {' and '.join(days)} with `{build}` and Redis {redis}, on {os.cpu_count()} cores ({models[0]})."


def fill(sections: dict[str, str]) -> str:
    """Returns the template with each line `@name@` replaced."""
    template = TEMPLATE.read_text()
    if unmatched := sections.keys() ^ set(SECTION.findall(template)):
        raise SystemExit(f"bench-page: {sorted(unmatched)} must be both in runs.py and in {TEMPLATE.name}")
    return SECTION.sub(lambda it: sections[it[1]], template)


def chapters(page: str) -> dict[str, str]:
    """Splits a page at its second-level headings. The keys are the headings in lower case."""
    return {text.partition("\n")[0].lstrip("# ").lower(): text for text in re.split(r"(?m)^(?=## )", page)}


def fill_only(heading: str, sections: dict[str, str], page: str) -> str:
    """Returns `page` with one chapter from the template, which says when it was measured."""
    template, kept = chapters(TEMPLATE.read_text()), chapters(page)
    if unknown := kept.keys() - template.keys():
        raise SystemExit(f"bench-page: {TEMPLATE.name} lacks {sorted(unknown)} of the page; run without --only")
    dated = template[heading].replace("\n", "\n\n@machine@\n", 1)
    kept[heading] = SECTION.sub(lambda it: sections[it[1]], dated)
    return "".join(kept.get(it, "") for it in template)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--released", type=Path, required=True, help="the folder of the last release's programs")
    parser.add_argument("--restart", action="store_true", help="discard the saved results of these programs")
    names = {heading: SECTION.findall(text) for heading, text in chapters(TEMPLATE.read_text()).items()}
    measured = [heading for heading in names if set(names[heading]) - {"machine"}]
    parser.add_argument("--only", type=str.lower, choices=measured, help="update only the text under this heading")
    options = parser.parse_args()
    inputs = [BIN / f"codis-{it}" for it in PROGRAMS] + [ROOT / "conf" / it for it in SETTINGS]
    folder = RESULTS / fingerprint(inputs)
    if options.restart and folder.exists():
        shutil.rmtree(folder)
    folder.mkdir(parents=True, exist_ok=True)
    plot = folder / "failover.svg"
    all_runs = runs.of_page(options.released.resolve(), plot)
    results = [(it, measure(it, folder)) for it in all_runs if not options.only or it.name in names[options.only]]
    if fingerprint(inputs) != folder.name:
        shutil.rmtree(folder)
        raise SystemExit("bench-page: the programs or conf/ have changed during the run; repeat the command")
    sections = {run.name: run.to_markdown(file.read_text()) for run, file in results}
    sections["machine"] = describe(file for _, file in results)
    PAGE.write_text(fill_only(options.only, sections, PAGE.read_text()) if options.only else fill(sections))
    if any(plot in run.command for run, _ in results):
        shutil.copy(plot, PAGE.parent)
    print(f"bench-page: {PAGE.relative_to(ROOT)} is updated. Check the figures that README.md quotes.")


if __name__ == "__main__":
    try:
        main()
    except OSError as error:
        sys.exit(f"bench-page: {error}")
    except KeyboardInterrupt:
        print("bench-page: interrupted; repeat the command to continue", file=sys.stderr)
        sys.exit(INTERRUPTED)
