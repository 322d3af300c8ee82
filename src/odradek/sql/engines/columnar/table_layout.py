"""The columns and keys in the blocks of a Debezium table. `view_layout.py` adapts them for a view.

A stored key starts with the bytes that an index of the primary key would have, so the ranges of `index_reads` select rows by key.
A stored column is named by a number that is never reused. A block from before a column was added has that column's missing value.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from itertools import count
from typing import Any, Final, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.engines.columnar.arrays import numbers_of, repeated
from odradek.sql.engines.columnar.block_rows import HAS_ROW, KEY, BlockRows, Getter, value_getter
from odradek.sql.engines.columnar.blocks import TIMESTAMP
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.engines.views.encoding import END, are_plain, normalized, pack
from odradek.sql.engines.views.indexes import IndexLayout, key_index_columns, value_encoder
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.functions.java_numbers import EXACT
from odradek.sql.language.rows.change_rows import missing_values
from odradek.sql.language.rows.source_rows import source_columns
from odradek.sql.language.types.sql_types import BYTES, JSONB, NUMERIC, STRING, Row, SqlType

ALL_KEYS: Final = ((b"", END),)
POSITION: Final = "position"
PARTITION: Final = "partition"
OFFSET: Final = "offset"
# The number of the change's tag in the table's list of tags.
TAG: Final = "tag"
# These columns precede the table's.
CHANGE_TYPES: Final = {
    KEY: pa.binary(),
    TIMESTAMP: pa.int64(),
    POSITION: pa.int64(),
    PARTITION: pa.int64(),
    OFFSET: pa.int64(),
    TAG: pa.int32(),
    HAS_ROW: pa.bool_(),
}
_ORDERED_INTEGER: Final = np.dtype([("is_present", "u1"), ("biased", ">u8")])


class StoredColumn(NamedTuple):
    number: int
    type: str
    missing_value: str


def key_layout(source: Source) -> IndexLayout:
    return IndexLayout(source.schema, key_index_columns(source.schema))


def key_signature(source: Source) -> str:
    """Tables with different signatures cannot share any block."""
    keys = [(column.name, str(column.type)) for column in source.schema.keys]
    return repr((source.topic, source.key_format.name, source.value_format.name, source.timestamp, keys))


def captured_names(source: Source) -> set[str]:
    missing = dict(source.upstream.missing_columns if source.upstream else ())
    return {column.name for column in source_columns(source)} - missing.keys()


class TableLayout:
    """Stores the columns with these `names`. Those that equal an `earlier` one keep its number. Others start at `next_number`."""

    # The stored columns that `unstorable_values` needs.
    extra_names: tuple[str, ...] = ()

    def __init__(
        self, source: Source, names: Collection[str], earlier: Mapping[str, StoredColumn] | None = None, next_number: int = 0
    ) -> None:
        self.source = source
        self.names = names
        self.stored_names = {"ROWPARTITION": PARTITION, "ROWOFFSET": OFFSET}
        if source.timestamp is None:
            self.stored_names["ROWTIME"] = TIMESTAMP
        self._types = {column.name: column.type for column in source_columns(source)}
        self.columns = [column for column in source_columns(source) if column.name in names and column.name not in self.stored_names]
        self.storages = {column.name: storage_of(column.type) for column in self.columns}
        self.missing_values = missing_values(source)
        self.stored: dict[str, StoredColumn] = {}
        numbers = count(next_number)
        for column in self.columns:
            known = (earlier or {}).get(column.name)
            # The source type decides whether a document is normalized.
            type_text = f"{column.type} {column.source_type}" if column.type == JSONB else str(column.type)
            definition = type_text, repr(self.missing_values.get(column.name))
            self.stored[column.name] = known if known and known[1:] == definition else StoredColumn(next(numbers), *definition)
            self.stored_names[column.name] = str(self.stored[column.name].number)
        self.next_number = next(numbers)
        self.schema = pa.schema(CHANGE_TYPES | {self.stored_names[name]: storage.arrow for name, storage in self.storages.items()})
        self._declared_names = {stored: name for name, stored in self.stored_names.items()}
        self._key_types = [column.type for column in source.schema.keys]
        self._index = key_layout(source)
        self._is_sort_key_unique = are_plain(self._key_types) and len(self._index.columns) == len(self._key_types)

    def serves(self, source: Source, names: Collection[str]) -> bool:
        """Whether these columns are the same in another version of the table's definition."""
        if source is self.source:
            return True
        other = TableLayout(source, names, self.stored, self.next_number)
        return key_signature(source) == key_signature(self.source) and other.next_number == self.next_number

    def select(self, rows: pa.RecordBatch, stored_names: Sequence[str]) -> pa.RecordBatch:
        present = set(rows.schema.names)
        for stored_name in set(stored_names) - present:
            name = self._declared_names[stored_name]
            rows = rows.append_column(stored_name, repeated(self.storages[name].array([self.missing_values.get(name)]), len(rows)))
        return rows.select(stored_names)

    def getters(self, rows: BlockRows, names: Sequence[str]) -> list[Getter]:
        """Return the functions that read these columns of a block."""
        known, stored_names = rows.getters, self.stored_names
        return [known.get(stored_names[name]) or self._new_getter(rows, name) for name in names]

    def scan_getters(self, rows: BlockRows, names: Sequence[str]) -> list[Getter]:
        """Like `getters`, but each value has the form that it has in its Arrow column."""
        return self.getters(rows, names)

    def exact_rows(self, rows: BlockRows, numbers: Sequence[int], names: Sequence[str]) -> list[Row]:
        return _rows(self.getters(rows, names), numbers)

    def scanned_rows(self, rows: BlockRows, numbers: Sequence[int], names: Sequence[str]) -> list[Row]:
        return _rows(self.scan_getters(rows, names), numbers)

    def unstorable_values(self, rows: pa.RecordBatch, name: str) -> dict[int, Any]:
        """By row number, the values that a column has as NULL, because Arrow cannot store them. Only a view has any."""
        return {}

    def type_of(self, name: str) -> SqlType:
        return self._types[name]

    def _new_getter(self, rows: BlockRows, name: str) -> Getter:
        stored_name = self.stored_names[name]
        if rows.batch.schema.get_field_index(stored_name) < 0:
            missing_value = self.missing_values.get(name)
            return lambda _: missing_value
        getter = rows.getters[stored_name] = self._stored_getter(rows, name)
        return getter

    def _stored_getter(self, rows: BlockRows, name: str) -> Getter:
        stored, storage = value_getter(rows.batch.column(self.stored_names[name])), self.storages.get(name)
        return stored if storage is None or storage.is_plain else lambda row: storage.load(stored(row))

    def stored_key(self, key: Row | bytes) -> bytes:
        if isinstance(key, bytes):
            # It does not fit the primary key. No other key starts with this byte.
            return b"\0" + key
        sort_key = self._index.sort_key(key)
        if self._is_sort_key_unique:
            return sort_key
        identity = [
            EXACT.normalize(value) if sql_type == NUMERIC and value is not None else normalized(sql_type, value)
            for sql_type, value in zip(self._key_types, key, strict=True)
        ]
        return sort_key + pack(identity)

    def stored_keys(self, columns: Sequence[pa.Array]) -> pa.Array:
        """Like `stored_key`, for the key columns of many rows."""
        pairs = list(zip(self._key_types, columns, strict=True))
        if not self._is_sort_key_unique:
            keys = zip(*(storage_of(sql_type).values(array) for sql_type, array in pairs), strict=True)
            return pa.array(list(map(self.stored_key, keys)), pa.binary())
        parts = [encoded_values(sql_type, array) for sql_type, array in pairs]
        return parts[0] if len(parts) == 1 else pc.binary_join_element_wise(*parts, b"")


def _rows(getters: Sequence[Getter], numbers: Sequence[int]) -> list[Row]:
    return list(zip(*[map(get, numbers) for get in getters], strict=True)) if getters else [()] * len(numbers)


def encoded_values(sql_type: SqlType, array: pa.Array) -> pa.Array:
    """Like `value_encoder`, for a column."""
    storage = storage_of(sql_type)
    if sql_type in (STRING, BYTES):
        encoded = pc.binary_join_element_wise(b"\1", pc.replace_substring(array.cast(pa.binary()), b"\0", b"\0\1"), b"\0\0", b"")
    elif storage.name in ("BIGINT", "BOOLEAN"):
        encoded = _ordered_integers(array.cast(pa.int64()))
    else:
        return pa.array(list(map(value_encoder(sql_type), storage.values(array))), pa.binary())
    return pc.if_else(array.is_valid(), encoded, value_encoder(sql_type)(None)) if array.null_count else encoded


def _ordered_integers(array: pa.Array) -> pa.Array:
    encoded = np.ones(len(array), _ORDERED_INTEGER)
    encoded["biased"] = numbers_of(array, np.uint64) ^ np.uint64(1 << 63)
    return pa.Array.from_buffers(pa.binary(encoded.itemsize), len(array), [None, pa.py_buffer(encoded.tobytes())]).cast(pa.binary())
