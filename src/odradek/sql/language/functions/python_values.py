"""Converts between the engine's values and the Python objects that user functions take and return."""

from __future__ import annotations

import types
import typing
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final

from odradek.base.java.calendar import (
    calendar_date,
    epoch_days,
    time_of_day,
)
from odradek.sql.language.functions.java_numbers import BIGINT_MAX, BIGINT_MIN, INT_MAX, INT_MIN, fit_decimal
from odradek.sql.language.types.sql_types import ArrayType, DecimalType, MapType, SqlType, StructType

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)

_TO_PYTHON: Final[dict[str, Callable[[Any], Any]]] = {
    "DATE": lambda days: date(*calendar_date(days)),
    "TIME": lambda ms: (_EPOCH + ms * _MILLISECOND).time(),
    "TIMESTAMP": lambda ms: _EPOCH + ms * _MILLISECOND,
}


def to_python(sql_type: SqlType, annotation: Any = None) -> Callable[[Any], Any]:
    """Return the conversion for an argument. If `annotation` is a TypedDict, the struct's keys get its spelling."""
    while typing.get_origin(annotation) in (typing.Annotated, typing.Union, types.UnionType):
        annotation = next(part for part in typing.get_args(annotation) if part is not type(None))
    inner = typing.get_args(annotation)[-1:] or (None,)
    if isinstance(sql_type, ArrayType):
        item = to_python(sql_type.item, inner[0])
        return lambda value: None if value is None else [item(each) for each in value]
    if isinstance(sql_type, MapType):
        key, item = to_python(sql_type.key), to_python(sql_type.value, inner[0])
        return lambda value: None if value is None else {key(name): item(each) for name, each in value.items()}
    if isinstance(sql_type, StructType):
        hints = typing.get_type_hints(annotation, include_extras=True) if typing.is_typeddict(annotation) else {}
        keys = {name.upper(): name for name in hints}
        fields = [(name, keys.get(name, name), to_python(part, hints.get(keys.get(name, name)))) for name, part in sql_type.fields]
        return lambda value: None if value is None else {key: convert(value[name]) for name, key, convert in fields}
    if (convert := _TO_PYTHON.get(sql_type.base)) is not None:
        return lambda value: None if value is None else convert(value)
    return lambda value: value


def from_python(sql_type: SqlType) -> Callable[[Any], Any]:
    """Return the conversion for a result. It raises TypeError if the object is not a value of the type."""
    accepted, convert = _from_python(sql_type)

    def checked(value: Any) -> Any:
        if value is None:
            return None
        if not isinstance(value, accepted) or (isinstance(value, bool) and bool not in accepted):
            raise TypeError(f"The function returned {type(value).__name__} where its annotation specifies {sql_type}")
        return convert(value)

    return checked


def _from_python(sql_type: SqlType) -> tuple[tuple[type, ...], Callable[[Any], Any]]:
    if isinstance(sql_type, ArrayType):
        item = from_python(sql_type.item)
        return (list, tuple), lambda value: [item(each) for each in value]
    if isinstance(sql_type, MapType):
        key, item = from_python(sql_type.key), from_python(sql_type.value)
        return (Mapping,), lambda value: {key(name): item(each) for name, each in value.items()}
    if isinstance(sql_type, StructType):
        fields = {name: from_python(part) for name, part in sql_type.fields}
        return (Mapping,), lambda value: _struct(value, fields)
    if isinstance(sql_type, DecimalType):
        return (Decimal, int), lambda value: fit_decimal(Decimal(value), sql_type.precision, sql_type.scale)
    return _FROM_PYTHON[sql_type.base]


def _struct(value: Mapping[Any, Any], fields: Mapping[str, Callable[[Any], Any]]) -> dict[str, Any]:
    struct = dict.fromkeys(fields)
    for key, item in value.items():
        if (name := key if key in fields else str(key).upper()) not in fields:
            raise TypeError(f"The function returned the field {key!r}, which its annotation does not have")
        struct[name] = fields[name](item)
    return struct


def _in_range(value: int, low: int, high: int) -> int:
    if not low <= value <= high:
        raise OverflowError(f"The function returned an integer outside the range from {low} to {high}")
    return int(value)


_FROM_PYTHON: Final[dict[str, tuple[tuple[type, ...], Callable[[Any], Any]]]] = {
    "BOOLEAN": ((bool,), bool),
    "INTEGER": ((int,), lambda value: _in_range(value, INT_MIN, INT_MAX)),
    "BIGINT": ((int,), lambda value: _in_range(value, BIGINT_MIN, BIGINT_MAX)),
    "DOUBLE": ((float, int), float),
    # `str()` would return the name of an enum member instead of its value.
    "STRING": ((str,), str.__str__),
    "BYTES": ((bytes, bytearray, memoryview), bytes),
    "DATE": ((date,), lambda value: epoch_days(value.year, value.month, value.day)),
    "TIME": ((time,), lambda value: time_of_day(value.hour, value.minute, value.second, value.microsecond // 1000)),
    "TIMESTAMP": ((datetime,), lambda value: ((value if value.tzinfo else value.replace(tzinfo=UTC)) - _EPOCH) // _MILLISECOND),
}
