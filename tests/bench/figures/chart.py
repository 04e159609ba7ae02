"""Draws ratios as bars from 1, on a logarithmic axis, each with the range of its runs."""

import math
import statistics
from html import escape

from results import ratio

WIDTH, AXIS_LEFT, AXIS_RIGHT = 900, 480, 840
TOP, ROW_HEIGHT, BAR_HEIGHT, BOTTOM = 40, 30, 16, 30
FASTER, SLOWER, INK, GRID = "#2b7bba", "#d9822b", "#24292f", "#d0d7de"


def text(x: float, y: float, content: str, anchor: str) -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}">{escape(content, quote=False)}</text>'


def line(x1: float, y1: float, x2: float, y2: float, colour: str) -> str:
    return f'<line x1="{x1:.0f}" y1="{y1:.0f}" x2="{x2:.0f}" y2="{y2:.0f}" stroke="{colour}"/>'


def draw(title: str, bars: dict[str, list[float]]) -> str:
    """An SVG image. It has its own background, so that it is legible on a dark page."""
    exponents = [0.0, *(math.log10(run) for runs in bars.values() for run in runs)]
    least, greatest = math.floor(min(exponents)), max(*exponents, 1.0)
    bottom = TOP + ROW_HEIGHT * len(bars)

    def x(value: float) -> float:
        return AXIS_LEFT + (math.log10(value) - least) / (greatest - least) * (AXIS_RIGHT - AXIS_LEFT)

    shapes = [f'<rect width="{WIDTH}" height="{bottom + BOTTOM}" fill="white"/>', text(WIDTH / 2, 24, title, "middle")]
    for tick in (10.0**exponent for exponent in range(least, math.floor(greatest) + 1)):
        shapes += [line(x(tick), TOP, x(tick), bottom, INK if tick == 1 else GRID)]
        shapes += [text(x(tick), bottom + 18, f"{tick:g}x", "middle")]
    for place, (label, runs) in enumerate(bars.items()):
        median, middle = statistics.median(runs), TOP + ROW_HEIGHT * (place + 0.5)
        left, right = sorted((x(1), x(median)))
        size = f'width="{right - left:.0f}" height="{BAR_HEIGHT}"'
        colour = FASTER if median >= 1 else SLOWER
        shapes += [
            text(AXIS_LEFT - 10, middle + 5, label, "end"),
            f'<rect x="{left:.0f}" y="{middle - BAR_HEIGHT / 2:.0f}" {size} fill="{colour}"/>',
            line(x(min(runs)), middle, x(max(runs)), middle, INK),
            text(x(max(1, *runs)) + 6, middle + 5, f"{ratio(median)}x", "start"),
        ]
    style = f'font-family="sans-serif" font-size="13" fill="{INK}"'
    root = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {bottom + BOTTOM}" {style}>'
    return "\n".join([root, *shapes, "</svg>", ""])
