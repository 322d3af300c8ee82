"""Decodes lists of records into the changes of a copy. Only the last record of each key in a list is decoded.

A record that does not fit the copy's columns is a *failure* of its key. That is harmless if a later record replaces it, as after a
migration. The methods block on the registry for each new schema, and raise its errors.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Iterable, Sequence
from operator import attrgetter, itemgetter
from typing import Any, Final, NamedTuple, TypeAlias

from odradek.base.errors import OdradekError
from odradek.changes.rows import Key, Row, RowBatch, Table
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.connect.copying.values import UNFIT
from odradek.serde.errors import RegistryError, SerdeError
from odradek.values.conversion import Convert

# The record's key, the row's key, and the row, which is None for a delete.
Change: TypeAlias = tuple[bytes, Key, Row | None]

_OFFSET: Final = attrgetter("offset")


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

    def __init__(self, table: Table) -> None:
        self.table = table
        self._key_of = tuple_getter(table.key_positions)
        self._has_list_key = any(column.type.kind == "list" for column in table.key_columns)

    @abstractmethod
    def _row(self, record: ConsumerRecord) -> Row | None:
        """None for a delete. Raises UnfitRecord and SerdeError."""

    @abstractmethod
    def _key(self, record: ConsumerRecord) -> Key:
        """Raises UnfitRecord and SerdeError."""

    def decode(self, records: Sequence[ConsumerRecord]) -> Decoded:
        # A record without a key is no row. A source deletes each key after a TRUNCATE.
        latest = {record.key: record for record in records if record.key is not None}
        if len(latest) < len(records):
            records = sorted(latest.values(), key=_OFFSET)
        # Two record keys can be one key, as the numbers 1.0 and 1.00 are.
        changes: dict[Hashable, Change] = {}
        failures = []
        read_row, key_of, has_list_key = self._row, self._key_of, self._has_list_key
        for record in records:
            record_key: Any = record.key
            try:
                row = None if record.value is None else read_row(record)
            except RegistryError:
                raise
            except (UnfitRecord, SerdeError) as error:
                failures.append(Failure(record_key, self._key_if_valid(record), _problem(error, record)))
                continue
            key = self._key_if_valid(record) if row is None else key_of(row)
            if key is not None:
                changes[hashable_key(key) if has_list_key else key] = record_key, key, row
        return Decoded(list(changes.values()), failures, latest)

    def _key_if_valid(self, record: ConsumerRecord) -> Key | None:
        """The copy cannot have a row with any other key."""
        try:
            return self._key(record)
        except RegistryError:
            raise
        except (UnfitRecord, SerdeError):
            return None


def _problem(error: Exception, record: ConsumerRecord) -> str:
    if isinstance(error, UnfitRecord):
        return str(error)
    return f"the record at offset {record.offset} of partition {record.partition} cannot be decoded"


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


def row_reader(readers: Sequence[FieldReader]) -> Callable[[dict[str, Any]], Row]:
    """The function raises UnfitRecord."""
    fields = [reader.field for reader in readers]
    get_values = tuple_getter(fields)
    conversions = [(position, reader.convert) for position, reader in enumerate(readers) if reader.convert is not None]
    missing = [(position, reader.missing) for position, reader in enumerate(readers) if reader.field is None]
    required = [position for position, reader in enumerate(readers) if reader.rejects_null]
    if not (conversions or missing or required):
        return get_values

    def read(values_by_field: dict[str, Any]) -> Row:
        values = list(map(values_by_field.get, fields))  # type: ignore[arg-type]  # no record has the field None
        for position, value in missing:
            values[position] = value
        for position in required:
            if values[position] is None:
                raise UnfitRecord(f"the column {readers[position].name} is NULL in the topic, but not in the table")
        try:
            for position, convert in conversions:
                if (value := values[position]) is not None:
                    values[position] = convert(value)
        except UNFIT:
            raise UnfitRecord(f"a value in the topic does not have the type of the column {readers[position].name}") from None
        return tuple(values)

    return read
