"""Infers a schema from a schemaless value, for formats and database tables that require one."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, Final

from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import DATE, TIME, TIMESTAMP, decimal_schema
from odradek.connect.data.schema import BOOLEAN, BYTES, FLOAT64, INT64, OPTIONAL_STRING, STRING, Schema, array_of, map_of, struct_of

# The order matters, because bool is a subclass of int and datetime is a subclass of date.
_TYPES: Final = (
    (bool, BOOLEAN),
    (int, INT64),
    (float, FLOAT64),
    (str, STRING),
    (bytes, BYTES),
    (datetime, TIMESTAMP),
    (date, DATE),
    (time, TIME),
)


def inferred_schema(value: Any) -> Schema:
    """Infer a schema. Every part is optional, because the next value may lack it. Null is inferred as a string.

    Raises:
        DataError: the value has a type that Connect does not support.
    """
    if value is None:
        return OPTIONAL_STRING
    if isinstance(value, dict):
        if all(isinstance(name, str) for name in value):
            return struct_of({name: inferred_schema(one) for name, one in value.items()}, is_optional=True)
        return map_of(_common(value.keys()), _common(value.values()), is_optional=True)
    if isinstance(value, list | tuple):
        return array_of(_common(value), is_optional=True)
    if isinstance(value, Decimal):
        exponent = value.as_tuple().exponent
        return decimal_schema(max(0, -exponent) if isinstance(exponent, int) else 0, is_optional=True)
    for kind, schema in _TYPES:
        if isinstance(value, kind):
            return schema.as_optional()
    raise DataError(f"a value of type {type(value).__name__} has no schema")


def _common(values: Iterable[Any]) -> Schema:
    """Infer the schema common to all values. A mix of integers and floats is float64."""
    found = {inferred_schema(one) for one in values if one is not None}
    if len(found) > 1 and found <= {INT64.as_optional(), FLOAT64.as_optional()}:
        return FLOAT64.as_optional()
    if len(found) > 1:
        raise DataError("a list has values of different types, so no schema can be inferred")
    return found.pop() if found else OPTIONAL_STRING
