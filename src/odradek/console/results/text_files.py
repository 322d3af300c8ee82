"""Writes a result as CSV or JSON Lines. The values have the text that `odradek sql` prints."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import tzinfo
from typing import Protocol, final

from odradek.console.view.csv_cells import csv_line, text_cell
from odradek.sql.json_values import encode, row_to_json
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row
from odradek.sql.shell.output import json_line_of


class ResultFile(Protocol):
    """The methods block, and raise Failure."""

    def write(self, rows: Sequence[Row]) -> bytes:
        """Add rows, and return the next part of the file, which can be empty."""

    def finish(self) -> Iterator[bytes]:
        """Yield the rest of the file."""


@final
class JsonLinesFile:
    def __init__(self, columns: Sequence[Column], zone: tzinfo) -> None:
        self._line = json_line_of(columns, zone)

    def write(self, rows: Sequence[Row]) -> bytes:
        return "".join(f"{self._line(row)}\n" for row in rows).encode()

    def finish(self) -> Iterator[bytes]:
        yield from ()


@final
class CsvFile:
    def __init__(self, columns: Sequence[Column], zone: tzinfo) -> None:
        self._convert = row_to_json(columns, zone)
        self._unsent_header = csv_line(text_cell(column.name) for column in columns)

    def write(self, rows: Sequence[Row]) -> bytes:
        header, self._unsent_header = self._unsent_header, b""
        return header + b"".join(csv_line(map(_cell, self._convert(row))) for row in rows)

    def finish(self) -> Iterator[bytes]:
        yield self._unsent_header


def _cell(value: object) -> str:
    if value is None:
        return ""
    if isinstance(value, str):
        return text_cell(value)
    text = encode(value).decode()
    return text_cell(text) if isinstance(value, list | tuple | dict) else text
