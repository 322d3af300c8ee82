"""Formats rows as an aligned table or as JSON lines.

Column names are the JSON keys. Numbers are right-aligned. A missing value is `-` in a table and null in JSON. To fit a terminal, a table
first stacks its headings, then drops dispensable columns, and finally prints each row as a block of lines. A pipe or file always gets every
column, one line per row.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Mapping, Sequence
from itertools import zip_longest
from typing import Final, final

from odradek.cli.output.terminal import terminal_columns

Row = Mapping[str, object]

_SHOWN_CHARACTERS_MAX: Final = 200
_GAP: Final = "  "
TABLE: Final = "table"
JSON: Final = "json"


@final
class Columns:
    """A column layout sized for `rows`. Later rows may overflow it."""

    def __init__(self, names: Sequence[str], rows: Sequence[Row], *, is_stacked: bool = False) -> None:
        """With `is_stacked`, each word of a heading gets a separate line."""
        self.names = list(names)
        self._headings = {name: name.split("_") if is_stacked else [name] for name in names}
        self._widths = {name: max(map(len, self._headings[name] + [cell(row.get(name)) for row in rows])) for name in names}
        self._numbers = {name for name in names if all(isinstance(row.get(name), int | None) for row in rows)}

    @property
    def width(self) -> int:
        return sum(self._widths.values()) + len(_GAP) * (len(self.names) - 1)

    def headings(self) -> list[str]:
        """Return the heading lines: one, or several if the headings are stacked."""
        # Align headings to the bottom, next to their values.
        lines = zip_longest(*(reversed(self._headings[name]) for name in self.names), fillvalue="")
        return [self._line(dict(zip(self.names, line, strict=True))) for line in lines][::-1]

    def line(self, row: Row) -> str:
        return self._line({name: cell(row.get(name)) for name in self.names})

    def _line(self, cells: Mapping[str, str]) -> str:
        aligned = (
            cells[name].rjust(self._widths[name]) if name in self._numbers else cells[name].ljust(self._widths[name]) for name in self.names
        )
        return _GAP.join(aligned).rstrip()


def cell(value: object) -> str:
    """Format a value for a table cell."""
    if value is None:
        return "-"
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return text if len(text) <= _SHOWN_CHARACTERS_MAX else f"{text[:_SHOWN_CHARACTERS_MAX]}… ({len(text)} characters)"


def terminal_width() -> int | None:
    """Return the terminal width, or None if stdout is not a terminal."""
    return terminal_columns() if sys.stdout.isatty() else None


def table_lines(names: Sequence[str], rows: Sequence[Row], *, dispensable: Sequence[str] = (), width: int | None = None) -> list[str]:
    """Format a table no wider than `width`. `dispensable` columns are dropped before falling back to blocks."""
    columns, left_out = fitting_columns(names, rows, dispensable=dispensable, width=width)
    if columns is None:
        return block_lines(names, rows)
    return [*columns.headings(), *map(columns.line, rows), *([not_shown(left_out)] if left_out else [])]


def fitting_columns(
    names: Sequence[str], rows: Sequence[Row], *, dispensable: Sequence[str], width: int | None
) -> tuple[Columns | None, list[str]]:
    """Return a layout no wider than `width` and the names of the dropped columns. The layout is None if no table fits."""
    columns = Columns(names, rows)
    if width is None or columns.width <= width:
        return columns, []
    left_out: list[str] = []
    for further in (None, *dispensable):
        if further is not None and further in names:
            left_out.append(further)
        columns = Columns([name for name in names if name not in left_out], rows, is_stacked=True)
        if columns.width <= width:
            return columns, left_out
    return None, []


def not_shown(names: Sequence[str]) -> str:
    """Return the footer that lists the dropped columns."""
    return f"(not shown: {', '.join(names)}; use a wider terminal or -o json)"


def block_lines(names: Sequence[str], rows: Sequence[Row]) -> list[str]:
    """Format each row as a block of name and value lines, with a blank line between rows."""
    name_width = max(map(len, names))
    blocks = [[f"{name:<{name_width}}{_GAP}{cell(row.get(name))}" for name in names] for row in rows]
    return [line for number, block in enumerate(blocks) for line in ([""] if number else []) + block]


def flowing_lines(parts: Iterable[str], *, width: int | None = None) -> list[str]:
    """Join short texts into lines, wrapping at `width`."""
    lines: list[str] = []
    for part in parts:
        if lines and (width is None or len(lines[-1]) + 3 + len(part) <= width):
            lines[-1] += f"   {part}"
        else:
            lines.append(part)
    return lines


def json_lines(rows: Iterable[Row]) -> list[str]:
    return [json.dumps(row, ensure_ascii=False) for row in rows]


def lines_of(output: str, names: Sequence[str], rows: Sequence[Row], *, dispensable: Sequence[str] = ()) -> list[str]:
    """Format rows as `-o` specifies. A table shows only the columns in `names`."""
    return json_lines(rows) if output == JSON else table_lines(names, rows, dispensable=dispensable, width=terminal_width())
