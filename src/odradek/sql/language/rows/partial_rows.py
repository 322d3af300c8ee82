"""Reads single columns of an unreadable record. If those fail a query's condition, the rest of the record cannot matter."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from odradek.sql.errors import FormatError
from odradek.sql.language.catalog.model import PSEUDO_NAMES, Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.rows.source_rows import key_reader, record_reader, source_columns
from odradek.sql.language.types.sql_types import Row
from odradek.streams.records import RawRecord

PartialReader = Callable[[RawRecord], Row | None]


def partial_reader(source: Source, formats: Formats, names: Sequence[str]) -> PartialReader:
    """Return the function from a record to these columns, or to None if they are unknown.

    A table's record also replaces an earlier row, with which it shares only the key.
    """
    key_names = [column.name for column in source.schema.keys]
    read: PartialReader
    if set(names) <= set(key_names):
        read_key, known = key_reader(source, formats), key_names
        read = lambda record: read_key(record.key, record.headers)  # noqa: E731
    elif source.kind == "TABLE":
        return lambda record: None
    elif set(names) <= PSEUDO_NAMES and (source.timestamp is None or "ROWTIME" not in names):
        read, known = _position, ["ROWTIME", "ROWPARTITION", "ROWOFFSET"]
    else:
        read, known = record_reader(source, formats, set(names)), [column.name for column in source_columns(source)]
    indexes = [known.index(name) for name in names]

    def read_part(record: RawRecord) -> Row | None:
        try:
            row = read(record)
        except FormatError:
            return None
        return None if row is None else tuple([row[index] for index in indexes])

    return read_part


def _position(record: RawRecord) -> Row:
    return record.timestamp_ms, record.partition, record.offset
