#!/usr/bin/env python3
"""Tests how `make bench-page` continues a run and fills the page."""

import sys
import tempfile
import unittest
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "page"))

import main
import plot
import runs
import tables


class Page(unittest.TestCase):
    def test_only_a_complete_result_of_the_same_command_is_reused(self):
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            # It prints how often it has run, and is killed the first time.
            script = 'cd "$0"; echo >>count; wc -l <count; [ "$(wc -l <count)" -gt 1 ] || kill $$'
            run = runs.Run("a", ["sh", "-c", script, folder])
            with self.assertRaisesRegex(SystemExit, "repeat the command"):
                main.measure(run, folder)
            self.assertEqual([main.measure(run, folder).read_text() for _ in range(2)], ["2\n"] * 2)
            run.command.append("--rounds=5")
            self.assertEqual(main.measure(run, folder).read_text(), "3\n")

    def test_each_table_of_the_page_comes_from_a_benchmark(self):
        names = ["machine", *(it.name for it in runs.of_page(Path(), Path()))]
        filled = main.fill(dict.fromkeys(names, "FIGURES"))
        self.assertEqual(filled.count("FIGURES"), len(names))
        self.assertNotIn("|---", filled)
        with self.assertRaisesRegex(SystemExit, "machine"):
            main.fill(dict.fromkeys(names[1:], ""))

    def test_one_chapter_is_added_or_replaced_and_the_others_stay(self):
        before, after = "# Benchmarks\n\nold\n\n## Proxy\n\n### TLS\n\n", "## Import\n\nold\n"
        page = before + after
        for figures in ("FIRST", "SECOND"):
            page = main.fill_only("overload", {"machine": "TODAY", "overload": figures}, page)
            self.assertTrue(page.startswith(f"{before}## Overload\n\nTODAY\n\n"))
            self.assertTrue(page.endswith(f"{figures}\n\n{after}"))
        self.assertNotIn("FIRST", page)
        with self.assertRaisesRegex(SystemExit, "without --only"):
            main.fill_only("overload", {}, page + "## Other\n")

    def test_output_without_figures_is_refused(self):
        for run in runs.of_page(Path(), Path()):
            with self.subTest(run.name), self.assertRaises(SystemExit):
                run.to_markdown("something else\n")

    def test_verdicts_stay_off_the_page(self):
        titles = ("Overload", "Mixed requests", "For one request")
        printed = "\n| {} | Ratio | At most |\n|---|---|---|\n| GET | 0.99 | 1.05 of one Redis: met |\n"
        shown = "| {} | Ratio |\n|---|---|\n| GET | 0.99 |"
        self.assertEqual(tables.overload("".join(map(printed.format, titles))), "\n\n".join(map(shown.format, titles)))

    def test_the_plot_shows_a_pause_as_zero(self):
        rates = {round(at, 1): rate for at, rate in plot.rates([-0.05, -0.01, 0.25])}
        self.assertEqual([rates[it] for it in (-0.1, 0, 0.1, 0.2)], [20, 0, 0, 10])


if __name__ == "__main__":
    unittest.main()
