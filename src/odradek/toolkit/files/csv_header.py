"""Finds the header row and the delimiter of a CSV file, below any titles and comments.

A line is skipped only if it is a comment or is narrower than the header, and only if the rows after the header fit it. Otherwise the first
line is the header, so that a malformed row is reported instead of taken for one.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

DELIMITERS: Final = ",;\t|"
# Comments do not count.
TITLES_MAX: Final = 10
_QUOTED: Final = re.compile(r'"[^"]*"')
# A number or a date. A year can name a column.
_DATA: Final = re.compile(r"(?!(?:19|20)\d\d$)[-+]?\d[\d.,:/ -]*")


class Dialect(NamedTuple):
    delimiter: str
    # In `id, name` the space is not part of the cell, and a quote after it opens a quoted cell.
    skipinitialspace: bool


def dialect_of(line: str, given: str | None) -> Dialect:
    bare = _QUOTED.sub("", line)
    delimiter = given or max(DELIMITERS, key=bare.count)
    return Dialect(delimiter, 0 < bare.count(delimiter) == bare.count(delimiter + " "))


def fitting_delimiters(lines: Sequence[str]) -> list[str]:
    """The delimiters that split the first line, and give each of the others as many cells."""
    unquoted_header = _QUOTED.sub("", lines[0])

    def fits(delimiter: str) -> bool:
        rows = csv.reader(lines, **dialect_of(lines[0], delimiter)._asdict())
        return len({len(row) for row in rows}) == 1

    return [delimiter for delimiter in DELIMITERS if len(lines) > 1 and delimiter in unquoted_header and fits(delimiter)]


def is_blank(line: str) -> bool:
    return not line.strip().strip(DELIMITERS + '" ')


def without_empty_end(cells: list[str]) -> list[str]:
    """Drop trailing empty cells, which spreadsheets save for columns that once had content."""
    names = [cell.strip() for cell in cells]
    while names and not names[-1]:
        names.pop()
    return names


def header_index(lines: Sequence[str], given: str | None, after_blank: Collection[int]) -> int:
    """`lines` are the first non-blank lines, and `after_blank` indexes those below a blank one. `given` is from a `sep=` line."""
    start = next((index for index in range(len(lines) - 1) if not _is_comment(lines[index], lines[index + 1], given)), len(lines) - 1)
    for index in range(start, min(len(lines) - 1, start + TITLES_MAX + 1)):
        dialect = dialect_of(lines[index], given)
        head, *rows = csv.reader(lines[index:], **dialect._asdict())
        names = without_empty_end(head)
        if len(names) < 2 or "" in names or len(set(names)) < len(names) or any(len(without_empty_end(one)) > len(names) for one in rows):
            continue
        if index == start:
            if any(len(one) > 1 for one in rows):
                return start
            continue
        titles = (_cells(one, dialect) for one in lines[start:index] if not one.startswith("#"))
        is_widest = all(sum(map(bool, one)) < len(names) for one in titles)
        # `Smith, John` is more likely a cell of a single column that lacks its quotes.
        is_data = any(map(_DATA.fullmatch, names)) or (len(names) == 2 and dialect.skipinitialspace)
        # Among rows of text, only a blank line distinguishes a title of several cells from a header that lacks a name.
        has_typed_rows = 2 * sum(any(map(_DATA.fullmatch, row)) for row in rows) > len(rows)
        if not has_typed_rows and index not in after_blank and _may_be_header(lines[index - 1], dialect):
            continue
        if is_widest and not is_data and 2 * sum(len(one) >= len(names) for one in rows) > len(rows):
            return index
    return start


def _may_be_header(line: str, dialect: Dialect) -> bool:
    """A spreadsheet pads a title with empty cells, and prose has a space after each comma."""
    cells = _cells(line, dialect)
    is_prose = dialect_of(line, dialect.delimiter) != dialect
    return len(cells) > 1 and all(cells) and not is_prose and not line.startswith("#")


def _cells(line: str, dialect: Dialect) -> list[str]:
    return next(csv.reader([line], **dialect._asdict()))


def _is_comment(line: str, following: str, given: str | None) -> bool:
    """A header can start with `#` too, as in `#,name`. It then has the shape of the next line."""
    if not line.startswith("#"):
        return False
    dialect = dialect_of(line, given)
    names = without_empty_end(_cells(line, dialect))
    if len(names) == 1:
        return line.startswith(("# ", "##")) or following.startswith("#") or len(_cells(following, dialect_of(following, given))) > 1
    if following.startswith("# ") or dialect != dialect_of(following, dialect.delimiter):
        return True
    return not len(without_empty_end(cells := _cells(following, dialect))) <= len(names) <= len(cells)
