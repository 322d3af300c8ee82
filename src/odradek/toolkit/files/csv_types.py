"""Infers the types of a CSV file's columns from all its rows, which wait in a temporary file meanwhile.

A column gets a type only if one reading fits all its cells. If two readings fit and disagree, as for 1,234 or 01/02/2026, the other columns
decide. If they cannot, the file is rejected before any row is returned.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from tempfile import TemporaryFile
from typing import Final, final

from odradek.base.errors import invalid_line
from odradek.toolkit.files.csv_rows import CsvOptions, Row
from odradek.toolkit.files.csv_spellings import DATE_ORDERS, DECIMAL_SEPARATORS, looks_like_date, readings

# In a column of text, these stay text.
_NULLS: Final = frozenset({"", "na", "n/a", "#n/a", "nan", "null", "none", "\\n", "-"})
_AMOUNT: Final = re.compile(r"[-+(]?[$€£¥]? ?-?\d[\d.,' \uff0e]*\s?[%$€£¥]?[-)]?")
_IP_ADDRESS: Final = re.compile(r"\.".join([r"(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)"] * 4))
# 12E3 and INF are numbers only among other numbers, unlike 1.2E3, 1E+3 and 1e3.
_CODE: Final = re.compile(r"\d+E\d+|(?i:inf|infinity)")
_SAMPLE_CELLS_MAX: Final = 100
_encode: Final = json.JSONEncoder(ensure_ascii=False).encode


@final
class _Column:
    def __init__(self, possible: Mapping[str, Callable[[str], str | None]]) -> None:
        # The readings that fit all cells so far.
        self.possible = dict(possible)
        self.has_values = self.has_null_markers = False
        self.has_only_addresses = self.has_only_codes = True
        self._all = possible
        # Among the first cells: how many have any type, less those that have none.
        self._typed_lead, self._sample_count = 0, 0
        self.with_fractions: set[str] = set()
        # The line and the text of the first cell on which the readings disagree, and of the one that made the column text.
        self.ambiguous: tuple[int, str] | None = None
        self.odd: tuple[int, str] | None = None

    def add(self, line: int, cell: str) -> None:
        if cell.lower() in _NULLS:
            self.has_null_markers = True
            return
        if self._sample_count < _SAMPLE_CELLS_MAX:
            self._sample_count += 1
            is_typed = any(read(cell) for read in self._all.values()) or _AMOUNT.fullmatch(cell) or looks_like_date(cell)
            self._typed_lead += 1 if is_typed else -1
        if not self.possible:
            return
        results = {name: found for name, read in self.possible.items() if (found := read(cell)) is not None}
        if len(results) < len(self.possible):
            self.possible = {name: self.possible[name] for name in results}
        if not results and not (cell.isdigit() and cell.startswith("0")):
            self.odd = line, cell
        if self.ambiguous is None and len(set(results.values())) > 1:
            self.ambiguous = line, cell
        self.with_fractions.update(name for name, text in results.items() if not text.lstrip("-").isdigit())
        self.has_values = True
        self.has_only_addresses = self.has_only_addresses and _IP_ADDRESS.fullmatch(cell) is not None
        self.has_only_codes = self.has_only_codes and _CODE.fullmatch(cell) is not None

    @property
    def looks_typed(self) -> bool:
        return self._typed_lead >= 0

    def spellings(self, cell: str) -> tuple[str, str]:
        """Return the cell in its standard spelling, and as JSON."""
        if not self.possible:
            return cell, _encode(cell)
        if not self.has_values:
            return cell, _encode(cell.strip() or None)
        name, read = next(iter(self.possible.items()))
        if (text := read(cell.strip())) is None:
            return "", "null"
        if name in DATE_ORDERS or text.endswith("Infinity"):
            return text, f'"{text}"'
        # Tools that infer types from the first records must see a fraction in those too.
        return text, f"{text}.0" if name in self.with_fractions and text.lstrip("-").isdigit() else text


def typed_rows(rows: Iterable[Row], name: str, options: CsvOptions, on_note: Callable[[str], None]) -> Iterator[tuple[dict[str, str], str]]:
    """Yield each row's cells in their standard spelling, and the row as typed JSON. Raises InvalidInput."""
    possible, delimiter = readings(options.decimal_separator, options.date_order), ","
    columns: dict[str, _Column] = defaultdict(lambda: _Column(possible))
    with TemporaryFile("w+", encoding="utf-8", newline="\n") as waiting:
        for row in rows:
            delimiter = row.delimiter
            waiting.write(_encode(row.cells) + "\n")
            for title, cell in row.cells.items():
                columns[title].add(row.line, cell.strip())
        for title, column in columns.items():
            # With a decimal comma, 192.168.100.200 is also a number.
            if column.possible and column.has_values and (column.has_only_addresses or column.has_only_codes):
                column.possible, kind = {}, "codes" if column.has_only_codes else "IP addresses"
                on_note(f"{name}: the column {title!r} stays text because all its cells look like {kind}")
        _decide(columns, name, delimiter)
        for title, column in columns.items():
            if column.odd is not None and column.looks_typed:
                line, cell = column.odd
                remedy = "; if it is a date, set --date-order" if looks_like_date(cell) and options.date_order is None else ""
                on_note(f"{name}: the column {title!r} stays text because of {cell[:40]!r} in line {line:,}{remedy}")
        if with_markers := [repr(title) for title, one in columns.items() if one.has_null_markers and not one.possible]:
            on_note(f"{name}: empty cells and markers such as NA stay text in {', '.join(with_markers)}; in SQL, omit them with NULLIF")
        waiting.seek(0)
        keys = {title: _encode(title) for title in columns}
        for cells in map(json.loads, waiting):
            spelled = [(title, *columns[title].spellings(cell)) for title, cell in cells.items()]
            yield {title: text for title, text, _ in spelled}, "{" + ", ".join(f"{keys[title]}: {one}" for title, _, one in spelled) + "}"


def _decide(columns: Mapping[str, _Column], name: str, delimiter: str) -> None:
    certain = {reading for one in columns.values() if len(one.possible) == 1 for reading in one.possible}
    for title, column in columns.items():
        if len(column.possible) < 2 or column.ambiguous is None:
            continue
        (line, cell), is_number = column.ambiguous, DECIMAL_SEPARATORS[0] in column.possible
        chosen = certain & column.possible.keys()
        # Locales with a decimal comma use another delimiter, and those that write a date with dots start with the day.
        if not chosen and is_number and "." in cell and delimiter == "," and len(columns) > 1:
            chosen = {"."}
        elif not chosen and not is_number and "." in cell[:3]:
            chosen = {"dmy"}
        if len(chosen) != 1:
            meanings = " or ".join(str(read(cell)) for read in column.possible.values())
            remedy = "set --decimal . or --decimal ," if is_number else "set --date-order dmy or --date-order mdy"
            raise invalid_line(name, line, f"has {cell!r} in the column {title!r}, which can mean {meanings}", remedy)
        column.possible = {one: column.possible[one] for one in chosen}


def numeric_columns(cells: Mapping[str, str]) -> list[str]:
    possible = readings(None, None)
    return [title for title, cell in cells.items() if any(possible[one](cell.strip()) for one in DECIMAL_SEPARATORS)]
