"""Date and time functions. The default time zone is UTC, whatever the server's zone is."""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from functools import partial
from typing import Final

from odradek.base.java import date_time_formatter
from odradek.base.java.calendar import (
    DAY_MS,
    calendar_date,
    day_of_week,
    epoch_days,
    offset_ms,
    time_zone,
)
from odradek.sql.language.functions.iso_time import UNIT_MS, finer_unit, sortable_time
from odradek.sql.language.functions.java_numbers import divide_integers, integer_fitter, wrap_bigint
from odradek.sql.language.functions.signatures import CallSite, Library
from odradek.sql.sqlstates import OUT_OF_RANGE, DataError

library: Final = Library("DATE / TIME")
_as_int: Final = integer_fitter(32, wraps=False)
_as_bigint: Final = integer_fitter(64, wraps=False)

_EXAMPLE: Final = "TIMESTAMP '2024-05-17T14:30:45'"
_MONTHS_IN: Final = {"MONTH": 1, "QUARTER": 3, "YEAR": 12, "DECADE": 120}


def _check_milliseconds(ms: int) -> int:
    if found := finer_unit(ms):
        raise ValueError(f"The time {ms} appears to be in {found[0]}. Divide it by {found[1]} to get milliseconds.")
    return ms


def _now() -> int:
    return time.time_ns() // 1_000_000


def _same(value: int) -> int:
    return value


library.declare("NOW", "-> TIMESTAMP", description="Returns the current time, which is read again for each row.", is_addition=True)(_now)
library.alias("CURRENT_TIMESTAMP", "NOW")
library.declare("CURRENT_DATE", "-> DATE", description="Returns the current date in UTC.", is_addition=True)(lambda: _now() // DAY_MS)
library.declare("CURRENT_TIME", "-> TIME", description="Returns the current time of day in UTC.", is_addition=True)(lambda: _now() % DAY_MS)


@library.declare("UNIX_TIMESTAMP", "TIMESTAMP timestamp? -> BIGINT", "UNIX_TIMESTAMP(TIMESTAMP '1970-01-01T00:01')")
def _unix_timestamp(ms: int | None = None) -> int:
    """Returns the milliseconds since 1970 of a timestamp, or of the current time."""
    return _now() if ms is None else ms


@library.declare("UNIX_DATE", "DATE date? -> INTEGER", "UNIX_DATE(DATE '1970-02-01')")
def _unix_date(days: int | None = None) -> int:
    """Returns the days since 1970 of a date, or of the current date."""
    return _now() // DAY_MS if days is None else days


library.declare(
    "FROM_UNIXTIME",
    "BIGINT milliseconds -> TIMESTAMP",
    "FROM_UNIXTIME(1500)",
    description="Converts milliseconds since 1970 to a timestamp.",
)(_check_milliseconds)
library.declare("FROM_DAYS", "INTEGER days -> DATE", "FROM_DAYS(31)", description="Converts days since 1970 to a date.")(_same)

library.declare(
    "FORMAT_TIMESTAMP",
    "TIMESTAMP timestamp, STRING pattern, STRING zone? -> STRING",
    f"FORMAT_TIMESTAMP({_EXAMPLE}, 'd MMM yyyy HH:mm z', 'Europe/Prague')",
    description="Formats a timestamp with a pattern, in UTC or in a time zone.",
)(date_time_formatter.format_timestamp)
library.declare(
    "FORMAT_DATE",
    "DATE date, STRING pattern -> STRING",
    "FORMAT_DATE(DATE '2024-05-17', 'EEEE')",
    description="Formats a date with a pattern that has no time fields.",
)(date_time_formatter.format_date)
library.declare(
    "FORMAT_TIME",
    "TIME time, STRING pattern -> STRING",
    "FORMAT_TIME(TIME '14:30', 'h:mm a')",
    description="Formats a time with a pattern that has no date fields.",
)(date_time_formatter.format_time)
library.declare(
    "PARSE_TIMESTAMP",
    "STRING input, STRING pattern, STRING zone? -> TIMESTAMP",
    "PARSE_TIMESTAMP('17.5.2024 14:30', 'd.M.yyyy HH:mm', 'Europe/Prague')",
    description="Parses a timestamp with a pattern. The zone, UTC by default, applies if the input has none.",
)(date_time_formatter.parse_timestamp)


@library.declare("PARSE_DATE", "STRING input, STRING pattern -> DATE", "PARSE_DATE('17/05/2024', 'dd/MM/yyyy')")
def _parse_date(text: str, pattern: str) -> int:
    """Parses a date with a pattern and ignores trailing text. A time other than midnight is an error. As in ksqlDB, a two-digit year
    is at most 80 years ago, and February 30 rolls over into March."""
    days, ms, _ = date_time_formatter.parse(text, pattern, lenient=True)
    if ms:
        raise ValueError("Date format contains time field.")
    return days or 0


@library.declare("PARSE_TIME", "STRING input, STRING pattern -> TIME", "PARSE_TIME('2:30 PM', 'h:mm a')")
def _parse_time(text: str, pattern: str) -> int:
    """Parses a time with a pattern that has no date fields."""
    days, ms, _ = date_time_formatter.parse(text, pattern)
    if days is not None or ms is None:
        raise ValueError("The pattern of a time must have time fields and no date fields.")
    return ms % DAY_MS


library.declare(
    "TIMESTAMPTOSTRING",
    "BIGINT milliseconds, STRING pattern, STRING zone? -> STRING",
    "TIMESTAMPTOSTRING(0, 'yyyy-MM-dd HH:mm')",
    description="Like FORMAT_TIMESTAMP, for milliseconds since 1970.",
)(lambda ms, *rest: date_time_formatter.format_timestamp(_check_milliseconds(ms), *rest))
library.declare(
    "STRINGTOTIMESTAMP",
    "STRING input, STRING pattern, STRING zone? -> BIGINT",
    "STRINGTOTIMESTAMP('1970-01-02', 'yyyy-MM-dd')",
    description="Like PARSE_TIMESTAMP, but returns milliseconds since 1970.",
)(date_time_formatter.parse_timestamp)
library.declare(
    "DATETOSTRING",
    "INTEGER days, STRING pattern -> STRING",
    "DATETOSTRING(31, 'yyyyMMdd')",
    description="Like FORMAT_DATE, for days since 1970.",
)(date_time_formatter.format_date)


@library.declare("STRINGTODATE", "STRING input, STRING pattern -> INTEGER", "STRINGTODATE('19700201', 'yyyyMMdd')")
def _string_to_date(text: str, pattern: str) -> int:
    """Parses a date with a pattern and returns days since 1970."""
    if (days := date_time_formatter.parse(text, pattern).days) is None:
        raise ValueError("The pattern of a date must have date fields.")
    return _as_int(days)


def _declare_shifts(prefix: str, example: str, remark: str, shift: Callable[[int, int], int]) -> None:
    declaration = f"INTERVALUNIT unit, INTEGER count, {prefix} {prefix.lower()} -> {prefix}"

    def factory(sign: int, site: CallSite) -> Callable[[str, int, int], int]:
        fit = integer_fitter(32 if prefix == "DATE" else 64, site.wraps)
        return lambda unit, count, value: fit(shift(value, sign * count * UNIT_MS[unit]))

    for name, sign, action in ((f"{prefix}ADD", 1, "Adds an interval to"), (f"{prefix}SUB", -1, "Subtracts an interval from")):
        description = f"{action} a {prefix.lower()}.{remark}"
        library.declare(name, declaration, f"{name}({example})", description=description, is_factory=True)(partial(factory, sign))


_declare_shifts("DATE", "DAYS, 20, DATE '2024-05-17'", "", lambda days, ms: divide_integers(days * DAY_MS + ms, DAY_MS))
_declare_shifts("TIME", "HOURS, 10, TIME '14:30'", " The result wraps at midnight.", lambda value, ms: (value + ms) % DAY_MS)
_declare_shifts("TIMESTAMP", f"MINUTES, 30, {_EXAMPLE}", "", lambda value, ms: value + ms)


@library.declare(
    "CONVERT_TZ", "TIMESTAMP timestamp, STRING source, STRING target -> TIMESTAMP", f"CONVERT_TZ({_EXAMPLE}, 'UTC', 'Asia/Tokyo')"
)
def _convert_zone(ms: int, source: str, target: str) -> int:
    """Shifts a timestamp by the difference between two time zones."""
    return _as_bigint(ms + offset_ms(ms, time_zone(target)) - offset_ms(ms, time_zone(source)))


@library.declare("SORTABLE_TIME", "STRING input -> STRING", "SORTABLE_TIME('2024-05-17 14:30+02:00')", is_addition=True)
def _sortable_time(text: str) -> str:
    """Rewrites an ISO date with a time of day in UTC with nanoseconds, so that text order is time order. Other text is unchanged."""
    return sortable_time(text) or text


# PostgreSQL's template fields, and Java's. A field precedes those that are a prefix of it.
_TEMPLATE_FIELDS: Final = {
    "YYYY": "yyyy",
    "YY": "yy",
    "MM": "MM",
    "Mon": "MMM",
    "DDD": "DDD",
    "DD": "dd",
    "Dy": "EEE",
    "HH24": "HH",
    "HH12": "hh",
    "HH": "hh",
    "MI": "mm",
    "SS": "ss",
    "MS": "SSS",
    "US": "SSSSSS",
    "AM": "a",
    "PM": "a",
    '"T"': "'T'",
    '"Z"': "'Z'",
}
_TEMPLATE_PART: Final = re.compile("|".join([*_TEMPLATE_FIELDS, "[^-/:., ]"]))


def _java_pattern(template: str) -> str:
    try:
        return _TEMPLATE_PART.sub(lambda found: _TEMPLATE_FIELDS[found[0]], template)
    except KeyError:
        raise ValueError(f"The template '{template[:100]}' can have only the fields {', '.join(_TEMPLATE_FIELDS)}") from None


@library.declare("TO_CHAR", "TIMESTAMP timestamp, STRING template -> STRING", f"TO_CHAR({_EXAMPLE}, 'YYYY-MM')", is_addition=True)
def _to_char(ms: int, template: str) -> str:
    """Formats a timestamp with a PostgreSQL template of `YYYY`, `YY`, `MM`, `Mon`, `DD`, `DDD`, `Dy`, `HH24`, `HH12`, `MI`, `SS`, `MS`,
    `US` and `AM`."""
    return date_time_formatter.format_timestamp(ms, _java_pattern(template))


@library.declare("TO_TIMESTAMP", "DOUBLE seconds -> TIMESTAMP", "TO_TIMESTAMP(1.5)", is_addition=True)
def _from_seconds(seconds: float) -> int:
    """Converts seconds since 1970 to a timestamp."""
    if wrap_bigint(ms := round(seconds * 1000)) != ms:
        raise DataError("The timestamp is out of range", sqlstate=OUT_OF_RANGE)
    return ms


@library.declare("TO_TIMESTAMP", "STRING input, STRING template -> TIMESTAMP")
def _to_timestamp(text: str, template: str) -> int:
    """With a template as in TO_CHAR, it parses text."""
    return date_time_formatter.parse_timestamp(text, _java_pattern(template))


@library.declare("TO_DATE", "STRING input, STRING template -> DATE", "TO_DATE('17.05.2024', 'DD.MM.YYYY')", is_addition=True)
def _to_date(text: str, template: str) -> int:
    """Parses a date with a template as in TO_CHAR."""
    return _to_timestamp(text, template) // DAY_MS


def _unit(name: str) -> str:
    return name.upper().removesuffix("S")


@library.declare("DATE_TRUNC", "STRING unit, TIMESTAMP|BIGINT timestamp -> TIMESTAMP", f"DATE_TRUNC('hour', {_EXAMPLE})", is_addition=True)
def _truncate(name: str, ms: int) -> int:
    """Rounds down to the start of a `millisecond`, `second`, `minute`, `hour`, `day`, `week` (Monday), `month`, `quarter`, `year` or
    `decade`. A BIGINT, such as ROWTIME, is read as milliseconds since 1970."""
    _check_milliseconds(ms)
    unit, days = _unit(name), ms // DAY_MS
    if (size := UNIT_MS.get(f"{unit}S")) is not None:
        return ms - ms % size
    if unit == "WEEK":
        return (days - day_of_week(days) + 1) * DAY_MS
    if unit not in _MONTHS_IN:
        raise ValueError(f"Unknown unit '{name[:100]}'")
    year, month, _ = calendar_date(days)
    year, month = divmod((year * 12 + month - 1) // _MONTHS_IN[unit] * _MONTHS_IN[unit], 12)
    return epoch_days(year, month + 1, 1) * DAY_MS


library.declare("DATE_TRUNC", "STRING unit, DATE date -> TIMESTAMP")(lambda name, days: _truncate(name, days * DAY_MS))


def _day_of_year(days: int) -> int:
    return days - epoch_days(calendar_date(days)[0], 1, 1) + 1


def _thursday(ms: int) -> int:
    """Return the Thursday of the week, which determines the ISO year and week number."""
    return ms // DAY_MS - day_of_week(ms // DAY_MS) + 4


_PARTS: Final[dict[str, Callable[[int], int]]] = {
    "YEAR": lambda ms: calendar_date(ms // DAY_MS)[0],
    "QUARTER": lambda ms: (calendar_date(ms // DAY_MS)[1] + 2) // 3,
    "MONTH": lambda ms: calendar_date(ms // DAY_MS)[1],
    "WEEK": lambda ms: (_day_of_year(_thursday(ms)) + 6) // 7,
    "DAY": lambda ms: calendar_date(ms // DAY_MS)[2],
    "HOUR": lambda ms: ms // 3_600_000 % 24,
    "MINUTE": lambda ms: ms // 60_000 % 60,
    "SECOND": lambda ms: ms // 1000 % 60,
    "MILLISECOND": lambda ms: ms % 60_000,
    "DOW": lambda ms: day_of_week(ms // DAY_MS) % 7,
    "ISODOW": lambda ms: day_of_week(ms // DAY_MS),
    "DOY": lambda ms: _day_of_year(ms // DAY_MS),
    "ISOYEAR": lambda ms: calendar_date(_thursday(ms))[0],
    "EPOCH": lambda ms: ms // 1000,
}


@library.declare("DATE_PART", "STRING field, TIMESTAMP|BIGINT|TIME value -> BIGINT", f"EXTRACT(DOY FROM {_EXAMPLE})", is_addition=True)
def _part(name: str, ms: int) -> int:
    """Returns a field: `year`, `quarter`, `month`, `week` (ISO), `day`, `hour`, `minute`, `second`, `millisecond` (of the minute), `dow`
    (Sunday is 0), `isodow`, `doy`, `isoyear` or `epoch` (seconds). `EXTRACT(field FROM value)` is the same."""
    if (part := _PARTS.get(_unit(name))) is None:
        raise ValueError(f"Unknown field '{name[:100]}'")
    _check_milliseconds(ms)
    return part(ms)


library.declare("DATE_PART", "STRING field, DATE value -> BIGINT")(lambda name, days: _part(name, days * DAY_MS))


@library.declare(
    "DATE_DIFF",
    "STRING unit, TIMESTAMP|BIGINT start, TIMESTAMP|BIGINT end -> BIGINT",
    "DATE_DIFF('month', DATE '2024-01-31', DATE '2024-03-01')",
    is_addition=True,
)
def _difference(name: str, start: int, end: int) -> int:
    """Counts the boundaries of a DATE_TRUNC unit between two times."""
    unit, start, end = _unit(name), _truncate(name, start), _truncate(name, end)
    if unit not in _MONTHS_IN:
        return _as_bigint((end - start) // UNIT_MS.get(f"{unit}S", 7 * DAY_MS))
    (start_year, start_month, _), (end_year, end_month, _) = calendar_date(start // DAY_MS), calendar_date(end // DAY_MS)
    return ((end_year - start_year) * 12 + end_month - start_month) // _MONTHS_IN[unit]


library.declare("DATE_DIFF", "STRING unit, DATE start, DATE end -> BIGINT")(
    lambda name, start, end: _difference(name, start * DAY_MS, end * DAY_MS)
)
