"""Decodes keys or values that have a schema id into Arrow columns: Avro in bulk, and the remaining records with the shared reader."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Final, final

import numpy as np
import pyarrow as pa

from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.frame import KEY_HEADER, VALUE_HEADER
from odradek.serde.reader import SCHEMAS_MAX
from odradek.sql.engines.adhoc.avro_columns import Read, column_reader
from odradek.sql.engines.adhoc.avro_cursor import AvroCursor, Irregular, Numbers
from odradek.sql.engines.adhoc.raw_records import byte_strings, value_bounds
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.errors import FormatError, SqlError
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registered_formats import RegisteredFormat
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Field, Row, StructType

_PREFIX_BYTES: Final = 5


@final
class RegisteredColumns:
    """A record that cannot be read has NULL in all columns, and `on_misfit` receives its row number and the reason."""

    def __init__(
        self,
        formats: Formats,
        spec: FormatSpec,
        columns: Sequence[Column],
        topic: str,
        indexes: Sequence[int],
        *,
        is_key: bool,
        on_misfit: Callable[[int, str], None],
        checks_unused: bool = False,
    ) -> None:
        self._checks_unused = checks_unused
        self._registry = formats.registry if spec.name == "AVRO" and not spec.unwrap else None
        self._row = StructType(tuple(Field(one.name, one.type) for one in columns))
        self._used = {columns[index].name for index in indexes}
        self._storages = {index: storage_of(columns[index].type) for index in indexes}
        self._part, self._header = ("key", KEY_HEADER) if is_key else ("value", VALUE_HEADER)
        self._read = formats.reader(spec, columns, topic, is_key, self._used)
        self._bulk_reader = lru_cache(SCHEMAS_MAX)(self._new_bulk_reader)
        self._format = spec, topic, is_key
        self._on_misfit = on_misfit

    def decode(self, records: pa.RecordBatch) -> list[pa.Array]:
        data, headers = records[self._part], records["headers"]
        if has_header(records, self._header):
            return self._one_by_one(range(len(data)), data, [[Header(*one.values()) for one in row] for row in headers.to_pylist()])
        groups = list(self._in_bulk(data))
        is_left = np.ones(len(data), bool)
        for rows, _ in groups:
            is_left[rows] = False
        if len(left := np.flatnonzero(is_left)):
            groups.append((left, self._one_by_one(left.tolist(), data.take(left), [()] * len(left))))
        return _in_row_order(groups)

    def decode_regular(self, data: pa.Array) -> list[pa.Array] | None:
        """Return None unless all of the data can be decoded in bulk. Its records must have no schema id header."""
        groups = list(self._in_bulk(data))
        if not groups or sum(len(rows) for rows, _ in groups) < len(data):
            return None
        return _in_row_order(groups)

    def _in_bulk(self, data: pa.Array) -> Iterator[tuple[Numbers, list[pa.Array]]]:
        """Yield the row numbers and the columns of each schema whose records are all regular."""
        if self._registry is None or data.null_count == len(data):
            return
        buffer, starts, ends = value_bounds(data)
        cursor = AvroCursor(buffer)
        left = np.flatnonzero((ends - starts >= _PREFIX_BYTES) & (cursor.byte(starts) == 0))
        ids, _ = cursor.number(starts[left] + 1, ">u4")
        while len(left):
            is_same, read = ids == ids[0], self._bulk_reader(int(ids[0]))
            rows, left, ids = left[is_same], left[~is_same], ids[~is_same]
            if read is not None:
                with suppress(Irregular, pa.ArrowInvalid, SqlError):
                    struct, after = read(cursor, starts[rows] + _PREFIX_BYTES)
                    if (after == ends[rows]).all():
                        yield rows, struct.flatten()

    def _new_bulk_reader(self, schema_id: int) -> Read | None:
        if self._registry is None or (schema := self._registry.schema(schema_id)) is None or schema.schema_type is not SchemaType.AVRO:
            return None
        resolve = RegisteredFormat(self._registry, *self._format).resolver(self._row)
        return column_reader(schema, self._registry.referenced(schema), self._row, self._used, resolve, checks_unused=self._checks_unused)

    def _one_by_one(self, numbers: Sequence[int], data: pa.Array, headers: Sequence[Sequence[Header]]) -> list[pa.Array]:
        rows = list(map(self._one, numbers, byte_strings(data), headers))
        return [storage.array([None if row is None else row[index] for row in rows]) for index, storage in self._storages.items()]

    def _one(self, number: int, data: bytes | None, headers: Sequence[Header]) -> Row | None:
        try:
            return None if data is None else self._read(data, headers)
        except FormatError as error:
            self._on_misfit(number, error.message)
            return None


def has_header(records: pa.RecordBatch, name: str) -> bool:
    return name in records["headers"].flatten().field("key").unique().to_pylist()


def _in_row_order(groups: Sequence[tuple[Numbers, list[pa.Array]]]) -> list[pa.Array]:
    if len(groups) == 1:
        return groups[0][1]
    order = np.concatenate([rows for rows, _ in groups]).argsort(kind="stable")
    return [pa.concat_arrays(parts).take(order) for parts in zip(*(arrays for _, arrays in groups), strict=True)]
