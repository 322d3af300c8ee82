"""Converts the columns of a change event from Debezium's encoding to the Python values that `odradek.sql` returns for them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Final

from odradek.changes.column_types import connect_name, logical_type
from odradek.changes.event_values import column_decoding
from odradek.changes.row_objects import to_date, to_datetime, to_time_or_duration
from odradek.changes.row_text import interval_parts
from odradek.values.conversion import Convert, chained, nullable
from odradek.values.model import Type

# By the kind of a decoded value.
_OBJECTS: Final[Mapping[str, Convert]] = {"date": to_date, "time": to_time_or_duration, "timestamp": to_datetime}


def column_conversion(written: Type) -> Convert:
    """The conversion raises ValueError or OverflowError for a value that Python's class cannot hold, such as the date `infinity`."""
    if written.kind == "list":
        convert_item = column_conversion(written.item)
        return nullable(lambda items: [convert_item(item) for item in items])
    return nullable(_scalar_conversion(written))


def _scalar_conversion(written: Type) -> Convert | None:
    match connect_name(written):
        case "io.debezium.time.ZonedTimestamp":
            return datetime.fromisoformat
        case "io.debezium.time.Interval":
            return _interval
        case "io.debezium.time.MicroDuration":
            return lambda count: timedelta(microseconds=count)
        case "io.debezium.data.Json":
            return json.loads
    return chained(column_decoding(written), _OBJECTS.get(logical_type(written).kind))


def _interval(text: str) -> timedelta | str:
    """A month has no fixed length, so an interval with months stays ISO 8601 text."""
    parts = interval_parts(text)
    return text if parts.years or parts.months else timedelta(days=parts.days, microseconds=parts.time_us)
