"""The SQL types of the strings that a class's JSON Schema marks as decimals and times, and their conversion for writing.

The JSON format parses a string as its column's type. Only a duration is read differently, because a year of a class has 365 days.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final

from odradek.sql.language.functions.standard import intervals, timestamps
from odradek.sql.language.types import sql_types as t
from odradek.values import typed_text
from odradek.values.conversion import Convert, conversion
from odradek.values.model import Type


def marked_sql_type(type_: Type, *, is_standard: bool) -> t.SqlType | None:
    """ksqlDB's times have only milliseconds, so they stay text in that dialect."""
    marked = typed_text.marked_type(type_)
    if marked is None:
        return None
    if marked.kind == "decimal":
        if marked.precision is not None and marked.scale is not None:
            return t.DecimalType(marked.precision, marked.scale)
        return t.NUMERIC if is_standard else t.DecimalType(typed_text.DEFAULT_PRECISION, typed_text.DEFAULT_SCALE)
    times = {
        typed_text.INSTANT: t.TIMESTAMP_TZ,
        typed_text.LOCAL_TIMESTAMP: t.TIMESTAMP_US,
        typed_text.LOCAL_TIME: t.TIME_US,
        typed_text.DURATION: t.INTERVAL,
    }
    return times.get(marked, t.ISO_DATE) if is_standard else None


@dataclass(frozen=True)
class MarkedText(t.Primitive):
    """A part of a schema that is being written. `plain` is its type without the mark: a string, or a union that ends with one."""

    plain: t.SqlType


# The text of a `timedelta`.
DURATION_TEXT: Final = MarkedText("DURATION", t.STRING)


def has_marked_duration(root: Type) -> bool:
    marked: list[Type | None] = []
    # This visits each part once, even in a type that contains itself.
    conversion(root, lambda part: marked.append(typed_text.marked_type(part)))
    return any(type_ is typed_text.DURATION for type_ in marked)


def text_writer(source: t.SqlType, target: MarkedText) -> Convert | None:
    """Return the conversion of a type that an ordinary string does not accept in this form."""
    if isinstance(source, t.DecimalType) or source == t.NUMERIC:
        if isinstance(target.plain, t.StructType):
            branch = target.plain.fields[-1].name
            return lambda number: {branch: format(number, "f")}
        return lambda number: format(number, "f")
    if target.plain != t.STRING:
        return None
    return {"DATE": timestamps.date_text, "INTERVAL": _duration_text}.get(source.base)


def _duration_text(interval: Any) -> str:
    months, days, micros = intervals.parts(interval)
    if months:
        raise ValueError("the schema's duration cannot hold months or years")
    return typed_text.duration_text(days * intervals.DAY + micros)
