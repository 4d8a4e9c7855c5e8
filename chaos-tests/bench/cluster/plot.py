"""Plots the writes per second through a crash, with gnuplot."""

import collections
import math
from pathlib import Path

from systems import output

# The seconds before and after the crash that are shown, and those of one step.
SPAN = (-1, 4)
STEP = 0.1
COLORS = ("#0072b2", "#d55e00", "#009e73")
STYLE = f"""set terminal svg size 760,320 font "sans,13" background "white"
set xlabel "seconds after kill -9 of the master"
set ylabel "writes per second"
set xrange [{SPAN[0]}:{SPAN[1]}]
set yrange [-10:*]
set ytics 100
set key above
set border 3
set tics nomirror
"""


def rates(acks: list[float]) -> list[tuple[float, float]]:
    """Returns the start and the writes per second of each step."""
    counts = collections.Counter(math.floor(it / STEP) for it in acks)
    return [(it * STEP, counts[it] / STEP) for it in range(round(SPAN[0] / STEP), round(SPAN[1] / STEP))]


def draw(file: Path, acks: dict[str, list[float]]) -> None:
    """Writes an SVG file with one line for each system."""
    lines = (f'"-" with steps lw 2 lc "{color}" title "{name}"' for name, color in zip(acks, COLORS, strict=False))
    points = ("".join(f"{at} {rate}\n" for at, rate in rates(it)) + "e\n" for it in acks.values())
    file.write_text(output("gnuplot", given=f"{STYLE}plot {', '.join(lines)}\n{''.join(points)}"))
