"""Date and time operators and functions. A timestamp without a zone is computed like an instant in UTC."""

from __future__ import annotations

import time
from calendar import monthrange
from collections.abc import Callable
from datetime import UTC, datetime, tzinfo
from decimal import Decimal
from functools import partial
from typing import Any, Final

from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.limits import ELEMENTS_MAX, check_elements
from odradek.sql.language.functions.signatures import CallSite
from odradek.sql.language.functions.standard import intervals, yearless_dates
from odradek.sql.language.functions.standard.intervals import (
    DAY,
    HOUR,
    MICROSECONDS_IN,
    MINUTE,
    MONTHS_IN,
    SECOND,
    interval,
    parts,
    split,
    unit_named,
)
from odradek.sql.language.functions.standard.library import define, define_zoned, latest_scalars, revise
from odradek.sql.language.functions.standard.timestamps import (
    INFINITY,
    as_datetime,
    in_range,
    midnight,
    to_instant,
    to_local,
    zone_or_abbreviation,
)
from odradek.sql.language.types.sql_types import TIME_US, TIMESTAMP_TZ, units_per_ms
from odradek.sql.sqlstates import DATETIME_OVERFLOW, INVALID_PARAMETER, NOT_SUPPORTED, DataError, TimeOverflow

# The fields that EXTRACT returns with digits after the point. The functions below count them in microseconds.
FIELD_SCALES: Final = {"second": 6, "millisecond": 3, "epoch": 6}
CALENDAR_FIELDS: Final[dict[str, Callable[[datetime], int]]] = {
    "day": lambda day: day.day,
    "month": lambda day: day.month,
    "quarter": lambda day: (day.month + 2) // 3,
    "year": lambda day: day.year,
    "decade": lambda day: day.year // 10,
    "century": lambda day: (day.year + 99) // 100,
    "millennium": lambda day: (day.year + 999) // 1000,
    "week": lambda day: day.isocalendar().week,
    "isoyear": lambda day: day.isocalendar().year,
    "dow": lambda day: day.isoweekday() % 7,
    "isodow": datetime.isoweekday,
    "doy": lambda day: day.timetuple().tm_yday,
}


def _unknown_unit(unit: str) -> ValueError:
    if unit not in (*CALENDAR_FIELDS, *MICROSECONDS_IN, "epoch", "julian") and not unit.startswith("timezone"):
        return DataError(f'unit "{unit[:100]}" not recognized', sqlstate=INVALID_PARAMETER)
    return DataError(f'unit "{unit[:100]}" is not supported for this type', sqlstate=NOT_SUPPORTED)


def _shift(micros: int, by: str, sign: int = 1, zone: tzinfo = UTC) -> int:
    """Months and days keep the local time of day, also across a change of the clocks."""
    months, days, rest = parts(by)
    if months:
        start = as_datetime(local := to_local(micros, zone))
        year, month = divmod(start.year * 12 + start.month - 1 + sign * months, 12)
        micros = to_instant(midnight(year, month + 1, min(start.day, monthrange(year, month + 1)[1])) + local % DAY, zone)
    if days:
        micros = to_instant(to_local(micros, zone) + sign * days * DAY, zone)
    return in_range(micros + sign * rest)


def _age(end: int, start: int, zone: tzinfo = UTC) -> str:
    sign = -1 if end < start else 1
    low, high = (to_local(one, zone) for one in sorted((start, end)))
    first, last = as_datetime(low), as_datetime(high)
    months = (last.year - first.year) * 12 + last.month - first.month
    days, rest = divmod((last.day - first.day) * DAY + high % DAY - low % DAY, DAY)
    if days < 0:
        months, days = months - 1, days + monthrange(first.year, first.month)[1]
    return interval(sign * months, sign * days, sign * rest)


def _truncate(written: str, micros: int, zone: tzinfo = UTC) -> int:
    unit, local = unit_named(written), to_local(in_range(micros), zone)
    if size := MICROSECONDS_IN.get(unit):
        return micros - local % size
    if unit in ("day", "week"):
        return to_instant(local - (local % DAY if unit == "day" else (local + 3 * DAY) % (7 * DAY)), zone)
    if unit not in MONTHS_IN:
        raise _unknown_unit(unit)
    day = as_datetime(local)
    months = day.year * 12 + day.month - 1
    # Centuries and millennia start with the year 1.
    year, month = divmod(months - (months - 12 * (unit != "decade")) % MONTHS_IN[unit], 12)
    return to_instant(midnight(year, month + 1, 1), zone)


def _truncate_interval(written: str, value: str) -> str:
    unit, (months, days, micros) = unit_named(written), parts(value)
    if unit in MONTHS_IN:
        return interval(months - split(months, MONTHS_IN[unit])[1], 0, 0)
    if unit != "day" and unit not in MICROSECONDS_IN:
        raise _unknown_unit(unit)
    return interval(months, days, 0 if unit == "day" else micros - split(micros, MICROSECONDS_IN[unit])[1])


def _bin(stride: str, micros: int, origin: int) -> int:
    if parts(stride)[0] or (size := intervals.span(stride)) <= 0:
        raise DataError("the stride must be positive, and cannot contain months or years", sqlstate=DATETIME_OVERFLOW)
    return in_range(in_range(micros) - (micros - in_range(origin)) % size)


def _checked_bin(stride: str, micros: int, origin: int) -> int:
    if parts(stride)[0]:
        raise DataError("a stride with months or years is not supported", sqlstate=NOT_SUPPORTED)
    if intervals.span(stride) > INFINITY:
        raise TimeOverflow("interval out of range")
    return _bin(stride, micros, origin)


def _clock_field(unit: str, micros: int) -> int:
    if unit == "epoch":
        return micros
    if unit not in MICROSECONDS_IN:
        raise _unknown_unit(unit)
    hours, rest = split(micros, HOUR)
    return hours if unit == "hour" else split(rest, MINUTE)[unit != "minute"]


def _timestamp_field(unit: str, micros: int, zone: tzinfo | None = None) -> int:
    if unit == "epoch":
        return in_range(micros)
    local = to_local(in_range(micros), zone or UTC)
    if zone is not None and unit in ("timezone", "timezone_hour", "timezone_minute"):
        return (local - micros) // SECOND if unit == "timezone" else _clock_field(unit.removeprefix("timezone_"), local - micros)
    return CALENDAR_FIELDS[unit](as_datetime(local)) if unit in CALENDAR_FIELDS else _clock_field(unit, local % DAY)


def _interval_field(unit: str, value: str) -> int:
    total_months, days, micros = parts(value)
    years, months = split(total_months, 12)
    if unit == "epoch":
        return years * (365 * DAY + 6 * HOUR) + (months * 30 + days) * DAY + micros
    if unit in ("day", "month", "quarter"):
        return days if unit == "day" else months if unit == "month" else split(months, 3)[0] + 1
    return split(total_months, MONTHS_IN[unit])[0] if unit in MONTHS_IN else _clock_field(unit, micros)


def _extract(field: Callable[..., int], written: str, value: Any, **zone: tzinfo) -> Decimal:
    unit = unit_named(written)
    return Decimal(field(unit, value, **zone)).scaleb(-FIELD_SCALES.get(unit, 0))


def _extract_from_date(written: str, days: int) -> Decimal:
    if (unit := unit_named(written)) in MICROSECONDS_IN:
        raise _unknown_unit(unit)
    return Decimal(days * 86_400 if unit == "epoch" else _timestamp_field(unit, days * DAY))


def _with_yearless(extract: Callable[[str, int], Any]) -> Callable[[str, int], Any]:
    def extended(written: str, days: int) -> Any:
        if days in yearless_dates.DAYS and unit_named(written) in yearless_dates.FIELDS:
            days += yearless_dates.CYCLE_DAYS
        return extract(written, days)

    return extended


def _part_of_date(written: str, days: int) -> float:
    return _part(_timestamp_field, written, days * DAY)


def _part(field: Callable[..., int], written: str, value: Any, **zone: tzinfo) -> float:
    """The order of the additions is PostgreSQL's, because it determines the last digit."""
    unit = unit_named(written)
    count = field(unit, value, **zone)
    if unit == "epoch" and isinstance(value, str):
        months, days, micros = parts(value)
        years, months = split(months, 12)
        return micros / 1e6 + 365.25 * 86_400 * years + 30 * 86_400 * months + 86_400 * days
    if unit in ("second", "millisecond"):
        return sum(one / MICROSECONDS_IN[unit] for one in (split(count, SECOND)[0] * SECOND, split(count, SECOND)[1]))
    return count / 1e6 if unit == "epoch" else float(count)


def _make_time(hour: int, minute: int, second: float) -> int:
    if not (0 <= hour < 24 and 0 <= minute < 60 and 0 <= round(second * SECOND) < MINUTE):
        raise DataError("time field value out of range", sqlstate=DATETIME_OVERFLOW)
    return hour * HOUR + minute * MINUTE + round(second * SECOND)


def _make_timestamp(year: int, month: int, day: int, hour: int, minute: int, second: float, zone: tzinfo = UTC) -> int:
    return to_instant(midnight(year, month, day) + _make_time(hour, minute, second), zone)


def _make_interval(years: int = 0, months: int = 0, weeks: int = 0, days: int = 0, hours: int = 0, mins: int = 0, secs: float = 0) -> str:
    # PostgreSQL lets each of these products wrap around, so they are checked separately.
    return intervals.add(interval(years * 12, weeks * 7, round(secs * SECOND)), interval(months, days, hours * HOUR + mins * MINUTE))


def _justify(value: str, *, has_hours: bool = True, has_days: bool = True) -> str:
    months, days, micros = parts(value)
    if has_hours and has_days:
        months, days, micros = 0, 0, intervals.span(value)
    if has_hours:
        days, micros = split(days * DAY + micros, DAY)
    if has_days:
        months, days = split(months * 30 + days, 30)
    return interval(months, days, micros)


def _series(current: int, stop: int, step: str, zone: tzinfo = UTC) -> list[int]:
    if not (size := intervals.span(step)):
        raise DataError("step size cannot equal zero", sqlstate=INVALID_PARAMETER)
    check_elements((stop - current) // size)
    values: list[int] = []
    while (current <= stop if size > 0 else current >= stop) and len(values) <= ELEMENTS_MAX:
        values.append(current)
        current = _shift(current, step, 1, zone)
    check_elements(len(values))
    return values


def _from_seconds(seconds: float) -> int:
    """PostgreSQL rounds after it has moved the origin to the year 2000."""
    origin = midnight(2000, 1, 1)
    return in_range(round((seconds - origin // SECOND) * SECOND) + origin)


def _round_fraction(micros: int, digits: int) -> int:
    step: int = 10 ** (6 - min(max(digits, 0), 6))
    size = (abs(micros) + step // 2) // step * step
    return size if micros >= 0 else -size


def round_timestamp(micros: int, digits: int) -> int:
    """PostgreSQL rounds a half away from the year 2000."""
    if abs(micros) == INFINITY:
        return micros
    origin = midnight(2000, 1, 1)
    return in_range(origin + _round_fraction(micros - origin, digits))


def round_time(micros: int, digits: int) -> int:
    rounded = _round_fraction(micros, digits)
    if rounded == DAY:
        raise DataError("the time 24:00:00 is not supported", sqlstate=NOT_SUPPORTED)
    return rounded


def round_interval(value: str, digits: int) -> str:
    months, days, micros = parts(value)
    return interval(months, days, _round_fraction(micros, digits))


def _overlap_test(site: CallSite) -> Callable[..., bool | None]:
    zone = Dialect.of(site.settings).zone if site.types[0] == TIMESTAMP_TZ else UTC

    def known_ends(start: int | None, end: int | str | None) -> list[int]:
        """`end` is a time, or the length of the period."""
        if not isinstance(end, str):
            return sorted(micros for micros in (start, end) if micros is not None)
        if start is None:
            return []
        if site.types[0] == TIME_US:
            return sorted([start, (start + parts(end)[2]) % DAY])
        return sorted([start, _shift(start, end, 1, zone)])

    def overlaps(*bounds: Any) -> bool | None:
        earlier, later = sorted([known_ends(*bounds[:2]), known_ends(*bounds[2:])])
        if len(earlier) < 2:
            return None
        if earlier[0] == later[0] or later[0] < earlier[1]:
            return True
        return False if len(later) == 2 else None

    return overlaps


def _define_both(names: str, declaration: str, implementation: Callable[..., Any]) -> None:
    define(names, declaration, implementation)
    define_zoned(names, declaration.replace("timestamp", "timestamptz"), implementation)


def _define_commuted(name: str, left: str, right: str, result: str, implementation: Callable[[Any, Any], Any]) -> None:
    define(name, f"{left}, {right} -> {result}", implementation)
    define(name, f"{right}, {left} -> {result}", lambda one, other: implementation(other, one))


_define_both("+", "timestamp, interval -> timestamp", _shift)
_define_both("+", "interval, timestamp -> timestamp", lambda by, micros, zone=UTC: _shift(micros, by, 1, zone))
_define_both("-", "timestamp, interval -> timestamp", partial(_shift, sign=-1))
_define_both(
    "-", "timestamp, timestamp -> interval", lambda end, start, zone=UTC: interval(0, *split(in_range(end) - in_range(start), DAY))
)
_define_commuted("+", "date", "int", "date", lambda days, count: in_range((days + count) * DAY) // DAY)
_define_commuted("+", "date", "interval", "timestamp", lambda days, by: _shift(days * DAY, by))
_define_commuted("+", "date", "time", "timestamp", lambda days, clock: in_range(days * DAY + clock))
_define_commuted("+", "time", "interval", "time", lambda clock, by: (clock + parts(by)[2]) % DAY)
_define_commuted("*", "interval", "float", "interval", intervals.scaled)
define("-", "date, int -> date", lambda days, count: in_range((days - count) * DAY) // DAY)
define("-", "date, date -> int", lambda end, start: (in_range(end * DAY) - in_range(start * DAY)) // DAY)
define("-", "date, interval -> timestamp", lambda days, by: _shift(days * DAY, by, -1))
define("-", "time, interval -> time", lambda clock, by: (clock - parts(by)[2]) % DAY)
define("-", "time, time -> interval", lambda end, start: interval(0, 0, end - start))
define("+", "interval, interval -> interval", intervals.add)
define("-", "interval, interval -> interval", partial(intervals.add, sign=-1))
define("-", "interval -> interval", partial(intervals.add, "0", sign=-1))
define("/", "interval, float -> interval", lambda value, divisor: intervals.scaled(value, divisor=divisor))

_define_both("age", "timestamp, timestamp -> interval", _age)
_define_both("date_trunc", "text, timestamp -> timestamp", _truncate)
_define_both("generate_series", "timestamp, timestamp, interval -> timestamp[]", _series)
define("date_trunc", "text, timestamptz, text -> timestamptz", lambda unit, at, name: _truncate(unit, at, zone_or_abbreviation(name)))
define("date_trunc", "text, interval -> interval", _truncate_interval)
define("date_bin", "interval, {0}, {0} -> {0}".format("timestamp|timestamptz"), _bin)
for _name, _result, _convert in (("extract", "numeric", _extract), ("date_part", "float", _part)):
    _define_both(_name, f"text, timestamp -> {_result}", partial(_convert, _timestamp_field))
    define(_name, f"text, time -> {_result}", partial(_convert, _clock_field))
    define(_name, f"text, interval -> {_result}", partial(_convert, _interval_field))
define("extract", "text, date -> numeric", _extract_from_date)
define("date_part", "text, date -> float", _part_of_date)
define("timezone", "text, timestamptz -> timestamp", lambda name, instant: to_local(instant, zone_or_abbreviation(name)))
define("timezone", "text, timestamp -> timestamptz", lambda name, local: to_instant(local, zone_or_abbreviation(name)))
define("isfinite", "date|timestamp|timestamptz -> bool", lambda value: abs(value) != INFINITY)
define("make_date", "int, int, int -> date", lambda *fields: midnight(*fields) // DAY)
define("make_time", "int, int, float -> time", _make_time)
define("make_timestamp", "int, int, int, int, int, float -> timestamp", _make_timestamp)
define_zoned("make_timestamptz", "int, int, int, int, int, float -> timestamptz", _make_timestamp)
define("make_interval", "int?, int?, int?, int?, int?, int?, float? -> interval", _make_interval)
define("justify_interval", "interval -> interval", _justify)
define("justify_hours", "interval -> interval", partial(_justify, has_days=False))
define("justify_days", "interval -> interval", partial(_justify, has_hours=False))
define("to_timestamp", "float -> timestamptz", _from_seconds)
define("now", "-> timestamptz", lambda: time.time_ns() // 1000)
# PostgreSQL lacks this function. ksqlDB's returns a timestamp without a zone, which a session outside UTC would misread.
define(
    "from_unixtime",
    "bigint -> timestamptz",
    lambda site: lambda count: in_range(count * 1000 // units_per_ms(site.types[0])),
    is_factory=True,
)

revise("date_bin", "interval, {0}, {0} -> {0}".format("timestamp|timestamptz"), _checked_bin)
revise("isfinite", "interval -> bool", lambda value: True)
# A cast such as `::timestamp(0)` becomes this call.
revise("with_precision", "timestamp|timestamptz, int -> timestamp|timestamptz", round_timestamp)
revise("with_precision", "time, int -> time", round_time)
revise("with_precision", "interval, int -> interval", round_interval)
for _periods in ("{0}, {0}, {0}, {0}", "{0}, interval, {0}, interval", "{0}, {0}, {0}, interval", "{0}, interval, {0}, {0}"):
    revise("overlaps", _periods.format("time|timestamp|timestamptz") + " -> bool", _overlap_test, is_factory=True, accepts_null=True)

# The day of 5874897-12-31, PostgreSQL's last date. A followed table has an infinite date as a number beyond it, in either direction.
_FINITE_DAYS_MAX: Final = 2_145_042_905
define("isfinite", "date -> bool", lambda days: abs(days) <= _FINITE_DAYS_MAX, latest_scalars)
define("extract", "text, date -> numeric", _with_yearless(_extract_from_date), latest_scalars)
define("date_part", "text, date -> float", _with_yearless(_part_of_date), latest_scalars)
