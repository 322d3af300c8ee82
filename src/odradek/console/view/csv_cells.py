"""Writes the cells of a CSV file so that a spreadsheet cannot take a user's text for a formula."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

# A spreadsheet treats a cell that starts with it as text. A reader removes one to get the original.
TEXT_MARK: Final = "'"
# Spreadsheets evaluate a cell that starts with one of these, also in their full-width forms.
_FORMULA_STARTS: Final = tuple("=+-@＝＋－＠")


def text_cell(text: str, *, is_marked: bool = False) -> str:
    """Quoting all text keeps a semicolon or a tab from starting a new cell, and distinguishes an empty text from null."""
    is_risky = text.lstrip().startswith(_FORMULA_STARTS) or not text[:1].isprintable()
    mark = TEXT_MARK if is_marked or is_risky or text.startswith(TEXT_MARK) else ""
    return '"' + mark + text.replace('"', '""') + '"'


def csv_line(cells: Iterable[str]) -> bytes:
    """Each cell is a number, the result of `text_cell`, or empty for null."""
    return (",".join(cells) + "\r\n").encode(errors="backslashreplace")
