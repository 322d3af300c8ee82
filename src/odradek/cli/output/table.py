"""How rows are shown: in aligned columns for people, as one JSON object a line for programs.

The names of the columns are the keys of the objects. Numbers stand to the right; what there is not is a `-` in a table and null in JSON.

On a terminal a table is as wide as there is room: first the headings are stacked, then dispensable columns are left out,
and at last each row becomes a block of lines. A pipe or a file gets every column in one line, whatever a terminal would have shown.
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
    """Columns of these names, as wide as `rows` need them; what comes later may stick out."""

    def __init__(self, names: Sequence[str], rows: Sequence[Row], *, is_stacked: bool = False) -> None:
        """With `is_stacked`, each word of a name stands on a line of its own."""
        self.names = list(names)
        self._headings = {name: name.split("_") if is_stacked else [name] for name in names}
        self._widths = {name: max(map(len, self._headings[name] + [cell(row.get(name)) for row in rows])) for name in names}
        self._numbers = {name for name in names if all(isinstance(row.get(name), int | None) for row in rows)}

    @property
    def width(self) -> int:
        return sum(self._widths.values()) + len(_GAP) * (len(self.names) - 1)

    def headings(self) -> list[str]:
        """One line, or several where names are stacked."""
        # Short names stand at the bottom, above their values.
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
    """A value as it stands in a table."""
    if value is None:
        return "-"
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return text if len(text) <= _SHOWN_CHARACTERS_MAX else f"{text[:_SHOWN_CHARACTERS_MAX]}… ({len(text)} characters)"


def terminal_width() -> int | None:
    """The width of the terminal; None where stdout is not one."""
    return terminal_columns() if sys.stdout.isatty() else None


def table_lines(names: Sequence[str], rows: Sequence[Row], *, dispensable: Sequence[str] = (), width: int | None = None) -> list[str]:
    """A table of all rows with its heading, no wider than `width`; `dispensable` columns are left out before it becomes blocks."""
    columns, left_out = fitting_columns(names, rows, dispensable=dispensable, width=width)
    if columns is None:
        return block_lines(names, rows)
    return [*columns.headings(), *map(columns.line, rows), *([not_shown(left_out)] if left_out else [])]


def fitting_columns(
    names: Sequence[str], rows: Sequence[Row], *, dispensable: Sequence[str], width: int | None
) -> tuple[Columns | None, list[str]]:
    """Columns that are no wider than `width`, and the names of those that had to be left out; None where no table fits."""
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
    """The line below a table that lacks columns."""
    return f"(not shown: {', '.join(names)}; a wider terminal or -o json has it)"


def block_lines(names: Sequence[str], rows: Sequence[Row]) -> list[str]:
    """Each row as lines of a name and a value, with an empty line between two rows."""
    name_width = max(map(len, names))
    blocks = [[f"{name:<{name_width}}{_GAP}{cell(row.get(name))}" for name in names] for row in rows]
    return [line for number, block in enumerate(blocks) for line in ([""] if number else []) + block]


def flowing_lines(parts: Iterable[str], *, width: int | None = None) -> list[str]:
    """Short texts one after the other, in as many lines as `width` makes necessary."""
    lines: list[str] = []
    for part in parts:
        if lines and (width is None or len(lines[-1]) + 3 + len(part) <= width):
            lines[-1] += f"   {part}"
        else:
            lines.append(part)
    return lines


def json_lines(rows: Iterable[Row]) -> list[str]:
    """A line for each row."""
    return [json.dumps(row, ensure_ascii=False) for row in rows]


def lines_of(output: str, names: Sequence[str], rows: Sequence[Row], *, dispensable: Sequence[str] = ()) -> list[str]:
    """The rows as `-o` wants them; only what is in `names` stands in a table."""
    return json_lines(rows) if output == JSON else table_lines(names, rows, dispensable=dispensable, width=terminal_width())
