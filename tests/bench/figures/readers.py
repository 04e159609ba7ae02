"""Finds figures in the output of a benchmark, which is mostly Markdown tables.

A reader fails unless it finds exactly what it expects, so a changed output never gives a wrong figure.
"""

import re
from collections.abc import Callable, Iterable

Reader = Callable[[str], float]

NUMBER = r"\d+(?:\.\d+)?"


class ReadError(Exception):
    pass


def cells_of(text: str, label: str) -> list[list[str]]:
    """The cells of the rows whose text, after the first bar, begins with a match of `label`."""
    rows = [line for line in text.splitlines() if re.match(rf"\| (?:{label})", line)]
    return [[cell.strip() for cell in row.split("|")[1:-1]] for row in rows]


def number_in(cells: list[str], column: int, pattern: str) -> float:
    found = re.search(pattern.replace("#", f"({NUMBER})"), cells[column]) if column < len(cells) else None
    if not found:
        raise ReadError(f"cell {column} of {cells} does not match '{pattern}'")
    return float(found[1])


def cell(label: str, column: int, pattern: str = "^#") -> Reader:
    """A number in the only row with this label. `#` marks its place in the pattern."""

    def read(text: str) -> float:
        rows = cells_of(text, label)
        if len(rows) != 1:
            raise ReadError(f"{len(rows)} rows match '{label}'")
        return number_in(rows[0], column, pattern)

    return read


def extreme(pick: Callable[[Iterable[float]], float], label: str, column: int) -> Reader:
    """The least or the greatest number of a column, in all rows with this label."""

    def read(text: str) -> float:
        rows = cells_of(text, label)
        if not rows:
            raise ReadError(f"no row matches '{label}'")
        return pick(number_in(row, column, "^#") for row in rows)

    return read


def phrase(pattern: str) -> Reader:
    """The number at the `#` of the only match of a pattern."""

    def read(text: str) -> float:
        found = re.findall(pattern.replace("#", f"({NUMBER})"), text)
        if len(found) != 1:
            raise ReadError(f"{len(found)} phrases match '{pattern}'")
        return float(found[0])

    return read


def quotient(dividend: Reader, divisor: Reader) -> Reader:
    def read(text: str) -> float:
        if not divisor(text):
            raise ReadError("a divisor is zero")
        return dividend(text) / divisor(text)

    return read


def inverse(reader: Reader) -> Reader:
    return quotient(lambda _: 1, reader)


def scaled(reader: Reader, factor: float) -> Reader:
    return lambda text: reader(text) * factor
