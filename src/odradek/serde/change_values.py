"""Converts the columns of a change event from Debezium's encoding to the Python values that `odradek.sql` returns for them."""

from __future__ import annotations

import json
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Final

from odradek.base.java.numbers import shortest_float32
from odradek.changes.column_types import connect_name, exact_decimal, logical_type
from odradek.changes.row_text import interval_parts
from odradek.values.conversion import Convert, nullable
from odradek.values.model import PER_SECOND, TIME_KINDS, Type
from odradek.values.scalars import to_python

_MICROSECONDS_PER_SECOND: Final = PER_SECOND["us"]


def column_conversion(written: Type) -> Convert:
    """The conversion raises ValueError or OverflowError for a value that Python's class cannot hold, such as the date `infinity`."""
    if written.kind == "list":
        convert_item = column_conversion(written.item)
        return nullable(lambda items: [convert_item(item) for item in items])
    return nullable(_scalar_conversion(written))


def _scalar_conversion(written: Type) -> Convert | None:
    meaning = logical_type(written)
    if meaning.kind == "decimal":
        return partial(exact_decimal, scale=meaning.scale)
    if meaning.kind == "time":
        return _time_conversion(meaning)
    if meaning.kind in TIME_KINDS:
        # A timestamp with a time zone is text, so a number has none.
        return to_python(replace(meaning, is_local=True))
    if meaning.kind == "float" and meaning.bits == 32:
        return shortest_float32
    match connect_name(written):
        case "io.debezium.time.ZonedTimestamp":
            return datetime.fromisoformat
        case "io.debezium.time.Interval":
            return _interval
        case "io.debezium.time.MicroDuration":
            return lambda count: timedelta(microseconds=count)
        case "io.debezium.data.Json":
            return json.loads
        case "io.debezium.data.Bits":
            return partial(int.from_bytes, byteorder="little")
    return None


def _time_conversion(meaning: Type) -> Convert:
    """MySQL's TIME can be negative, or 24 hours and more. It is then a duration."""
    per_second = PER_SECOND[meaning.unit]
    to_time = nullable(to_python(meaning))

    def convert(count: int) -> Any:
        duration = timedelta(microseconds=count * _MICROSECONDS_PER_SECOND // per_second)
        return duration if duration.days else to_time(count)

    return convert


def _interval(text: str) -> timedelta | str:
    """A month has no fixed length, so an interval with months stays ISO 8601 text."""
    parts = interval_parts(text)
    return text if parts.years or parts.months else timedelta(days=parts.days, microseconds=parts.time_us)
