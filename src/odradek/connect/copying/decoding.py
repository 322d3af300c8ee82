"""Decodes lists of records into the changes of a copy. Only the last record of each key in a list is decoded.

A record that does not fit the copy's columns is a *failure* of its key. That is harmless if a later record replaces it, as after a
migration. The methods block on the registry for each new schema, and raise its errors.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar

from odradek.base.errors import OdradekError
from odradek.changes.rows import Key, Row, RowBatch, Table
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.connect.copying.values import UNFIT
from odradek.serde.errors import RegistryError, SerdeError
from odradek.values.conversion import Convert

# The record's key, the row's key, and the row, which is None for a delete.
Change: TypeAlias = tuple[bytes, Key, Row | None]
# From the fields of records to their rows.
RowsReader: TypeAlias = Callable[[Sequence[Mapping[str, Any]]], list[Row]]
T = TypeVar("T")

_OFFSET: Final = attrgetter("offset")
_KEY: Final[Callable[[ConsumerRecord], bytes]] = attrgetter("key")


class UnfitRecord(OdradekError):
    """Its text is the problem for the status, which quotes no value."""


class Failure(NamedTuple):
    """`key` is None if the record's key cannot be decoded either."""

    record_key: bytes
    key: Key | None
    problem: str


class Decoded(NamedTuple):
    """`record_keys` has those of all records, including the ones that concern no row."""

    changes: Sequence[Change]
    failures: Sequence[Failure]
    record_keys: Iterable[bytes]


class Decoder(ABC):
    """Reads the records of one topic for one shape."""

    # Follows the problem of a record that cannot be decoded.
    unreadable_remedy = ""

    def __init__(self, table: Table) -> None:
        self.table = table
        self._key_getters = list(map(itemgetter, table.key_positions))
        self._has_list_key = any(column.type.kind == "list" for column in table.key_columns)

    @abstractmethod
    def _rows(self, records: Sequence[ConsumerRecord]) -> Sequence[Row | None]:
        """For records that have a value. A delete gives None. Raises UnfitRecord and SerdeError."""

    @abstractmethod
    def _keys(self, records: Sequence[ConsumerRecord]) -> Sequence[Key]:
        """Raises UnfitRecord and SerdeError."""

    def _keys_in_any_schema(self, records: Sequence[ConsumerRecord]) -> Sequence[Key]:
        return self._keys(records)

    def keys_in_any_schema(self, records: Sequence[ConsumerRecord]) -> list[Key]:
        """The keys that fit the table's key columns, including those from before the key schema has changed."""
        keys = _each_or_error(self._keys_in_any_schema, [record for record in records if record.key is not None])
        return [key for key in keys if not isinstance(key, Exception)]

    def undecodable(self, records: Sequence[ConsumerRecord]) -> list[ConsumerRecord]:
        """A record that only does not fit the copy's columns is not among them."""
        valued = [record for record in records if record.value is not None]
        return [record for record, row in zip(valued, _each_or_error(self._rows, valued), strict=True) if isinstance(row, SerdeError)]

    def decode(self, records: Sequence[ConsumerRecord]) -> Decoded:
        # A record without a key is no row. A source deletes each key after a TRUNCATE.
        latest: dict[Any, ConsumerRecord] = {record.key: record for record in records if record.key is not None}
        if len(latest) < len(records):
            records = sorted(latest.values(), key=_OFFSET)
        rows = with_gaps(partial(_each_or_error, self._rows), [None if record.value is None else record for record in records])
        upserted = [row for row in rows if type(row) is tuple]
        row_keys = zip(*(map(getter, upserted) for getter in self._key_getters), strict=True)
        failures: list[Failure] = []
        changes: list[Change]
        if len(upserted) == len(rows):
            changes = list(zip(map(_KEY, records), row_keys, upserted, strict=True))
        else:
            changes = self._with_other_changes(records, rows, row_keys, failures)
        # Two record keys can be one key, as the numbers 1.0 and 1.00 are.
        keys = map(itemgetter(1), changes)
        by_key = dict(zip(map(hashable_key, keys) if self._has_list_key else keys, changes, strict=True))
        return Decoded(list(by_key.values()), failures, latest)

    def _with_other_changes(
        self, records: Sequence[ConsumerRecord], rows: Sequence[Any], row_keys: Iterator[Key], failures: list[Failure]
    ) -> list[Change]:
        """A delete or a failure takes its key from the record's. The copy cannot have a row with a key that cannot be decoded."""
        without_rows = [record for record, row in zip(records, rows, strict=True) if type(row) is not tuple]
        other_keys = iter(_each_or_error(self._keys, without_rows))
        changes: list[Change] = []
        for record, row in zip(records, rows, strict=True):
            key = next(row_keys if type(row) is tuple else other_keys)
            if isinstance(row, Exception):
                failures.append(
                    Failure(_KEY(record), None if isinstance(key, Exception) else key, _problem(row, record, self.unreadable_remedy))
                )
            elif not isinstance(key, Exception):
                changes.append((_KEY(record), key, row))
        return changes


def _each_or_error(read: Callable[[Sequence[ConsumerRecord]], Sequence[T]], records: Sequence[ConsumerRecord]) -> Sequence[T | Exception]:
    """Read all records together, or else each alone."""
    try:
        return read(records)
    except RegistryError:
        raise
    except (UnfitRecord, SerdeError) as error:
        if len(records) == 1:
            return [error.with_traceback(None)]
    return [_each_or_error(read, [record])[0] for record in records]


def with_gaps(convert_all: Callable[[Sequence[Any]], Sequence[T]], items: Sequence[Any]) -> Sequence[T | None]:
    """Convert the items that are not None, and keep the others in their places."""
    present = [item for item in items if item is not None]
    if len(present) == len(items):
        return convert_all(items)
    converted = iter(convert_all(present))
    return [None if item is None else next(converted) for item in items]


def read_by_schema(parts: Iterable[tuple[Callable[[Sequence[Any]], Sequence[T]], Any]]) -> list[T]:
    """Each part has the reader for its record's schema, and the record's fields. Consecutive records of one schema are read together."""
    results: list[T] = []
    for read, group in groupby(parts, itemgetter(0)):
        results += read(list(map(itemgetter(1), group)))
    return results


def _problem(error: Exception, record: ConsumerRecord, remedy: str) -> str:
    if isinstance(error, UnfitRecord):
        return str(error)
    return f"the record at offset {record.offset} of partition {record.partition} cannot be decoded{remedy}"


def hashable_key(key: Key) -> Hashable:
    return tuple(tuple(value) if type(value) is list else value for value in key)


def batch_of(table: Table, changes: Sequence[Change]) -> RowBatch:
    return RowBatch(table, [row for _, _, row in changes if row is not None], [key for _, key, row in changes if row is None])


def tuple_getter(items: Sequence[Any]) -> Callable[[Any], tuple[Any, ...]]:
    """Like `itemgetter`, but the result for a single item is a tuple too."""
    if len(items) == 1:
        (item,) = items
        return lambda container: (container[item],)
    return itemgetter(*items)


class FieldReader(NamedTuple):
    """How to get a column from the fields of a record. Without a `field`, it has the value `missing`."""

    name: str
    field: str | None
    convert: Convert | None
    missing: Any = None
    # Set if the record can have a NULL that the column cannot.
    rejects_null: bool = False


def rows_reader(readers: Sequence[FieldReader]) -> RowsReader:
    """The function converts column by column, which takes fewer steps. It raises UnfitRecord."""

    def read(records: Sequence[Mapping[str, Any]]) -> list[Row]:
        columns = [_column(reader, records) for reader in readers]
        return list(zip(*columns, strict=True)) if columns else [()] * len(records)

    return read


def _column(reader: FieldReader, records: Sequence[Mapping[str, Any]]) -> list[Any]:
    name, field, convert, missing, rejects_null = reader
    values = [missing] * len(records) if field is None else [fields.get(field) for fields in records]
    if rejects_null and any(value is None for value in values):
        raise UnfitRecord(f"the column {name} is NULL in the topic, but not in the table")
    if convert is None:
        return values
    try:
        return [None if value is None else convert(value) for value in values]
    except UNFIT:
        raise UnfitRecord(f"a value in the topic does not have the type of the column {name}") from None
