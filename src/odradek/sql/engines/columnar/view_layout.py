"""The columns in the blocks of a materialized view.

Arrow changes the form of some values, such as a decimal with another scale, and cannot store others, such as an integer beyond 64 bits.
A row with such a value is also stored packed, so that the view's topic and its lookups get exactly what was computed.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.engines.columnar.arrays import arrow_of, flags_of
from odradek.sql.engines.columnar.block_rows import HAS_ROW, KEY, BlockRows, Getter
from odradek.sql.engines.columnar.blocks import TIMESTAMP
from odradek.sql.engines.columnar.table_layout import OFFSET, TableLayout
from odradek.sql.engines.duck.storage import Storage
from odradek.sql.engines.views.encoding import pack, row_decoder
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import ROWTIME, Source
from odradek.sql.language.types.sql_types import Row

# The packed row, or NULL if the columns have it exactly. A block without any such row lacks this column.
PACKED: Final = "packed"
# Arrow stores these without any conversion.
_EXACT_STORAGES: Final = ("BOOLEAN", "BIGINT", "VARCHAR", "BLOB")


@final
class ViewLayout(TableLayout):
    """A row has the keys and then the values. Its OFFSET is a serial number, by which a difference recognizes it after a merge."""

    extra_names = (PACKED,)

    def __init__(self, source: Source) -> None:
        super().__init__(source, {column.name for column in (*source.schema.columns, ROWTIME)})
        self.stored_names = {ROWTIME.name: TIMESTAMP} | {column.name: self.stored_names[column.name] for column in self.columns}
        fields = {KEY: pa.binary(), TIMESTAMP: pa.int64(), OFFSET: pa.int64(), HAS_ROW: pa.bool_(), PACKED: pa.binary()}
        self.schema = pa.schema(fields | {self.stored_names[name]: storage.arrow for name, storage in self.storages.items()})
        self.all_names: list[str] = self.schema.names
        self._positions = {column.name: position for position, column in enumerate(self.columns)}
        self._unpack = row_decoder(column.type for column in self.columns)

    def batch(self, keys: pa.Array, columns: Sequence[pa.Array], timestamps_ms: pa.Array, first_serial: int) -> pa.RecordBatch:
        """`columns` are those of `arrays`."""
        serials = arrow_of(np.arange(first_serial, first_serial + len(keys)))
        has_row = arrow_of(np.ones(len(keys), bool))
        return pa.RecordBatch.from_arrays([keys, timestamps_ms, serials, has_row, *columns], schema=self.schema)

    def arrays(self, rows: Sequence[Row]) -> list[pa.Array]:
        """Return PACKED and the columns of at least one row."""
        arrays = []
        altered: set[int] = set()
        for storage, values in zip(self.storages.values(), zip(*rows, strict=True), strict=True):
            array, altered_rows = _stored(storage, values)
            arrays.append(array)
            altered.update(altered_rows)
        if not altered:
            return [pa.nulls(len(rows), pa.binary()), *arrays]
        packed = [pack(row) if number in altered else None for number, row in enumerate(rows)]
        return [pa.array(packed, pa.binary()), *arrays]

    def select(self, rows: pa.RecordBatch, stored_names: Sequence[str]) -> pa.RecordBatch:
        if PACKED in stored_names and rows.schema.get_field_index(PACKED) < 0:
            rows = rows.append_column(PACKED, pa.nulls(len(rows), pa.binary()))
        return rows.select(stored_names)

    def unstorable_values(self, rows: pa.RecordBatch, name: str) -> dict[int, Any]:
        position = self._positions.get(name)
        if position is None or not has_packed_rows(rows):
            return {}
        packed = rows.column(PACKED)
        is_candidate = pc.and_(packed.is_valid(), rows.column(self.stored_names[name]).is_null())
        values = {row: self._unpack(packed[row].as_py())[position] for row in np.flatnonzero(flags_of(is_candidate)).tolist()}
        return {row: value for row, value in values.items() if value is not None}

    def _new_getter(self, rows: BlockRows, name: str) -> Getter:
        position = self._positions.get(name)
        if position is None or not has_packed_rows(rows.batch):
            return super()._new_getter(rows, name)
        stored, packed = self._stored_getter(rows, name), rows.batch.column(PACKED)

        def exact_value(row: int) -> Any:
            data = packed[row].as_py()
            return stored(row) if data is None else self._unpack(data)[position]

        return exact_value

    def scan_getters(self, rows: BlockRows, names: Sequence[str]) -> list[Getter]:
        getters = self.getters(rows, names)
        if not has_packed_rows(rows.batch):
            return getters
        return [_first_present(self._stored_getter(rows, name), exact) for name, exact in zip(names, getters, strict=True)]


def has_packed_rows(rows: pa.RecordBatch) -> bool:
    position = rows.schema.get_field_index(PACKED)
    return position >= 0 and bool(rows.column(position).null_count < len(rows))


def _first_present(stored: Getter, exact: Getter) -> Getter:
    return lambda row: exact(row) if (value := stored(row)) is None else value


def _stored(storage: Storage, values: Sequence[Any]) -> tuple[pa.Array, list[int]]:
    """Return the array, and the numbers of the values that it has in another form or as NULL."""
    try:
        array = storage.array(values)
    except SqlError, ArithmeticError:
        array = storage.array([value if _is_storable(storage, value) else None for value in values])
    else:
        if storage.is_plain and storage.name in _EXACT_STORAGES:
            return array, []
    loaded = storage.values(array)
    if pack(loaded) == pack(values):
        return array, []
    return array, [number for number, value in enumerate(values) if pack(value) != pack(loaded[number])]


def _is_storable(storage: Storage, value: Any) -> bool:
    try:
        storage.array([value])
    except SqlError, ArithmeticError:
        return False
    return True
