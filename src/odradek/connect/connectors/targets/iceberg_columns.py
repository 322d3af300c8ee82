"""The schema of a copy in Iceberg, and its rows as Arrow columns. It does no I/O.

Every field is optional. UUIDs, JSON and intervals are strings, which every engine reads.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from decimal import Context, Decimal
from itertools import chain, count
from typing import Any, Final, final

import pyarrow as pa
from pyiceberg import types
from pyiceberg.schema import Schema

from odradek.changes.row_text import DAY_US
from odradek.changes.rows import Row, RowType, Table, TableChange
from odradek.connect.connectors.targets.fitting import require_range, unscaled_integers, with_fixed_decimals
from odradek.connect.plugin.row_target import CannotAlter
from odradek.tables.column_names import without_clashes

_DIGITS_MAX: Final = 38
_EXACT: Final = Context(prec=_DIGITS_MAX)
# PostgreSQL's division and AVG usually give at most this many digits.
_FREE_SCALE: Final = 20
# Iceberg's libraries fail on other years.
_DAYS: Final = range(-719_162, 2_932_897)
_OUTSIDE_YEARS: Final = "is outside the years 1 to 9999"
_LIMITS: Final = {
    "date": (_DAYS, _OUTSIDE_YEARS),
    "time": (range(DAY_US), "is not a time from 00:00 to 23:59:59.999999"),
    **dict.fromkeys(("timestamp", "timestamptz"), (range(_DAYS.start * DAY_US, _DAYS.stop * DAY_US), _OUTSIDE_YEARS)),
}
_TYPES: Final[Mapping[str, tuple[types.IcebergType, pa.DataType]]] = {
    "boolean": (types.BooleanType(), pa.bool_()),
    "bytes": (types.BinaryType(), pa.large_binary()),
    "date": (types.DateType(), pa.date32()),
    "time": (types.TimeType(), pa.time64("us")),
    "timestamp": (types.TimestampType(), pa.timestamp("us")),
    "timestamptz": (types.TimestamptzType(), pa.timestamp("us", "UTC")),
}


def _fitted(row_type: RowType) -> RowType:
    return with_fixed_decimals(row_type, _DIGITS_MAX, _FREE_SCALE)


def _scalar_types(row_type: RowType) -> tuple[types.IcebergType, pa.DataType]:
    match row_type.kind:
        case "int":
            return (types.LongType(), pa.int64()) if row_type.bits == 64 else (types.IntegerType(), pa.int32())
        case "float":
            return (types.DoubleType(), pa.float64()) if row_type.bits == 64 else (types.FloatType(), pa.float32())
        case "decimal":
            return types.DecimalType(row_type.precision, row_type.scale), pa.decimal128(row_type.precision, row_type.scale)
    return _TYPES.get(row_type.kind, (types.StringType(), pa.large_string()))


def _field(name: str, row_type: RowType, field_ids: Iterator[int]) -> types.NestedField:
    field_id, field_type = next(field_ids), _scalar_types(_fitted(row_type.item or row_type))[0]
    if row_type.item is not None:
        field_type = types.ListType(next(field_ids), field_type, element_required=False)
    return types.NestedField(field_id, name, field_type, required=False)


def new_schema(table: Table, last_field_id: int = 0) -> Schema:
    field_ids = count(last_field_id + 1)
    return Schema(*(_field(column.name, column.type, field_ids) for column in table.columns))


def altered_schema(schema: Schema, change: TableChange, last_field_id: int) -> Schema:
    """Files refer to fields by their ids, so the existing ones stay valid. Raises CannotAlter."""
    dropped = {column.name for column in change.dropped}
    kept = {change.renamed.get(field.name, field.name): field for field in schema.fields if field.name not in dropped}
    retyped = {new.name: old.type for old, new in change.retyped}
    fields, field_ids = [], count(last_field_id + 1)
    for column in change.new.columns:
        if (old := kept.get(column.name)) is None:
            fields.append(_field(column.name, column.type, field_ids))
            continue
        field_type = old.field_type
        if retyped.get(column.name, column.type) != column.type:
            field_type = _field(column.name, column.type, count(1)).field_type
            if not _is_promotion(old.field_type, field_type):
                raise CannotAlter(f"Iceberg cannot change the type of {column.name} in place")
        fields.append(types.NestedField(old.field_id, column.name, field_type, required=False, doc=old.doc))
    return Schema(*fields)


def _is_promotion(old: types.IcebergType, new: types.IcebergType) -> bool:
    if isinstance(old, types.DecimalType) and isinstance(new, types.DecimalType):
        return bool(old.scale == new.scale and old.precision <= new.precision)
    return bool(old.is_primitive and old == new) or (old, new) == (types.IntegerType(), types.LongType())


def clashing_columns(table: Table) -> list[str]:
    """Those whose names Iceberg, or an engine that ignores case, cannot tell from an earlier one."""
    wanted = pa.struct(ArrowRows(table).schema)
    return [field.name for field in wanted if without_clashes(wanted, ignores_case=True).get_field_index(field.name) < 0]


@final
class ArrowRows:
    def __init__(self, table: Table) -> None:
        self._types = [_fitted(column.type) for column in table.columns]
        fields = []
        for column, row_type in zip(table.columns, self._types, strict=True):
            arrow_type = _scalar_types(row_type.item or row_type)[1]
            fields.append(pa.field(column.name, arrow_type if row_type.item is None else pa.large_list(arrow_type)))
        self.schema = pa.schema(fields)

    def table(self, rows: Sequence[Row]) -> pa.Table:
        """Raises ValueError."""
        columns = list(zip(*rows, strict=True)) or [()] * len(self._types)
        return pa.Table.from_arrays([self.array(position, values) for position, values in enumerate(columns)], schema=self.schema)

    def array(self, position: int, values: Sequence[Any]) -> pa.Array:
        """Raises ValueError for a value that the column cannot hold."""
        row_type = self._types[position]
        scalar = row_type.item or row_type
        if scalar.kind in _LIMITS or scalar.kind == "decimal":
            scalars = values if row_type.item is None else chain.from_iterable(filter(None, values))
            present = [value for value in scalars if value is not None]
            if scalar.kind == "decimal":
                unscaled_integers(present, scalar)
                values = _with_scale(values, Decimal(1).scaleb(-(scalar.scale or 0)))
            else:
                require_range(present, *_LIMITS[scalar.kind])
        try:
            return pa.array(values, self.schema.field(position).type)
        except pa.ArrowInvalid, OverflowError:
            raise ValueError("is outside the range of its type") from None

    def stored_form(self) -> Callable[[Row], Row]:
        checked = [position for position, row_type in enumerate(self._types) if row_type.kind not in ("int", "string")]

        def form(row: Row) -> Row:
            values = list(row)
            for position in checked:
                (values[position],) = values_of(self.array(position, (row[position],)))
            return tuple(values)

        return form


def _with_scale(values: Sequence[Any], unit: Decimal) -> list[Any]:
    """Arrow counts trailing zeros as digits. The values must fit."""
    quantize = _EXACT.quantize
    return [_with_scale(value, unit) if type(value) is list else value if value is None else quantize(value, unit) for value in values]


def values_of(column: pa.Array | pa.ChunkedArray) -> list[Any]:
    """In the forms of the row layer, whose times are integers."""
    is_list = pa.types.is_list(column.type) or pa.types.is_large_list(column.type)
    scalar = column.type.value_type if is_list else column.type
    if pa.types.is_temporal(scalar):
        integer = pa.int32() if pa.types.is_date32(scalar) else pa.int64()
        column = column.cast(pa.large_list(integer) if is_list else integer)
    values: list[Any] = column.to_pylist()
    return values
