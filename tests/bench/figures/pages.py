"""Puts the figures into the pages, between lines `<!-- figures: NAME -->` and `<!-- end -->`."""

import re
import sys
from pathlib import Path

import chart
from programs import ROOT
from results import RATIO, Results, shown
from tables import HEADLINES, TABLES, Table

PAGE, README, CHART = ROOT / "docs/benchmarks.md", ROOT / "README.md", ROOT / "docs/benchmarks.svg"
# As `wc -w` counts them, so the bars of tables count, too.
PAGE_WORDS_MAX = 3500
REGION = re.compile(r"^(<!-- figures: ([^\n]+) -->\n).*?^(<!-- end -->)$", re.DOTALL | re.MULTILINE)


def markdown(header: list[str], rows: list[list[str]]) -> str:
    def line(cells: list[str]) -> str:
        return "|" + "".join(f" {cell} |" if cell else " |" for cell in cells) + "\n"

    # Without the blank line, the comment after the table would be its last row.
    return line(header) + "|---" * len(header) + "|\n" + "".join(map(line, rows)) + "\n"


def table_text(table: Table, results: Results) -> str:
    rows = []
    for row in table.rows:
        columns = zip(row.figures, results.samples[row.key(table)], strict=True)
        rows.append([row.label, *(shown(runs, figure.unit) if figure else "" for figure, runs in columns)])
    return markdown(table.header, rows)


def filled(page: str, regions: dict[str, str]) -> str:
    """The page with these regions, which must be all that it has."""
    names = sorted(region[2] for region in REGION.finditer(page))
    if names != sorted(regions):
        raise ValueError(f"a page has the regions {names} instead of {sorted(regions)}")
    return REGION.sub(lambda region: region[1] + regions[region[2]] + region[3], page)


def render(results: Results) -> dict[Path, str]:
    """The new content of each file."""
    tables = {table.name: table_text(table, results) for table in TABLES}
    run = f"The figures are from a `dist` build of commit {results.commit}, on {results.machine}.\n"
    headlines = {headline: results.samples[headline.key][headline.column] for headline in HEADLINES}
    rows = [[headline.label, headline.peer, shown(runs, RATIO)] for headline, runs in headlines.items()]
    bars = {f"{headline.label}, against {headline.peer}": runs for headline, runs in headlines.items()}
    return {
        PAGE: filled(PAGE.read_text(), {"run": run, **tables}),
        README: filled(README.read_text(), {"headlines": markdown(["what", "against", "times as fast"], rows)}),
        CHART: chart.draw("How many times as fast clusterd is", bars),
    }


def check_length() -> None:
    words = len(PAGE.read_text().split())
    if words > PAGE_WORDS_MAX:
        sys.exit(f"{PAGE} has {words} words, and may have {PAGE_WORDS_MAX}")
