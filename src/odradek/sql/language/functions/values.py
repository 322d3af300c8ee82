"""Operations on values of any SQL type: text forms, and keys for sets."""

from __future__ import annotations

import base64
import binascii
import math
from collections.abc import Callable, Hashable
from typing import Any, Final

from odradek.base.java.numbers import format_double
from odradek.sql.language.functions import iso_time
from odradek.sql.language.functions.limits import checked
from odradek.sql.language.types.sql_types import ArrayType, MapType, SqlType, StructType


def base64_text(value: bytes) -> str:
    return base64.b64encode(value).decode()


def parse_base64(text: str) -> bytes:
    """Decode like Java's MIME decoder: padding is optional, and characters outside the alphabet are ignored."""
    try:
        return base64.b64decode(text.encode("ascii", "ignore") + b"==")
    except binascii.Error:
        raise ValueError("The text is not valid base64") from None


_SCALAR_TEXT: Final[dict[str, Callable[[Any], str]]] = {
    "BOOLEAN": lambda value: "true" if value else "false",
    "DOUBLE": format_double,
    "DECIMAL": lambda value: format(value, "f"),
    "BYTES": base64_text,
    "DATE": iso_time.date_text,
    "TIME": iso_time.time_text,
    "TIMESTAMP": iso_time.timestamp_text,
}


def text_converter(sql_type: SqlType) -> Callable[[Any], str]:
    """Return the function that implements `CAST(value AS STRING)` for a value that is not NULL."""
    if isinstance(sql_type, (ArrayType, MapType, StructType)):
        return lambda value: checked(to_text(value, sql_type))
    return _SCALAR_TEXT.get(sql_type.base, str)


def to_text(value: Any, sql_type: SqlType) -> str:
    """Format a value as CAST does. Collections look like Java's: `[1, null]`, `{a=1}` and `Struct{A=1,B=2}`."""
    if value is None:
        return "null"
    if isinstance(sql_type, ArrayType):
        return "[" + ", ".join([to_text(item, sql_type.item) for item in value]) + "]"
    if isinstance(sql_type, MapType):
        return "{" + ", ".join([f"{to_text(key, sql_type.key)}={to_text(item, sql_type.value)}" for key, item in value.items()]) + "}"
    if isinstance(sql_type, StructType):
        fields = [f"{name}={to_text(value[name], field_type)}" for name, field_type in sql_type.fields if value[name] is not None]
        return "Struct{" + ",".join(fields) + "}"
    return _SCALAR_TEXT.get(sql_type.base, str)(value)


def nan_last(value: Any) -> tuple[Any, ...]:
    """Return a sort key that makes NaN the largest double, as Java's `Double.compare` does."""
    return (True,) if isinstance(value, float) and math.isnan(value) else (False, value)


def hashable(value: Any) -> Hashable:
    """Return a key that is equal for equal values of one type. All NaNs are equal, as in Java's collections."""
    if isinstance(value, list):
        return tuple([hashable(item) for item in value])
    if isinstance(value, dict):
        return frozenset([(key, hashable(item)) for key, item in value.items()])
    scalar: Hashable = "NaN" if isinstance(value, float) and math.isnan(value) else value
    return scalar
