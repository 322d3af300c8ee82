"""The calendar and time zones of `java.time`, on days and milliseconds since 1970. Invalid input raises ValueError."""

from __future__ import annotations

import re
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from functools import lru_cache
from typing import Final
from zoneinfo import ZoneInfo

DAY_MS: Final = 86_400_000
_EPOCH_ORDINAL: Final = date(1970, 1, 1).toordinal()
# The Gregorian calendar repeats every 400 years, which extends `datetime` beyond the years 1 to 9999.
_CYCLE_DAYS: Final = 146_097
_EPOCH: Final = datetime(1970, 1, 1)
_ZONE_RULES_RANGE_MS: Final = (-60_000_000_000_000, 250_000_000_000_000)

_OFFSET: Final = re.compile(r"(?:UTC|GMT|UT)?([+-])(\d\d?)(?::?(\d\d)(?::?(\d\d))?)?", re.ASCII)
_REGION: Final = re.compile(r"[A-Za-z][A-Za-z0-9/_+-]{1,63}")


def calendar_date(days: int) -> tuple[int, int, int]:
    """Return the year, month and day of a number of days since 1970."""
    cycles, rest = divmod(days, _CYCLE_DAYS)
    day = date.fromordinal(rest + _EPOCH_ORDINAL)
    return day.year + 400 * cycles, day.month, day.day


def epoch_days(year: int, month: int, day: int) -> int:
    cycles, rest = divmod(year - 2000, 400)
    return date(2000 + rest, month, day).toordinal() - _EPOCH_ORDINAL + cycles * _CYCLE_DAYS


def day_of_week(days: int) -> int:
    """Return 1 for Monday through 7 for Sunday."""
    return (days + 3) % 7 + 1


def time_of_day(hour: int, minute: int, second: int, ms: int) -> int:
    if hour > 23 or minute > 59 or second > 59:
        raise ValueError(f"{hour:02}:{minute:02}:{second:02} is not a valid time")
    return ((hour * 60 + minute) * 60 + second) * 1000 + ms


def fraction_ms(digits: str | None) -> int:
    return int(digits[:3].ljust(3, "0")) if digits else 0


@lru_cache(maxsize=1024)
def time_zone(name: str) -> tzinfo:
    """Resolve a region such as `Europe/Prague`, an offset such as `+02:00` or `UTC+2`, or `UTC`, `GMT` or `Z`."""
    if name in ("Z", "UT", "UTC", "GMT"):
        return timezone(timedelta(0), name)
    if found := _OFFSET.fullmatch(name):
        hours, minutes, seconds = (int(part) for part in found.groups("0")[1:])
        if hours <= 18 and minutes < 60 and seconds < 60:
            offset = timedelta(hours=hours, minutes=minutes, seconds=seconds)
            return timezone(offset if found[1] == "+" else -offset, f"{name[: found.start(2)]}{hours:02}:{minutes:02}")
    elif _REGION.fullmatch(name):
        try:
            return ZoneInfo(name)
        except KeyError, ValueError, OSError:
            pass
    raise ValueError(f"Unknown time-zone ID: {name[:100]}")


def zoned(ms: int, zone: tzinfo) -> datetime:
    """Return a datetime with the offset and zone name that apply at an instant. Extreme years get the rules of the nearest known year."""
    return _naive(ms).replace(tzinfo=UTC).astimezone(zone)


def offset_ms(ms: int, zone: tzinfo) -> int:
    """Return the zone's offset from UTC at an instant."""
    return _ms_of(zone.utcoffset(None) if isinstance(zone, timezone) else zoned(ms, zone).utcoffset())


def from_local(local_ms: int, zone: tzinfo) -> int:
    """Convert a wall-clock time to an instant. In a gap or an overlap the earlier offset applies, as in Java."""
    return local_ms - _ms_of(zone.utcoffset(None if isinstance(zone, timezone) else _naive(local_ms)))


def _naive(ms: int) -> datetime:
    return _EPOCH + timedelta(milliseconds=min(max(ms, _ZONE_RULES_RANGE_MS[0]), _ZONE_RULES_RANGE_MS[1]))


def _ms_of(offset: timedelta | None) -> int:
    return int(offset.total_seconds()) * 1000 if offset else 0
