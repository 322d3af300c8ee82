"""Decimals, times and durations that JSON holds as strings.

A `format` does not state a decimal's digits, or whether a timestamp has an offset. So the JSON Schema of a class marks such a string with
the keyword `odradek.type`. Its value stays a string, and only the type of a new column changes. Existing columns read it as before.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Any, Final

from odradek.base.time_of_day import parse_time_of_day
from odradek.values import model
from odradek.values.model import Type

TYPE_KEYWORD: Final = "odradek.type"
PRECISION_KEYWORD: Final = "odradek.precision"
SCALE_KEYWORD: Final = "odradek.scale"
# The digits of a decimal that declares none, where a column needs them. The Avro serde has the same.
DEFAULT_PRECISION: Final = 38
DEFAULT_SCALE: Final = 9

INSTANT: Final = Type("timestamp", unit="us")
LOCAL_TIMESTAMP: Final = Type("timestamp", unit="us", is_local=True)
LOCAL_TIME: Final = Type("time", unit="us")
# A count of microseconds.
DURATION: Final = Type("int", unit="us")
_TYPES: Final[Mapping[str, Type]] = {
    "date": model.DATE,
    "time": LOCAL_TIME,
    "timestamp": INSTANT,
    "local-timestamp": LOCAL_TIMESTAMP,
    "duration": DURATION,
}
_DIGITS_MAX: Final = 1_000
_EPOCH: Final = datetime(1970, 1, 1)
_MICROSECOND: Final = timedelta(microseconds=1)
_DAY_US: Final = 86_400_000_000
_DATE: Final = r"\d{4}-\d\d-\d\d"
_CLOCK: Final = r"\d\d:\d\d(?::\d\d(?:\.\d{1,6}0{0,3})?)?"
_DATE_OR_TIMESTAMP: Final = re.compile(rf"{_DATE}([T ]{_CLOCK}(Z|[+-]\d\d(?::?\d\d)?)?)?", re.ASCII)
_TIME: Final = re.compile(_CLOCK, re.ASCII)
_DECIMAL: Final = re.compile(r"[+-]?(?:\d++\.?\d*+|\.\d++)(?:[eE][+-]?\d{1,9})?", re.ASCII)
_DURATION: Final = re.compile(
    r"(-?)P(?=.)(?:(\d{1,9})Y)?(?:(\d{1,12})D)?(?:T(?=.)(?:(\d{1,12})H)?(?:(\d{1,12})M)?(?:(\d{1,15})(?:\.(\d{1,6}))?S)?)?", re.ASCII
)


def marked_type(type_: Type) -> Type | None:
    """Return the type that a JSON Schema's string stands for. pydantic's decimal is a union, because it also accepts a number."""
    if is_number_or_text(type_):
        found = marked_type(type_.fields[1].type)
        return found if found is not None and found.kind == "decimal" else None
    name = type_.properties.get(TYPE_KEYWORD) if type_.kind == "string" else None
    if name != "decimal":
        return _TYPES.get(str(name))
    precision, scale = _digits(type_, PRECISION_KEYWORD), _digits(type_, SCALE_KEYWORD)
    if scale is None:
        return Type("decimal")
    return Type("decimal", precision=max(precision or DEFAULT_PRECISION, scale), scale=scale)


def is_number_or_text(type_: Type) -> bool:
    return type_.kind == "union" and [branch.type.kind for branch in type_.fields] == ["float", "string"]


def _digits(type_: Type, keyword: str) -> int | None:
    count = type_.properties.get(keyword)
    return count if type(count) is int and 0 <= count <= _DIGITS_MAX else None


def time_type_of(text: str) -> Type | None:
    """Return the type of ISO 8601 text that is a date, or a timestamp that microseconds hold exactly."""
    found = _DATE_OR_TIMESTAMP.fullmatch(text)
    if found is None:
        return None
    clock, offset = found.groups()
    if clock is None:
        return model.DATE
    return LOCAL_TIMESTAMP if offset is None else INSTANT


def parser_of(type_: Type) -> Callable[[Any], Any]:
    """Return the function from text to an exact value. It raises ValueError. Times and durations are in microseconds."""
    if type_ is DURATION:
        return parse_duration
    if type_.kind == "timestamp":
        return _parse_local_timestamp if type_.is_local else _parse_instant
    parsers: dict[str, Callable[[Any], Any]] = {"decimal": parse_decimal, "date": _parse_date, "time": _parse_time}
    return parsers[type_.kind]


def parse_decimal(value: str | int | float) -> Decimal:
    text = str(value)
    if not _DECIMAL.fullmatch(text):
        raise ValueError("the value is not a finite decimal")
    return Decimal(text)


def _parse_date(text: str) -> int:
    if time_type_of(text) is not model.DATE:
        raise ValueError("the text is not a date")
    return (date.fromisoformat(text) - _EPOCH.date()).days


def _parse_time(text: str) -> int:
    if not _TIME.fullmatch(text):
        raise ValueError("the text is not a time without an offset")
    return (datetime.combine(_EPOCH, parse_time_of_day(text)) - _EPOCH) // _MICROSECOND


def _parse_local_timestamp(text: str) -> int:
    if time_type_of(text) is not LOCAL_TIMESTAMP:
        raise ValueError("the text is not a timestamp without an offset")
    return (datetime.fromisoformat(text) - _EPOCH) // _MICROSECOND


def _parse_instant(text: str) -> int:
    """A timestamp without an offset is in UTC, as in SQL."""
    if time_type_of(text) not in (INSTANT, LOCAL_TIMESTAMP):
        raise ValueError("the text is not a timestamp")
    parsed = datetime.fromisoformat(text)
    return (parsed.replace(tzinfo=parsed.tzinfo or UTC) - _EPOCH.replace(tzinfo=UTC)) // _MICROSECOND


def parse_duration(text: str) -> int:
    """Read a `timedelta` as pydantic writes it, where a year is 365 days."""
    found = _DURATION.fullmatch(text)
    if found is None:
        raise ValueError("the text is not a duration of fixed length")
    years, days, hours, minutes, seconds = (int(part or 0) for part in found.group(2, 3, 4, 5, 6))
    total_s = (((years * 365 + days) * 24 + hours) * 60 + minutes) * 60 + seconds
    total_us = total_s * 1_000_000 + int((found[7] or "").ljust(6, "0"))
    return -total_us if found[1] else total_us


def duration_text(duration_us: int) -> str:
    """ISO 8601 without years, whose length each reader defines differently."""
    days, rest_us = divmod(abs(duration_us), _DAY_US)
    seconds, fraction = divmod(rest_us, 1_000_000)
    sign = "-" if duration_us < 0 else ""
    fraction_text = f".{fraction:06}".rstrip("0") if fraction else ""
    return f"{sign}P{days}DT{seconds}{fraction_text}S"


def without_years(text: Any) -> Any:
    """pydantic writes 365 days as `P1Y`, which SQL reads as twelve months. Any other value is returned as it is."""
    try:
        return duration_text(parse_duration(text)) if isinstance(text, str) and "Y" in text else text
    except ValueError:
        return text
