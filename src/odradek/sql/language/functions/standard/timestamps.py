"""Dates and times in microseconds: their text, and their conversion between UTC and a zone. Years are from 1 to 9999."""

from __future__ import annotations

import re
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from functools import lru_cache
from typing import Final

from odradek.sql.language.dialect import zone_named
from odradek.sql.language.functions.standard.intervals import DAY, HOUR, MINUTE, SECOND, clock_text
from odradek.sql.sqlstates import DATETIME_OVERFLOW, INVALID_DATETIME, DataError, TimeOverflow

# It can be stored and compared. Calculations with it are out of range.
INFINITY: Final = 2**63 - 1
EPOCH: Final = datetime(1970, 1, 1)
MICROSECOND: Final = timedelta(microseconds=1)
FIRST: Final = (datetime.min - EPOCH) // MICROSECOND
LAST: Final = (datetime.max - EPOCH) // MICROSECOND
_UTC_EPOCH: Final = EPOCH.replace(tzinfo=UTC)
_SPECIAL: Final = {"infinity": INFINITY, "-infinity": -INFINITY, "epoch": 0}
# These have fixed offsets, although some are also the names of zones with daylight saving time.
_ABBREVIATIONS: Final = {
    "Z": 0,
    "WET": 0,
    "CET": 1,
    "MET": 1,
    "CEST": 2,
    "EET": 2,
    "EEST": 3,
    "BST": 1,
    "JST": 9,
    "EST": -5,
    "EDT": -4,
    "CST": -6,
    "CDT": -5,
    "MST": -7,
    "MDT": -6,
    "PST": -8,
    "PDT": -7,
}
# Python parses these much faster.
_USUAL: Final = re.compile(r"\d{4}-\d\d-\d\d[T ](?!24)\d\d:\d\d:\d\d(?:\.\d{1,6})?(?:Z|[+-]0\d:[03]0)?", re.ASCII)
_TEXT: Final = re.compile(
    r"(?:(?P<year>\d{4})(?:(?P<mark>[-/])|(?=\d{4}))(?P<month>\d\d?+)(?(mark)(?P=mark))(?P<day>\d\d?)(?:T(?=\d)| ++|\Z))?"
    r"(?:(?P<hour>\d\d?):(?P<minute>[0-5]?\d)(?::(?P<second>[0-5]?\d)(?P<fraction>\.\d{1,12})?)? *+(?P<half>[AP]M\b)? *+)?"
    r"(?:(?P<sign>[+-])(?P<hours>0\d|1[0-5]|\d(?!\d))(?::?(?P<minutes>[0-5]\d))?(?::(?P<seconds>[0-5]\d))?|(?P<zone>[A-Z][A-Z_/]*+))?",
    re.ASCII | re.IGNORECASE,
)


def in_range(micros: int) -> int:
    if not FIRST <= micros <= LAST:
        raise TimeOverflow("timestamp out of range: the years 1 to 9999 are supported")
    return micros


def as_datetime(micros: int) -> datetime:
    return EPOCH + MICROSECOND * in_range(micros)


def midnight(year: int, month: int, day: int) -> int:
    return (date(year, month, day).toordinal() - EPOCH.toordinal()) * DAY


def zone_or_abbreviation(name: str) -> tzinfo:
    hours = _ABBREVIATIONS.get(name.upper())
    return zone_named(name) if hours is None else timezone(timedelta(hours=hours))


def in_zone(instant: int, zone: tzinfo) -> datetime:
    return (_UTC_EPOCH + MICROSECOND * in_range(instant)).astimezone(zone)


def to_local(instant: int, zone: tzinfo) -> int:
    if zone is UTC or abs(instant) == INFINITY:
        return instant
    return instant + (in_zone(instant, zone).utcoffset() or timedelta()) // MICROSECOND


def to_instant(local: int, zone: tzinfo) -> int:
    """A time that a change of the clocks skips or repeats has two readings. PostgreSQL takes the later instant."""
    if zone is UTC or abs(local) == INFINITY:
        return local
    clock = as_datetime(local)
    return in_range(local - min(zone.utcoffset(clock) or timedelta(), zone.utcoffset(clock.replace(fold=1)) or timedelta()) // MICROSECOND)


def _parsed(text: str, type_name: str) -> tuple[int, int, tzinfo | None]:
    """Return the start of the day, the time of day and the zone."""
    found = _TEXT.fullmatch(text.strip(" \t\r\n"))
    if found is None or not found["hour" if type_name == "time" else "year"] or (type_name == "time" and re.search(r"\d[Tt]\d", text)):
        raise DataError(
            f'invalid input syntax for type {type_name}: "{text[:100]}". Use ISO 8601, as in 2024-05-02 12:30:00', sqlstate=INVALID_DATETIME
        )
    year, month, day, hour, minute, second = (int(one or 0) for one in found.group("year", "month", "day", "hour", "minute", "second"))
    clock = (hour % 12 + 12 * (found["half"].upper() == "PM") if found["half"] else hour) * HOUR
    clock += minute * MINUTE + second * SECOND + round(float(found["fraction"] or 0) * SECOND)
    if clock > DAY - (type_name == "time") or (found["half"] and hour > 12):
        raise DataError(f'date/time field value out of range: "{text[:100]}"', sqlstate=DATETIME_OVERFLOW)
    zone = zone_or_abbreviation(found["zone"]) if found["zone"] else None
    if found["sign"]:
        offset = timedelta(hours=int(found["hours"]), minutes=int(found["minutes"] or 0), seconds=int(found["seconds"] or 0))
        zone = timezone(-offset if found["sign"] == "-" else offset)
    return midnight(year, month, day) if found["year"] else 0, clock, zone


def parse_date(text: str) -> int:
    return _parsed(text, "date")[0] // DAY


def parse_time(text: str) -> int:
    return _parsed(text, "time")[1]


def parse_timestamp(text: str, zone: tzinfo | None = None) -> int:
    """With a default `zone`, the result is an instant. Without one it is a local time, and a zone in the text is ignored."""
    if _USUAL.fullmatch(text):
        if (found := datetime.fromisoformat(text)).tzinfo is None:
            return to_instant((found - EPOCH) // MICROSECOND, zone or UTC)
        if zone is not None:
            return in_range((found - _UTC_EPOCH) // MICROSECOND)
    if (special := _SPECIAL.get(text.lower())) is not None:
        return special
    day, clock, own_zone = _parsed(text, "timestamp")
    return in_range(day + clock if zone is None else to_instant(day + clock, own_zone or zone))


def date_text(days: int) -> str:
    return as_datetime(days * DAY).date().isoformat()


@lru_cache(maxsize=256)
def offset_text(micros: int, *, with_minutes: bool = False) -> str:
    text = ("-" if micros < 0 else "+") + clock_text(abs(micros)).removesuffix(":00")
    return text if with_minutes else text.removesuffix(":00")


def timestamp_text(micros: int, zone: tzinfo | None = None, *, is_iso: bool = False) -> str:
    if zone is UTC and not is_iso and FIRST <= micros <= LAST:
        text = (EPOCH + MICROSECOND * micros).isoformat(" ")
        return (text.rstrip("0") if micros % SECOND else text) + "+00"
    if abs(micros) == INFINITY:
        return "infinity" if micros > 0 else "-infinity"
    local = micros if zone is None else to_local(micros, zone)
    text = as_datetime(local).isoformat("T" if is_iso else " ")
    if local % SECOND:
        text = text.rstrip("0")
    return text if zone is None else text + offset_text(local - micros, with_minutes=is_iso)
