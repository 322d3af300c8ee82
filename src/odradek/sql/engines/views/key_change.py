"""Stops a view before a repair deletes its rows because the source table has another key. See `odradek.changes.key_changes`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress

from odradek.changes.catalog import ROW_KEY
from odradek.changes.key_changes import new_key_of
from odradek.sql.errors import FormatError, IncompleteChange
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.rows.change_rows import ChangeRows
from odradek.streams.records import RawRecord


class KeyChanged(IncompleteChange):
    """`timestamp_ms` is that of the delete."""

    def __init__(self, source: Source, new_key: Sequence[str], timestamp_ms: int) -> None:
        shown = "the whole row" if ROW_KEY in new_key else f"({', '.join(new_key)})"
        remedy = (
            "Unless it is planned again automatically, replace it" if source.upstream else "Recreate the table and its views with that key"
        )
        super().__init__(
            f"The source's key is {shown}, which is not the PRIMARY KEY that this view has for {source.name}. "
            f"The view has stopped before deleting its rows. {remedy}, or revert the migration."
        )
        self.source = source
        self.timestamp_ms = timestamp_ms


def last_use_of_key_ms(source: Source, formats: Formats, records: Iterable[RawRecord]) -> int:
    """The latest time at which these records show that the table had the declared key, or -1. This may block on the registry."""
    rows = ChangeRows(source, formats, (), lambda record, error: None)
    latest_ms = -1
    for record in records:
        with suppress(FormatError, IncompleteChange):
            has_declared_key = not isinstance(rows.read(record)[0], bytes)
            if has_declared_key and not new_key_of(record.headers):
                latest_ms = max(latest_ms, record.timestamp_ms)
    return latest_ms
