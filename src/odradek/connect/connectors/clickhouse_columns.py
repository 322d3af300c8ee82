"""Fits values to the columns of a ClickHouse table. It does no I/O.

ClickHouse's JSON parser wraps an integer that is too large, clamps a date, drops surplus digits, and reads a bare number in the unit of
the column. So the sink checks each value first. A value outside the column's range is an error, and lost digits are noted.
"""

from __future__ import annotations

import math
import re
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final, Literal, final

from odradek.base.long_numbers import is_rounded_by_double
from odradek.changes.column_types import DEBEZIUM_TIMES
from odradek.connect.connectors.jdbc.change_values import restored
from odradek.connect.connectors.jdbc.values import schemaless_decimal
from odradek.connect.data import debezium_types as debezium
from odradek.connect.data.errors import DataError
from odradek.connect.data.schema import Schema
from odradek.connect.databases.postgres.column_types import ColumnType
from odradek.connect.transforms.change_rows import ChangeRows

_TYPE: Final = re.compile(r"(\w+)(?:\((.*)\))?", re.DOTALL)
_INTEGER: Final = re.compile(r"(U?)Int(\d+)")
_MAP_VALUE: Final = re.compile(r"\w+(?:\([^()]*(?:\([^()]*\))?[^()]*\))?, (.*)", re.DOTALL)
_FRACTION: Final = re.compile(r":\d\d\.(\d+)")
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_DAY_S: Final = 86_400
_FLOAT32_MAX: Final = 3.4028235677973366e38
_TYPES_CACHED: Final = 1_024
# In seconds since 1970. The wide types have the years 1900 to 2299.
WIDE_RANGE_S: Final = range(-2_208_988_800, 10_413_792_000)
_RANGES_S: Final = {"Date": range(65_536 * _DAY_S), "Date32": WIDE_RANGE_S, "DateTime": range(1 << 32), "DateTime64": WIDE_RANGE_S}


@final
@dataclass(frozen=True, slots=True)
class ClickHouseType:
    """`limits` has the integers, or a time's seconds since 1970. `scale` counts fraction digits, and `precision` a decimal's digits."""

    declaration: str
    kind: Literal["integer", "decimal", "float32", "float64", "date", "timestamp", "array", "map", "other"]
    takes_null: bool = False
    limits: range = range(0)
    precision: int = 0
    scale: int = 0
    item: ClickHouseType | None = None


@lru_cache(_TYPES_CACHED)
def parse_type(text: str, takes_null: bool = False) -> ClickHouseType:
    """`text` is in the form of `system.columns`."""
    found = _TYPE.fullmatch(text)
    name, arguments = (found[1], found[2] or "") if found else ("", "")
    if name in ("Nullable", "LowCardinality"):
        return parse_type(arguments, takes_null or name == "Nullable")
    if name == "SimpleAggregateFunction":
        return parse_type(arguments.partition(", ")[2], takes_null)
    if integer := _INTEGER.fullmatch(name):
        count = 1 << int(integer[2])
        return ClickHouseType(text, "integer", takes_null, range(count) if integer[1] else range(-count // 2, count // 2))
    if name == "Decimal":
        precision, scale = map(int, arguments.split(","))
        return ClickHouseType(text, "decimal", takes_null, precision=precision, scale=scale)
    if name in ("Float32", "Float64"):
        return ClickHouseType(text, "float32" if name == "Float32" else "float64", takes_null)
    if name in _RANGES_S:
        scale = int(arguments.partition(",")[0]) if name == "DateTime64" else 0
        limits = range(_RANGES_S[name].start, min(_RANGES_S[name].stop, (1 << 63) // 10**scale))
        return ClickHouseType(text, "timestamp" if "Time" in name else "date", takes_null, limits, scale=scale)
    if name == "Array":
        return ClickHouseType(text, "array", item=parse_type(arguments))
    if name == "Map" and (value := _MAP_VALUE.fullmatch(arguments)):
        return ClickHouseType(text, "map", item=parse_type(value[1]))
    return ClickHouseType(text, "other", takes_null or name in ("Variant", "Dynamic"))


@final
class ColumnFitter:
    """`changes` collects what was lost, as text without values. The caller clears it."""

    def __init__(self) -> None:
        self.changes: list[str] = []
        self._rows = ChangeRows()

    def fitted(self, value: Any, column: ClickHouseType, schema: Schema | None, *, is_change: bool) -> Any:
        """A value for JSONEachRow. `is_change` marks a value of a change event, which is encoded even if it has no schema.

        Raises:
            DataError: the column cannot hold the value.
        """
        try:
            return self._fitted(value, column, schema, is_change)
        except (ValueError, ArithmeticError) as error:
            raise DataError(f"{column.declaration} cannot hold {value!r:.80}: {error}") from error

    def _fitted(self, value: Any, column: ClickHouseType, schema: Schema | None, is_change: bool) -> Any:
        if value is None:
            if not column.takes_null:
                remedy = "give it a DEFAULT" if column.item is not None else "make it Nullable, or give it a DEFAULT"
                self.changes.append(f"stores null as zero or as an empty value; {remedy}")
            return None
        if column.item is not None and isinstance(value, list if column.kind == "array" else dict):
            item_schema = schema and schema.items
            if isinstance(value, list):
                return [self._fitted(item, column.item, item_schema, is_change) for item in value]
            return {key: self._fitted(item, column.item, item_schema, is_change) for key, item in value.items()}
        if schema is None and is_change:
            value, schema = _restored(value, column)
        if schema is not None and not _keeps_encoding(schema, column):
            value = self._rows.decoded(value, schema)
            if column.kind == "timestamp" and schema.name in DEBEZIUM_TIMES and "T" in value:
                value += "Z"  # Debezium counts from 1970 in UTC, whatever the zone of the column
        match column.kind:
            case "integer":
                return _integer(value, column)
            case "decimal":
                return self._decimal(value, column)
            case "date" | "timestamp":
                return self._time(value, column)
            case "float32" if isinstance(value, int | float | Decimal) and _FLOAT32_MAX <= math.fabs(value) < math.inf:
                raise ValueError("it is out of range")
            case "float32" | "float64" if is_rounded_by_double(value):
                self.changes.append("rounds a long decimal; use a Decimal type")
        return value

    def _decimal(self, value: Any, column: ClickHouseType) -> Any:
        if (number := _number(value)) is None:
            return value
        if not number.is_finite() or (number and number.adjusted() >= column.precision - column.scale):
            raise ValueError("it is out of range")
        text = f"{number:f}"
        self._check_fraction(text.partition(".")[2], column)
        return text

    def _time(self, value: Any, column: ClickHouseType) -> Any:
        if isinstance(value, int | float):
            # Without a schema, the number is in the unit of the column.
            seconds = value * _DAY_S if column.kind == "date" else value // 10**column.scale
            _check_range(int(seconds), column)
            return value
        if value in debezium.INFINITIES.values() or (isinstance(value, str) and re.match(r"[+-]|\d{5,}-|0000|.* BC$", value)):
            raise ValueError("it is out of range")
        if (instant := _instant(value)) is None:
            return value
        _check_range((instant - _EPOCH) // timedelta(seconds=1), column)
        if column.kind == "date":
            if instant.time() != time():
                self.changes.append("drops the time of day; use DateTime64(6)")
            return instant.date()
        fraction = _FRACTION.search(value) if isinstance(value, str) else None
        self._check_fraction(fraction[1] if fraction else f"{instant.microsecond:06d}", column)
        return value

    def _check_fraction(self, digits: str, column: ClickHouseType) -> None:
        if len(digits.rstrip("0")) > column.scale:
            self.changes.append("drops fraction digits; give it a larger scale")


def _keeps_encoding(schema: Schema, column: ClickHouseType) -> bool:
    """A user who stores a time in an integer column, or bits in a string, has chosen the encoded form."""
    return column.kind == "integer" if schema.name in DEBEZIUM_TIMES else schema.name == debezium.BITS.name and column.kind != "integer"


def _restored(value: Any, column: ClickHouseType) -> tuple[Any, Schema | None]:
    """The column's type shows what a value without a schema means."""
    if column.kind == "timestamp" and type(value) is int:
        return restored(value, ColumnType("timestamp", column.scale), "", column.declaration)
    if column.kind in ("decimal", "float32", "float64") and isinstance(value, dict):
        return schemaless_decimal(value), None
    return value, None


def _integer(value: Any, column: ClickHouseType) -> Any:
    number = value if type(value) is int else _number(value)
    if number is None:
        return value
    if not column.limits.start <= number < column.limits.stop:
        raise ValueError("it is out of range")
    if number != int(number):
        raise ValueError("it is not an integer")
    return int(number)


def _number(value: Any) -> Decimal | None:
    """None for a value that is left to the server."""
    if isinstance(value, str | int | float | Decimal) and not isinstance(value, bool):
        with suppress(ArithmeticError):
            return Decimal(str(value))
    return None


def _instant(value: Any) -> datetime | None:
    """None for a value that is left to the server, which parses more formats."""
    if isinstance(value, str):
        with suppress(ValueError):
            value = value if value.isdigit() else datetime.fromisoformat(value)
    if isinstance(value, datetime):
        return value if value.tzinfo else value.replace(tzinfo=UTC)
    return datetime.combine(value, time(), UTC) if isinstance(value, date) else None


def _check_range(seconds: int, column: ClickHouseType) -> None:
    if seconds not in column.limits:
        raise ValueError("it is out of range")
