"""The figures of all runs, and how they are shown."""

import json
import math
import statistics
from dataclasses import dataclass
from pathlib import Path

# For each row of a table: for each of its columns, the figure of each run.
Samples = dict[str, list[list[float]]]

RATIO = "x"


@dataclass(frozen=True)
class Results:
    commit: str
    machine: str
    samples: Samples

    @staticmethod
    def load(file: Path) -> "Results":
        return Results(**json.loads(file.read_text()))

    def save(self, file: Path) -> None:
        """Writes one line for each row, so that a diff shows which have changed."""
        rows = ",\n".join(f"    {json.dumps(key)}: {json.dumps(row)}" for key, row in self.samples.items())
        head = f'  "commit": {json.dumps(self.commit)},\n  "machine": {json.dumps(self.machine)},'
        file.write_text(f'{{\n{head}\n  "samples": {{\n{rows}\n  }}\n}}\n')


def rounded(value: float, digits: int) -> str:
    """With this many significant digits, and without an exponent."""
    if not value:
        return "0"
    value = float(f"{value:.{digits}g}")
    return f"{value:,.{max(0, digits - 1 - math.floor(math.log10(value)))}f}"


def ratio(value: float) -> str:
    return f"{value:.2f}" if 0.1 <= value < 10 else rounded(value, 2)


def shown(runs: list[float], unit: str) -> str:
    """The median of the runs. A ratio also has their range."""
    median = statistics.median(runs)
    if unit == RATIO:
        return f"{ratio(median)}x ({ratio(min(runs))}–{ratio(max(runs))})"
    return rounded(median, 3 if median >= 10 else 2) + unit
