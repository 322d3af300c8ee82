"""Rows of a table in CSV as spreadsheets save it: any delimiter, `sep=;` in front, blank rows, empty columns at the end, line ends of any
system. Cells stay text: nobody knows whether 007 is a number.

Whatever could be taken for something else than was meant is refused with its line: a quote that never ends, cells without a name.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final

from odradek.cli.common.input_error import mistake
from odradek.cli.problems import CommandFailed, ExitCode

_DELIMITERS: Final = ",;\t|"
_QUOTED: Final = re.compile(r'"[^"]*"')
_EXCELS_DELIMITER: Final = re.compile(r"sep=(.)\s*", re.IGNORECASE)
# More than a record can hold: what is longer has lost its closing quote.
_CELL_CHARACTERS_MAX: Final = 64 << 20


def rows_in(lines: Iterable[bytes], name: str) -> Iterator[dict[str, str]]:
    """The rows below the first one, which names their columns.

    Raises:
        CommandFailed: a line is no row of the table.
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
    # `id, name`: the space is no part of a cell, and a quote behind it begins one.
    has_spaces = 0 < bare_head.count(delimiter) == bare_head.count(delimiter + " ")
    rows = csv.reader(chain([head], texts), delimiter=delimiter, skipinitialspace=has_spaces, strict=True)
    try:
        names = _without_empty_end(next(rows, []))
        if not names:
            raise CommandFailed(f"{name} has no table", help_line="its first row names the columns", code=ExitCode.WRONG_USAGE)
        if len(set(names)) < len(names) or "" in names:
            what = f"the first row has to name each column once, and is {head.strip()[:80]!r}"
            raise CommandFailed(f"{name}: {what}", help_line="remove what stands above the names", code=ExitCode.WRONG_USAGE)
        for cells in rows:
            if len(cells) > len(names):
                cells = cells[: max(len(names), len(_without_empty_end(cells)))]
            if len(cells) > len(names):
                raise mistake(
                    name,
                    blank_count + rows.line_num,
                    f"has {len(cells)} cells, and the first row names {len(names)}: {', '.join(names)[:80]}",
                    "quote cells with delimiters, and remove what stands above the names of the columns",
                )
            if any(cell.strip() for cell in cells):
                yield dict(zip(names, cells, strict=False))
    except csv.Error as error:
        raise mistake(
            name, blank_count + rows.line_num, f"is not valid CSV: {error}", 'write a quote inside quotes twice: "5"" wide"'
        ) from error


def _texts(lines: Iterable[bytes], name: str) -> Iterator[str]:
    for number, line in enumerate(lines, 1):
        try:
            text = line.decode()
        except UnicodeDecodeError as error:
            raise mistake(name, number, "is not UTF-8 text", 'save the file as "CSV UTF-8"') from error
        if "\r" in text:
            # Of a Macintosh, or of several systems.
            yield from (part + "\n" for part in text.split("\r"))
        else:
            yield text + "\n"


def _next_line(texts: Iterator[str]) -> tuple[int, str]:
    """The next line that is not blank, and how many blank ones stood before it."""
    for blank_count, text in enumerate(texts):
        if text.strip():
            return blank_count, text
    return 0, ""


def _without_empty_end(cells: list[str]) -> list[str]:
    """Spreadsheets save columns that once had something."""
    names = [cell.strip() for cell in cells]
    while names and not names[-1]:
        names.pop()
    return names
