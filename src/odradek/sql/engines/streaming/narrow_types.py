"""Converts an inserted value as PostgreSQL does for a column whose type the engine stores in a wider one, such as `varchar(5)`."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from odradek.changes.source_types import SourceType, parse_source_type
from odradek.sql.errors import SqlError
from odradek.sql.language.functions.source.behaviors import canonical_uuid
from odradek.sql.language.functions.standard.source_values import shortest_real
from odradek.sql.language.functions.standard.text_forms import fit_integer
from odradek.sql.language.functions.standard.times import round_interval, round_time, round_timestamp
from odradek.sql.language.types.schema import Column
from odradek.sql.sqlstates import STRING_TRUNCATION, DataError, sqlstate_of


def narrowing(column: Column) -> Callable[[Any], Any]:
    """Return the function for the values of a column with a `narrow_type`, other than NULL. It raises SqlError."""
    assert column.narrow_type is not None
    kind = parse_source_type(column.narrow_type)
    convert = _conversion(kind)

    def narrow(value: Any) -> Any:
        try:
            if kind.is_array:
                return [None if item is None else convert(item) for item in value]
            return convert(value)
        except (ValueError, OverflowError) as error:
            message = f'The value does not fit the column "{column.standard_name}": {error}.'
            raise SqlError(message, hint="Correct the value, or declare a wider type.", sqlstate=sqlstate_of(error)) from None

    return narrow


def _conversion(kind: SourceType) -> Callable[[Any], Any]:
    match kind.name, kind.length:
        case "int2", _:
            return partial(fit_integer, 16)
        case "real", _:
            return shortest_real
        case "uuid", _:
            return canonical_uuid
        case "varchar", int(length):
            return partial(_limited, "character varying", length)
        case "char", int(length):
            return lambda text: _limited("character", length, text).ljust(length)
        case "timestamp" | "timestamptz", int(digits):
            return partial(round_timestamp, digits=digits)
        case "time", int(digits):
            return partial(round_time, digits=digits)
        case "interval", int(digits):
            return partial(round_interval, digits=digits)
    return lambda value: value


def _limited(type_name: str, length: int, text: str) -> str:
    """Only spaces may be cut off."""
    if len(text.rstrip(" ")) > length:
        raise DataError(f"value too long for type {type_name}({length})", sqlstate=STRING_TRUNCATION)
    return text[:length]
