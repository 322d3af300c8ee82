"""Converts DATE, TIME and TIMESTAMP values to and from ISO 8601 text. Invalid text raises ValueError."""

from __future__ import annotations

import re
from typing import Final

from odradek.base.java.calendar import (
    DAY_MS,
    calendar_date,
    epoch_days,
    fraction_ms,
    from_local,
    time_of_day,
    time_zone,
)

UNIT_MS: Final = {"DAYS": DAY_MS, "HOURS": 3_600_000, "MINUTES": 60_000, "SECONDS": 1_000, "MILLISECONDS": 1}

_DATE_PATTERN: Final = r"(\d{4}|[+-]\d{4,9})(?:-(\d\d)(?:-(\d\d))?)?"
_DATE: Final = re.compile(_DATE_PATTERN, re.ASCII)
_TIME: Final = re.compile(r"(\d\d):(\d\d)(?::(\d\d)(?:\.(\d{0,9}))?)?", re.ASCII)
_TIMESTAMP: Final = re.compile(_DATE_PATTERN + r"(?:[T ](?:(\d\d)(?::(\d\d)(?::(\d\d)(?:\.(\d{0,9}))?)?)?)?(Z|[+-][\d:]{1,8})?)?", re.ASCII)
# DuckDB matches this pattern too.
SORTABLE_PATTERN: Final = (
    r"(\d{4}-\d\d-\d\d)[T ]((?:[01]\d|2[0-3]):[0-5]\d)(?::([0-5]\d)(?:\.(\d{1,9}))?)?(?:Z|([+-])(0\d|1[0-7])(?::?([0-5]\d))?)?"
)
_SORTABLE: Final = re.compile(SORTABLE_PATTERN, re.ASCII)


def parse_date(text: str) -> int:
    """Parse `2020-05-26`, `2020-05` or `2020`."""
    try:
        year, month, day = _groups(_DATE, text)
        return epoch_days(int(year), int(month or 1), int(day or 1))
    except ValueError as error:
        raise _failure("date", text, error, "yyyy-MM-dd") from None


def parse_time(text: str) -> int:
    """Parse `01:34:20.123`, `01:34:20` or `01:34`."""
    try:
        hour, minute, second, fraction = _groups(_TIME, text)
        return time_of_day(int(hour), int(minute), int(second or 0), fraction_ms(fraction))
    except ValueError as error:
        raise _failure("time", text, error, "HH:mm:ss.SSS") from None


def parse_timestamp(text: str) -> int:
    """Parse `2020-05-26T01:34:20.123+0200` or a prefix of it. A space may replace the T, and the default zone is UTC."""
    try:
        year, month, day, hour, minute, second, fraction, zone = _groups(_TIMESTAMP, text)
        local = epoch_days(int(year), int(month or 1), int(day or 1)) * DAY_MS
        local += time_of_day(int(hour or 0), int(minute or 0), int(second or 0), fraction_ms(fraction))
        return from_local(local, time_zone(zone)) if zone else local
    except ValueError as error:
        raise _failure("timestamp", text, error, "yyyy-MM-dd'T'HH:mm:ss.SSS") from None


def sortable_time(text: str) -> str | None:
    """Rewrite a date with a time of day in UTC with nine fraction digits, so that text order is time order. Other text gives None."""
    if (found := _SORTABLE.fullmatch(text)) is None:
        return None
    try:
        in_utc = timestamp_text(parse_timestamp(text))
    except ValueError:
        return None
    return in_utc + (found[4] or "").ljust(9, "0")[3:] if in_utc > "0001" else None


def _groups(pattern: re.Pattern[str], text: str) -> tuple[str, ...]:
    if (found := pattern.fullmatch(text.strip())) is None:
        raise ValueError("the text does not match the format")
    return found.groups("")


def _failure(kind: str, text: str, error: ValueError, pattern: str) -> ValueError:
    return ValueError(f"Failed to parse {kind} '{text[:100]}': {error}\nRequired format is: \"{pattern}\". Trailing parts are optional.")


def date_text(days: int) -> str:
    year, month, day = calendar_date(days)
    return f"{year:04}-{month:02}-{day:02}" if 0 <= year <= 9999 else f"{year:+05}-{month:02}-{day:02}"


def time_text(ms: int) -> str:
    """Format like ksqlDB's CAST: without milliseconds, and without seconds if they are zero."""
    text = _clock_text(ms)
    return text.removesuffix(":00")


def timestamp_text(ms: int) -> str:
    days, rest = divmod(ms, DAY_MS)
    return f"{date_text(days)}T{_clock_text(rest)}.{rest % 1000:03}"


def _clock_text(ms: int) -> str:
    return f"{ms // 3_600_000:02}:{ms // 60_000 % 60:02}:{ms // 1000 % 60:02}"


def finer_unit(time: int) -> tuple[str, int] | None:
    """Recognize the years 2001 to 2096 in microseconds or nanoseconds, for a number whose unit no schema specifies.

    Return the unit and its count per millisecond. As milliseconds, these numbers would be after the year 30,000.
    """
    if time >= 10**15:
        for unit, factor in (("microseconds", 1_000), ("nanoseconds", 1_000_000)):
            if 10**12 <= time // factor < 4 * 10**12:
                return unit, factor
    return None
