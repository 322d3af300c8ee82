"""Finds a JSON number that a DOUBLE would round. That is right for a declared column, but no user has chosen an inferred one."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, Final

from odradek.base.long_numbers import LongNumber, double_or_long, is_exact_double, may_have_long_numbers
from odradek.sql.language.types.sql_types import DOUBLE, ArrayType, MapType, SqlType, StructType

# An integer of 16 digits can be rounded too.
_AS_ZEROS: Final = bytes.maketrans(b"123456789.eE", b"0" * 12)
_LONG_NUMBER: Final = b"0" * 16


def rounded_path(data: bytes, sql_type: SqlType) -> str | None:
    """Return the path of the first such number in a valid document of this type."""
    if _LONG_NUMBER not in data.translate(_AS_ZEROS) and not may_have_long_numbers(data):
        return None
    try:
        return next(_rounded_paths(json.loads(data, parse_float=double_or_long), sql_type), None)
    except ValueError, RecursionError:
        # It is beyond Python's limits, so its numbers are unknown.
        return ""


def _rounded_paths(value: Any, sql_type: SqlType) -> Iterator[str]:
    if sql_type == DOUBLE and (type(value) is LongNumber or (type(value) is int and not is_exact_double(value))):
        yield ""
    elif isinstance(sql_type, ArrayType) and isinstance(value, list):
        yield from (f"[{index}]{path}" for index, item in enumerate(value) for path in _rounded_paths(item, sql_type.item))
    elif isinstance(sql_type, MapType) and isinstance(value, dict):
        yield from (f".*{path}" for item in value.values() for path in _rounded_paths(item, sql_type.value))
    elif isinstance(sql_type, StructType) and isinstance(value, dict):
        members = {key.upper(): item for key, item in value.items()} | value
        yield from (f".{name}{path}" for name, member_type in sql_type.fields for path in _rounded_paths(members.get(name), member_type))
