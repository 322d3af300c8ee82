"""Debezium's semantic types, which the CDC source writes and the JDBC sink reads."""

from __future__ import annotations

from collections.abc import Mapping
from decimal import Decimal
from typing import Any, Final

from odradek.changes import placeholders
from odradek.changes.column_types import DEBEZIUM_TIMES
from odradek.changes.event_values import time_decoding
from odradek.changes.row_text import DAY_US
from odradek.connect.data.logical_types import INFINITE_DATES, INFINITE_TIMESTAMPS, NEWER_INFINITE_DATES, unscaled_bytes
from odradek.connect.data.schema import (
    BYTES,
    FLOAT32,
    FLOAT64,
    INT16,
    INT32,
    INT64,
    STRING,
    Schema,
    array_of,
    map_of,
    replace_schema,
    struct_of,
)
from odradek.values.conversion import Convert
from odradek.values.model import Type

# The header of a change event that names the kind of its database.
CONNECTOR_HEADER: Final = "__debezium.context.connectorName"
# The placeholder for a TOASTed value that an update did not change, and that is therefore not in the WAL.
UNAVAILABLE_VALUE: Final = placeholders.UNAVAILABLE_VALUE
# PostgreSQL's infinities in Debezium 3.7. `logical_types` has those in milliseconds, and those of earlier versions.
INFINITE_MICROSECONDS: Final = {"infinity": (1 << 63) - 1, "-infinity": -(1 << 63)}
# The name of each number that stands for an infinity.
INFINITIES: Final = {
    number: text
    for table in (INFINITE_DATES, INFINITE_TIMESTAMPS, NEWER_INFINITE_DATES, INFINITE_MICROSECONDS)
    for text, number in table.items()
}


def _named(schema: Schema, name: str) -> Schema:
    return replace_schema(schema, name=f"io.debezium.{name}", version=1)


DATE: Final = _named(INT32, "time.Date")
TIME: Final = _named(INT32, "time.Time")
MICRO_TIME: Final = _named(INT64, "time.MicroTime")
TIMESTAMP: Final = _named(INT64, "time.Timestamp")
MICRO_TIMESTAMP: Final = _named(INT64, "time.MicroTimestamp")
ZONED_TIME: Final = _named(STRING, "time.ZonedTime")
ZONED_TIMESTAMP: Final = _named(STRING, "time.ZonedTimestamp")
MICRO_DURATION: Final = _named(INT64, "time.MicroDuration")
INTERVAL: Final = _named(STRING, "time.Interval")
JSON: Final = _named(STRING, "data.Json")
XML: Final = _named(STRING, "data.Xml")
UUID: Final = _named(STRING, "data.Uuid")
LTREE: Final = _named(STRING, "data.Ltree")
ENUM: Final = _named(STRING, "data.Enum")
ENUM_SET: Final = _named(STRING, "data.EnumSet")
YEAR: Final = _named(INT32, "time.Year")
GEOMETRY: Final = _named(struct_of({"wkb": BYTES, "srid": INT32.as_optional()}), "data.geometry.Geometry")
BITS: Final = _named(BYTES, "data.Bits")
VARIABLE_SCALE_DECIMAL: Final = _named(struct_of({"scale": INT32, "value": BYTES}), "data.VariableScaleDecimal")
POINT: Final = _named(
    struct_of({"x": FLOAT64, "y": FLOAT64, "wkb": BYTES.as_optional(), "srid": INT32.as_optional()}), "data.geometry.Point"
)
# The legacy record format has the variants above.
DOCUMENTED_POINT: Final = replace_schema(POINT, doc="Geometry (POINT)")
DOCUMENTED_DECIMAL: Final = replace_schema(VARIABLE_SCALE_DECIMAL, doc="Variable scaled decimal")
EXTENDED_GEOMETRY: Final = replace_schema(
    struct_of({**GEOMETRY.by_name, "extensions": map_of(STRING, STRING, is_optional=True)}), name=GEOMETRY.name, version=2, doc="Geometry"
)
CIRCLE: Final = replace_schema(
    _named(struct_of({"center": DOCUMENTED_POINT, "radius": FLOAT64}), "data.geometry.Circle"), doc="Geometry (CIRCLE)"
)
LINE: Final = replace_schema(_named(struct_of(dict.fromkeys("abc", FLOAT64)), "data.geometry.Line"), doc="Geometry (LINE)")
GEOGRAPHY: Final = replace_schema(_named(GEOMETRY, "data.geometry.Geography"), doc="Geography")
DOUBLE_VECTOR: Final = _named(array_of(FLOAT64), "data.DoubleVector")
FLOAT_VECTOR: Final = _named(array_of(FLOAT32), "data.FloatVector")
SPARSE_VECTOR: Final = replace_schema(
    _named(struct_of({"dimensions": INT16, "vector": map_of(INT16, FLOAT64)}), "data.SparseDoubleVector"), doc="Sparse double vector"
)
TSVECTOR: Final = _named(STRING, "data.Tsvector")

# For each integer type that counts time.
_TIME_DECODINGS: Final[Mapping[str | None, Convert]] = {
    **{name: time_decoding(meaning) for name, meaning in DEBEZIUM_TIMES.items()},
    "io.debezium.time.MicroDuration": time_decoding(Type("time", unit="us")),
    "io.debezium.time.NanoDuration": time_decoding(Type("time", unit="ns")),
}


def unavailable_decimals(placeholder: str) -> list[dict[str, Any]]:
    """The placeholder for an array of `VariableScaleDecimal`: one number for each byte, as in an array of integers."""
    return [variable_scale_struct(Decimal(byte)) for byte in placeholder.encode()]


def microseconds_of(value: Any, schema: Schema | None) -> Any:
    """A date, time, timestamp or duration of Debezium in microseconds, or an infinity; None for any other value. Raises ValueError."""
    if schema is None or schema.name not in _TIME_DECODINGS or not isinstance(value, int):
        return None
    decoded = _TIME_DECODINGS[schema.name](value)
    return decoded * DAY_US if schema.name == DATE.name else decoded


def variable_scale_struct(number: Decimal) -> dict[str, Any]:
    """A `VariableScaleDecimal`. Raises DataError for NaN and infinity."""
    exponent = number.as_tuple().exponent
    scale = max(-exponent, 0) if isinstance(exponent, int) else 0
    return {"scale": scale, "value": unscaled_bytes(number, scale)}
