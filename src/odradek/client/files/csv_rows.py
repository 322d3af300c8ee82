"""Reads CSV as spreadsheets save it: with any common delimiter or line ending, a `sep=;` line, blank rows and trailing empty columns.

Cells stay strings, because 007 may or may not be a number. Ambiguous input, such as an unclosed quote or a cell without a column name, is
rejected with its line number.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final

from odradek.base.errors import InvalidInput, invalid_line

_DELIMITERS: Final = ",;\t|"
_QUOTED: Final = re.compile(r'"[^"]*"')
_EXCELS_DELIMITER: Final = re.compile(r"sep=(.)\s*", re.IGNORECASE)
# Larger than any record, so a longer cell must be missing its closing quote.
_CELL_CHARACTERS_MAX: Final = 64 << 20


def rows_in(lines: Iterable[bytes], name: str) -> Iterator[dict[str, str]]:
    """Yield the data rows, keyed by the column names in the first row.

    Raises:
        InvalidInput: a line is not a valid row.
    """
    csv.field_size_limit(_CELL_CHARACTERS_MAX)
    texts = _texts(lines, name)
    blank_count, head = _next_line(texts)
    given = _EXCELS_DELIMITER.fullmatch(head)
    if given is not None:
        more, head = _next_line(texts)
        blank_count += more + 1
    bare_head = _QUOTED.sub("", head)
    delimiter = max(_DELIMITERS, key=bare_head.count) if given is None else given[1]
    # In `id, name` the space is not part of the cell, and a quote after it opens a quoted cell.
    has_spaces = 0 < bare_head.count(delimiter) == bare_head.count(delimiter + " ")
    rows = csv.reader(chain([head], texts), delimiter=delimiter, skipinitialspace=has_spaces, strict=True)
    try:
        names = _without_empty_end(next(rows, []))
        if not names:
            raise InvalidInput(f"{name} has no table", "its first row must name the columns")
        if len(set(names)) < len(names) or "" in names:
            what = f"the first row must name each column once, but is {head.strip()[:80]!r}"
            raise InvalidInput(f"{name}: {what}", "remove any lines above the header row")
        for cells in rows:
            if len(cells) > len(names):
                cells = cells[: max(len(names), len(_without_empty_end(cells)))]
            if len(cells) > len(names):
                raise invalid_line(
                    name,
                    blank_count + rows.line_num,
                    f"has {len(cells)} cells, and the first row names {len(names)}: {', '.join(names)[:80]}",
                    "quote cells that contain the delimiter, and remove any lines above the header row",
                )
            if any(cell.strip() for cell in cells):
                yield dict(zip(names, cells, strict=False))
    except csv.Error as error:
        raise invalid_line(
            name, blank_count + rows.line_num, f"is not valid CSV: {error}", 'write a quote inside quotes twice: "5"" wide"'
        ) from error


def _texts(lines: Iterable[bytes], name: str) -> Iterator[str]:
    # Classic Mac OS ends lines with a carriage return. Line ends are kept, because they can be part of a quoted cell.
    for number, line in enumerate((part for one in lines for part in one.splitlines(keepends=True)), 1):
        try:
            yield line.decode()
        except UnicodeDecodeError as error:
            raise invalid_line(name, number, "is not UTF-8 text", 'save the file as "CSV UTF-8"') from error


def _next_line(texts: Iterator[str]) -> tuple[int, str]:
    """Return the number of blank lines skipped and the next non-blank line."""
    for blank_count, text in enumerate(texts):
        if text.strip():
            return blank_count, text
    return 0, ""


def _without_empty_end(cells: list[str]) -> list[str]:
    """Drop trailing empty cells, which spreadsheets save for columns that once had content."""
    names = [cell.strip() for cell in cells]
    while names and not names[-1]:
        names.pop()
    return names
