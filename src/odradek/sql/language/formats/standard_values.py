"""How records hold the standard dialect's types where a format has no such type: as text, with times in ISO 8601 and in UTC."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC
from decimal import Decimal
from functools import partial
from typing import Any

from odradek.sql.language.functions.iso_time import finer_unit
from odradek.sql.language.functions.standard import decimals, intervals, text_forms, timestamps
from odradek.sql.language.functions.standard.revisions import FIRST_REVISION
from odradek.sql.language.types import sql_types as t
from odradek.sql.language.types.sql_types import SqlType
from odradek.sql.sqlstates import OUT_OF_RANGE, DataError


def to_text(sql_type: SqlType) -> Callable[[Any], str]:
    if sql_type in (t.TIMESTAMP_US, t.TIMESTAMP_TZ):
        return partial(timestamps.timestamp_text, zone=UTC if sql_type == t.TIMESTAMP_TZ else None, is_iso=True)
    return text_forms.formatter(sql_type, UTC)


def from_text(sql_type: SqlType) -> Callable[[str], Any]:
    """A record means the same in every session, so a time without an offset is in UTC. The function raises ValueError."""
    if sql_type == t.TIME_US:
        return timestamps.parse_time
    if sql_type == t.INTERVAL:
        return _raising_value_error(partial(_signed_interval, text_forms.parser(sql_type, UTC, FIRST_REVISION)))
    return _raising_value_error(text_forms.parser(t.TIMESTAMP_TZ if sql_type == t.TIMESTAMP_US else sql_type, UTC, FIRST_REVISION))


def _signed_interval(parse: Callable[[str], str], text: str) -> str:
    """pydantic and msgspec put the sign before a whole duration, which PostgreSQL does not accept."""
    if not text.startswith("-P"):
        return parse(text)
    return intervals.interval(*(-part for part in intervals.parts(parse(text[1:]))))


def from_number(sql_type: SqlType) -> Callable[[int | Decimal], Any]:
    """A time counts milliseconds, as in ksqlDB, unless its size shows a finer unit. The function raises ValueError."""

    def convert(number: int | Decimal) -> Any:
        if sql_type == t.NUMERIC:
            return decimals.checked(Decimal(number))
        if isinstance(number, int) and sql_type in (t.TIMESTAMP_US, t.TIMESTAMP_TZ):
            return timestamps.in_range(number * 1000 // (unit[1] if (unit := finer_unit(number)) else 1))
        if isinstance(number, int) and sql_type == t.TIME_US and 0 <= number * 1000 < intervals.DAY:
            return number * 1000
        raise ValueError(f"the number is not a valid {text_forms.type_name(sql_type)}")

    return _raising_value_error(convert)


def _raising_value_error(convert: Callable[[Any], Any]) -> Callable[[Any], Any]:
    def checked(value: Any) -> Any:
        try:
            return convert(value)
        except ValueError, ArithmeticError:
            # The original message quotes the value, which may be sensitive.
            raise DataError("the value is invalid or out of range for its type", sqlstate=OUT_OF_RANGE) from None

    return checked


def with_leaves(sql_type: SqlType, replacement: Callable[[SqlType], SqlType]) -> SqlType:
    """Replace each type that is not a container. The names of struct fields then count as exact."""
    if isinstance(sql_type, t.ArrayType):
        return t.ArrayType(with_leaves(sql_type.item, replacement))
    if isinstance(sql_type, t.MapType):
        return t.MapType(sql_type.key, with_leaves(sql_type.value, replacement))
    if isinstance(sql_type, t.StructType):
        return t.StructType(tuple(t.Field(name, with_leaves(one, replacement)) for name, one in sql_type.fields), keeps_case=True)
    return replacement(sql_type)
