"""Parses and formats PostgreSQL's text representation of values. It expects the session settings in `SESSION_SETTINGS`.

Dates are days and timestamps are microseconds since 1970, because PostgreSQL has years that Python's `datetime` does not.
Every parser raises ValueError for text that it cannot represent.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Final, NamedTuple

SESSION_SETTINGS: Final = (
    "SET datestyle = 'ISO'",
    "SET intervalstyle = 'iso_8601'",
    "SET bytea_output = 'hex'",
    "SET extra_float_digits = 3",
)
DAY_US: Final = 86_400_000_000
# Debezium's average month: 365.25 / 12 days.
MONTH_US: Final = DAY_US * 1_461 // 48

# The Gregorian calendar repeats every 400 years.
_CYCLE_DAYS: Final = 146_097
_EPOCH_ORDINAL: Final = date(1970, 1, 1).toordinal()
_EPOCH: Final = datetime.fromisoformat("1970-01-01")
_MICROSECOND: Final = timedelta(microseconds=1)
# Python parses these several times faster.
_USUAL_TIMESTAMP: Final = re.compile(r"[1-9]\d{3}-\d\d-\d\d(?: (?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d{1,6})?)?", re.ASCII)
_DATE: Final = re.compile(r"([+-]?\d{4,})-(\d\d)-(\d\d)(?:[ T](.+?))??( BC)?")
_TIME: Final = re.compile(r"(\d\d):(\d\d)(?::(\d\d)(?:\.(\d+))?)?(?:Z|([+-])(\d\d)(?::(\d\d))?(?::(\d\d))?)?")
_INTERVAL: Final = re.compile(r"P(?:(-?\d+)Y)?(?:(-?\d+)M)?(?:(-?\d+)D)?(?:T(?:(-?\d+)H)?(?:(-?\d+)M)?(?:(-?[\d.]+)S)?)?")
_QUOTED: Final = r'"((?:[^"\\]++|\\.)*+)"'
_ARRAY_ELEMENT: Final = re.compile(rf"{_QUOTED}|([^,]+)", re.DOTALL)
_HSTORE_PAIR: Final = re.compile(rf"{_QUOTED}=>(?:{_QUOTED}|NULL)", re.DOTALL)
_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)


class Interval(NamedTuple):
    """The parts of an interval; each has its own sign."""

    years: int
    months: int
    days: int
    hours: int
    minutes: int
    seconds: Decimal

    @property
    def microseconds(self) -> int:
        """The approximate length, with average months."""
        time_us = (self.hours * 60 + self.minutes) * 60_000_000 + int(self.seconds * 1_000_000)
        return (self.years * 12 + self.months) * MONTH_US + self.days * DAY_US + time_us


def quoted(name: str) -> str:
    """An SQL identifier."""
    return '"' + name.replace('"', '""') + '"'


def parse_timestamp(text: str) -> int:
    """Microseconds since 1970 for a date or timestamp, in PostgreSQL's format or in ISO 8601. Without an offset, it is in UTC."""
    if _USUAL_TIMESTAMP.fullmatch(text):
        return (datetime.fromisoformat(text) - _EPOCH) // _MICROSECOND
    year, month, day, clock, era = _groups(_DATE, text, "a timestamp")
    cycles, year_in_cycle = divmod((1 - int(year) if era else int(year)) - 1, 400)
    days = date(year_in_cycle + 1, int(month), int(day)).toordinal() + cycles * _CYCLE_DAYS - _EPOCH_ORDINAL
    return days * DAY_US + (parse_time(clock) if clock else 0)


def parse_time(text: str) -> int:
    """Microseconds since midnight in UTC. An offset can move the result before or past that day."""
    hours, minutes, seconds, fraction, sign, *offset = _groups(_TIME, text, "a time")
    offset_s = sum(int(part or 0) * unit for part, unit in zip(offset, (3_600, 60, 1), strict=True))
    total_s = int(hours) * 3_600 + int(minutes) * 60 + int(seconds or 0) + (offset_s if sign == "-" else -offset_s)
    return total_s * 1_000_000 + int(fraction[:6].ljust(6, "0"))


def parse_interval(text: str) -> Interval:
    """An interval in ISO 8601."""
    years, months, days, hours, minutes, seconds = (part or "0" for part in _groups(_INTERVAL, text, "a finite interval"))
    return Interval(int(years), int(months), int(days), int(hours), int(minutes), Decimal(seconds))


def parse_bytes(text: str) -> bytes:
    """A `bytea` value."""
    return bytes.fromhex(text[2:])


def parse_array(text: str) -> list[str | None]:
    """The elements of a one-dimensional array. A lower bound other than 1 is not preserved."""
    body = text[text.index("{") + 1 : -1]
    if body.startswith("{"):
        raise ValueError("the array has several dimensions, but its column is declared with one")
    return [
        _unescaped(found[1]) if found[2] is None else None if found[2] == "NULL" else found[2] for found in _ARRAY_ELEMENT.finditer(body)
    ]


def parse_hstore(text: str) -> dict[str, str | None]:
    """An `hstore` value."""
    return {_unescaped(found[1]): None if found[2] is None else _unescaped(found[2]) for found in _HSTORE_PAIR.finditer(text)}


def hstore_text(pairs: dict[str, str | None]) -> str:
    """The input for an `hstore` column."""
    return ", ".join(f"{_escaped(key)}=>{'NULL' if value is None else _escaped(str(value))}" for key, value in pairs.items())


def time_text(microseconds: int) -> str:
    """A time of day, up to 24:00:00."""
    seconds, fraction = divmod(microseconds, 1_000_000)
    return f"{seconds // 3_600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}{f'.{fraction:06}' if fraction else ''}"


def timestamp_text(microseconds: int) -> str:
    """The input for a date or timestamp column, in UTC."""
    year, rest = _year_and_rest(microseconds)
    return f"{year:04}-{rest}+00" if year > 0 else f"{1 - year:04}-{rest}+00 BC"


def iso_timestamp_text(microseconds: int) -> str:
    """ISO 8601 in UTC. A year outside 0 to 9999 has a sign, as in Java."""
    year, rest = _year_and_rest(microseconds)
    return f"{year:04}-{rest}Z" if 0 <= year <= 9_999 else f"{year:+05}-{rest}Z"


def _year_and_rest(microseconds: int) -> tuple[int, str]:
    days, time_us = divmod(microseconds, DAY_US)
    cycles, day_in_cycle = divmod(days + _EPOCH_ORDINAL - 1, _CYCLE_DAYS)
    day = date.fromordinal(day_in_cycle + 1)
    return day.year + cycles * 400, f"{day.month:02}-{day.day:02}T{time_text(time_us)}"


def _groups(pattern: re.Pattern[str], text: str, expected: str) -> tuple[str, ...]:
    found = pattern.fullmatch(text)
    if found is None:
        raise ValueError(f"the value is not {expected}")
    return found.groups("")


def _unescaped(text: str) -> str:
    return _ESCAPE.sub(r"\1", text)


def _escaped(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def without_placeholders(sql: str) -> str:
    """Escape a part of a statement. The driver takes any percent sign for a placeholder, even in a quoted name."""
    return sql.replace("%", "%%")


def identifier(*parts: str) -> str:
    """A qualified name for a statement that goes through the driver's parameter substitution."""
    return without_placeholders(".".join(map(quoted, parts)))


def oid_array(oids: Iterable[int]) -> str:
    """The text of a parameter that is cast to oid[]."""
    return f"{{{','.join(map(str, oids))}}}"
