"""Reads CSV as spreadsheets save it: with any common delimiter or line ending, a `sep=;` line, blank rows and trailing empty columns.

Cells stay strings, because 007 may or may not be a number. Ambiguous input, such as an unclosed quote or a cell without a column name, is
rejected with its line number.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Callable, Iterable, Iterator
from io import BufferedReader
from itertools import chain
from typing import Final, NamedTuple

from odradek.base.errors import InvalidInput, invalid_line
from odradek.toolkit.files.csv_header import DELIMITERS, dialect_of, fitting_delimiters, header_index, is_blank, without_empty_end

# The most lines that are searched for the header, and the most that are read ahead after the comments.
HEAD_LINES_MAX: Final = 10_000
SAMPLE_LINES_MAX: Final = 50
_EXCELS_DELIMITER: Final = re.compile(r"sep=(.)\s*", re.IGNORECASE)
_DECIMAL_COMMA: Final = re.compile(r"[+-]?\d[\d.]{0,40},\d{1,40}")
# Larger than any record, so a longer cell must be missing its closing quote.
_CELL_CHARACTERS_MAX: Final = 64 << 20


class CsvOptions(NamedTuple):
    """None is detected. `header_line` counts from 1."""

    header_line: int | None = None
    infers_types: bool = False
    decimal_separator: str | None = None
    date_order: str | None = None


class Row(NamedTuple):
    """`cells` is keyed by the column names."""

    line: int
    cells: dict[str, str]
    delimiter: str


def rows_in(file: BufferedReader, name: str, header_line: int | None, on_note: Callable[[str], None]) -> Iterator[Row]:
    """Yield the data rows.

    Raises:
        InvalidInput: a line is not a valid row.
    """
    csv.field_size_limit(_CELL_CHARACTERS_MAX)
    # A pipe's first rows must not wait for later ones.
    arrived_count = len(file.peek().splitlines())
    texts = _texts(file)
    head_lines = _head(texts, arrived_count, header_line or 0)
    filled = [index for index, text in enumerate(head_lines) if not is_blank(text)]
    given = _EXCELS_DELIMITER.fullmatch(head_lines[filled[0]]) if filled else None
    delimiter, filled = (None, filled) if given is None else (given[1], filled[1:])
    if not filled or (header_line or 0) > len(head_lines):
        raise InvalidInput(f"{name} has no table", "its first row must name the columns")
    skipped_count = header_line - 1 if header_line else _detected_header(head_lines, filled, delimiter)
    head = head_lines[skipped_count]
    if not header_line and skipped_count > filled[0]:
        on_note(f"{name}: skipped the lines above the header {head.strip()[:60]!r} in line {skipped_count + 1}; --header-line sets another")
    sample = [head, *(head_lines[index] for index in filled if index > skipped_count)]
    dialect = dialect_of(head, delimiter or _detected_delimiter(name, sample))
    rows = csv.reader(chain(head_lines[skipped_count:], texts), strict=True, **dialect._asdict())
    try:
        names = without_empty_end(next(rows, []))
        if not names:
            raise InvalidInput(f"{name} has no table", "its first row must name the columns")
        if len(set(names)) < len(names) or "" in names:
            what = f"the first row must name each column once, but is {head.strip()[:80]!r}"
            raise InvalidInput(f"{name}: {what}", "if the header is further down, set --header-line")
        has_short_row = False
        for cells in rows:
            if len(cells) > len(names):
                cells = cells[: max(len(names), len(without_empty_end(cells)))]
            if len(cells) > len(names):
                raise invalid_line(
                    name,
                    skipped_count + rows.line_num,
                    f"has {len(cells)} cells, and the first row names {len(names)}: {', '.join(names)[:80]}",
                    _advice_for_extra_cells(cells, len(names), dialect.delimiter),
                )
            if any(cell.strip() for cell in cells):
                if len(cells) < len(names) and not has_short_row:
                    has_short_row = True
                    on_note(
                        f"{name}: line {skipped_count + rows.line_num:,} has only {len(cells)} of {len(names)} cells; such rows are loaded"
                    )
                yield Row(skipped_count + rows.line_num, dict(zip(names, cells, strict=False)), dialect.delimiter)
    except csv.Error as error:
        raise invalid_line(
            name, skipped_count + rows.line_num, f"is not valid CSV: {error}", 'write a quote inside quotes twice: "5"" wide"'
        ) from error


def _detected_header(lines: list[str], filled: list[int], delimiter: str | None) -> int:
    """Return its index. `filled` indexes the lines that are not blank."""
    after_blank = {position for position, index in enumerate(filled) if index > 0 and is_blank(lines[index - 1])}
    return filled[header_index([lines[index] for index in filled], delimiter, after_blank)]


def _detected_delimiter(name: str, sample: list[str]) -> str | None:
    """None leaves the choice to the header. Raises InvalidInput if several delimiters fit, as in `Price, EUR;Item` and `1,50;Tea`."""
    fitting = fitting_delimiters(sample)
    if len(fitting) > 1:
        choices = " or ".join(repr(delimiter) for delimiter in fitting)
        raise InvalidInput(f"{name}: the delimiter could be {choices}", "add a first line that names it, such as sep=;")
    return fitting[0] if fitting else None


def _advice_for_extra_cells(cells: list[str], column_count: int, delimiter: str) -> str:
    if column_count == 1 and _DECIMAL_COMMA.fullmatch(number := delimiter.join(cells).strip()):
        return f"{number} looks like a number with a decimal comma: quote such cells, or add the line sep=; above the header"
    return "quote cells that contain the delimiter, or set --header-line if the header is further down"


def _texts(lines: Iterable[bytes]) -> Iterator[str]:
    # Classic Mac OS ends lines with a carriage return. Line ends are kept, because they can be part of a quoted cell.
    return (part.decode() for line in lines for part in line.splitlines(keepends=True))


def _head(texts: Iterator[str], arrived_count: int, count_min: int) -> list[str]:
    """Read the comments and at least two rows, or three if the first may be a title."""
    lines, rows = [], []
    for text in texts:
        lines.append(text)
        if not is_blank(text) and not text.startswith("#"):
            rows.append(text)
        has_enough = len(rows) >= (2 if rows and any(one in rows[0] for one in DELIMITERS) else 3) and len(lines) >= arrived_count
        if len(lines) >= count_min and (has_enough or len(rows) >= SAMPLE_LINES_MAX or len(lines) >= HEAD_LINES_MAX):
            break
    return lines
