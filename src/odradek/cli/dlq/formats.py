"""Formats the rows of the `dlq` commands. Their text comes from records, so a table escapes its control characters."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final

from odradek.cli.output.report import Report, listing
from odradek.cli.output.table import JSON, Row, cell

# The last second of the year 9999.
_TIMESTAMP_MS_MAX: Final = 253_402_300_799_000


def time_text(timestamp_ms: int | None) -> str | None:
    if timestamp_ms is None or not 0 <= timestamp_ms <= _TIMESTAMP_MS_MAX:
        return None
    return datetime.fromtimestamp(timestamp_ms // 1_000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def records_text(count: int) -> str:
    return "1 record" if count == 1 else f"{count:,} records"


def printable(text: str) -> str:
    return "".join(character if character.isprintable() else repr(character)[1:-1] for character in text)


def rows_report(output: str, columns: Sequence[str], rows: Sequence[Row], *, none: str, dispensable: Sequence[str] = ()) -> Report:
    if output != JSON:
        rows = [{name: _table_value(row[name]) for name in columns} for row in rows]
    return listing(output, columns, rows, none=none, dispensable=dispensable)


def _table_value(value: object) -> object:
    return value if isinstance(value, int | None) else printable(cell(value))
