"""Prints results as they arrive: as a table, or as one JSON object per line."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from datetime import tzinfo
from typing import Any, Final

from odradek.sql.answers import with_shown_names
from odradek.sql.client.result import Result
from odradek.sql.json_values import encode, row_to_json
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import NUMERIC, Row, is_number
from odradek.sql.results import Tombstone

# The column widths of a finite result fit this many of its first rows.
_MEASURED_ROWS: Final = 1_000
_LIVE_WIDTH_MIN: Final = 10
_WIDTH_MAX: Final = 80
# Records are untrusted, so their control characters must not reach a terminal.
_ESCAPES: Final = {code: f"\\x{code:02x}" for code in (*range(0x20), *range(0x7F, 0xA0))} | {ord("\n"): " ", ord("\t"): " "}
# The JSON encoder escapes only the control characters below 0x20.
_JSON_ESCAPES: Final = {code: f"\\u{code:04x}" for code in range(0x7F, 0xA0)}


def printable(message: str) -> str:
    """Escape the control characters of a message, which can quote a record or a field name. Line breaks are kept."""
    return "\n".join(line.translate(_ESCAPES) for line in message.split("\n"))


def print_result(result: Result, output: str, before_output: Callable[[], None]) -> None:
    """`before_output` removes a progress line."""
    warned = 0

    def warn() -> None:
        nonlocal warned
        for warning in result.warnings[warned:]:
            print(f"warning: {warning.translate(_ESCAPES)}", file=sys.stderr)
            warned += 1

    def write(lines: Sequence[str]) -> None:
        before_output()
        sys.stdout.write("".join(f"{line}\n" for line in lines))
        sys.stdout.flush()
        if result.is_push:
            warn()

    if result.is_text:
        for batch in result.raw_batches():
            write([line.translate(_ESCAPES) for (line,) in batch])
    elif output == "json":
        _print_json(result, write)
    elif result.columns:
        _print_table(result, write)
    elif result.message:
        write([printable(result.message)])
    before_output()
    warn()


def _json_line(value: object) -> str:
    text = encode(value).decode()
    return text if text.isprintable() else text.translate(_JSON_ESCAPES)


def _print_json(result: Result, write: Callable[[Sequence[str]], None]) -> None:
    if result.entity is not None:
        write([_json_line(with_shown_names(result.entity))])
        return
    line = json_line_of(result.columns, result.zone)
    for batch in result.raw_batches():
        if batch:
            write(list(map(line, batch)))


def json_line_of(columns: Sequence[Column], zone: tzinfo) -> Callable[[Row], str]:
    """Return the function that formats a row as a JSON object."""
    convert, names = row_to_json(columns, zone), [column.name for column in columns]

    def line(row: Row) -> str:
        values = dict(zip(names, convert(row), strict=True))
        return _json_line(values | {"_tombstone": True} if type(row) is Tombstone else values)

    return line


def _cell(value: Any, null: str) -> str:
    return null if value is None else (value if isinstance(value, str) else encode(value).decode()).translate(_ESCAPES)


def _print_table(result: Result, write: Callable[[Sequence[str]], None]) -> None:
    convert, names = row_to_json(result.columns, result.zone), [_cell(name, "") for name in result.names]
    aligners = [str.rjust if is_number(column.type) or column.type == NUMERIC else str.ljust for column in result.columns]
    null = "NULL" if result.entity is None else ""
    widths: list[int] = []
    waiting: list[list[str]] = []

    def flush() -> None:
        if not widths:
            least = _LIVE_WIDTH_MIN if result.is_push else 0
            widths.extend(min(max(least, *map(len, cells)), _WIDTH_MAX) for cells in zip(names, *waiting, strict=True))
            waiting.insert(0, names)
        write(["  ".join(align(cell, width) for align, cell, width in zip(aligners, row, widths, strict=True)).rstrip() for row in waiting])
        waiting.clear()

    for batch in result.raw_batches():
        waiting += ([_cell(value, "<TOMBSTONE>" if type(row) is Tombstone else null) for value in convert(row)] for row in batch)
        if result.is_push or len(waiting) >= _MEASURED_ROWS:
            flush()
    flush()
