"""Intervals. A value is PostgreSQL's text for its months, days and microseconds, so every format and store can hold it."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

from odradek.sql.sqlstates import INVALID_DATETIME, DataError, TimeOverflow

SECOND: Final = 1_000_000
MINUTE: Final = 60 * SECOND
HOUR: Final = 60 * MINUTE
DAY: Final = 24 * HOUR
MICROSECONDS_IN: Final = {"microsecond": 1, "millisecond": 1000, "second": SECOND, "minute": MINUTE, "hour": HOUR}
MONTHS_IN: Final = {"month": 1, "quarter": 3, "year": 12, "decade": 120, "century": 1200, "millennium": 12_000}
_UNITS: Final = {
    spelling: spellings.split()[0]
    for spellings in (
        *("microsecond microseconds us usec usecs", "millisecond milliseconds ms msec msecs", "second seconds s sec secs"),
        *("minute minutes m min mins", "hour hours h hr hrs", "day days d", "week weeks w", "month months mon mons", "quarter qtr"),
        *("year years y yr yrs", "decade decades", "century centuries", "millennium millennia"),
    )
    for spelling in spellings.split()
}
_AMOUNT: Final = r"\d{1,19}(?:\.\d{1,18})?"
_QUANTITY: Final = re.compile(rf"([+-]?{_AMOUNT}) *+([a-z]++) *+", re.ASCII)
_CLOCK: Final = re.compile(r"(?:([+-]?\d{1,10}) +)?([+-]?)(\d{1,10}):([0-5]?\d)(?::([0-5]?\d(?:\.\d{1,9})?))?", re.ASCII)
ISO_DURATION: Final = re.compile(
    r"P(?=.)(?:{0}Y)?(?:{0}M)?(?:{0}W)?(?:{0}D)?(?:T(?=.)(?:{0}H)?(?:{0}M)?(?:{0}S)?)?".format(f"(-?{_AMOUNT})"), re.ASCII
)


def unit_named(text: str) -> str:
    return _UNITS.get(text.lower(), text.lower())


def split(value: int, size: int) -> tuple[int, int]:
    """Like `divmod`, but toward zero."""
    whole = abs(value) // abs(size) * (1 if (value < 0) == (size < 0) else -1)
    return whole, value - whole * size


def clock_text(micros: int) -> str:
    if micros < 0:
        # A TIME of MySQL is a duration.
        return f"-{clock_text(-micros)}"
    seconds, fraction = divmod(micros, SECOND)
    return f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}" + (f".{fraction:06}".rstrip("0") if fraction else "")


def interval(months: int, days: int, micros: int) -> str:
    if not (-(2**31) <= months < 2**31 and -(2**31) <= days < 2**31 and abs(micros) < 2**63):
        raise TimeOverflow("interval out of range")
    words, follows_negative = [], False
    for amount, unit in zip((*split(months, 12), days), ("year", "mon", "day"), strict=True):
        if amount:
            words.append(f"{'+' * (follows_negative and amount > 0)}{amount} {unit}{'s' * (amount != 1)}")
            follows_negative = amount < 0
    if micros or not words:
        words.append(("-" if micros < 0 else "+" * follows_negative) + clock_text(abs(micros)))
    return " ".join(words)


@lru_cache(maxsize=1024)
def parts(text: str) -> tuple[int, int, int]:
    """Return the months, days and microseconds of a value, or of other text in PostgreSQL's or ISO 8601's format."""
    quantities = _quantities(text) if len(text) <= 200 else []
    units = {unit for _, unit in quantities}
    if not units or len(units) < len(quantities) or "quarter" in units or not units <= _UNITS.keys():
        raise DataError(f'invalid input syntax for type interval: "{text[:100]}"', sqlstate=INVALID_DATETIME)
    sign = -1 if text.rstrip().lower().endswith(" ago") else 1
    months, days, micros = (sign * sum(each) for each in zip(*(_quantity(*one) for one in quantities), strict=True))
    return months, days, micros


def _quantities(text: str) -> list[tuple[str, str]]:
    if found := ISO_DURATION.fullmatch(text):
        units = ("year", "month", "week", "day", "hour", "minute", "second")
        return [(amount, unit) for amount, unit in zip(found.groups(), units, strict=True) if amount]
    if re.fullmatch(rf" *[+-]?{_AMOUNT} *", text, re.ASCII):
        return [(text.strip(), "second")]
    rest, quantities = text.lower().lstrip("@ ").rstrip(" ").removesuffix(" ago"), []
    while found := _QUANTITY.match(rest):
        quantities.append((found[1], unit_named(found[2])))
        rest = rest[found.end() :]
    if found := _CLOCK.fullmatch(rest):
        days, sign, *clock = found.groups("")
        quantities += [(sign + (amount or "0"), unit) for amount, unit in zip(clock, ("hour", "minute", "second"), strict=True)]
        return quantities + [(days, "day")] * bool(days)
    return [] if rest else quantities


def _quantity(amount: str, unit: str) -> tuple[int, int, int]:
    """A fraction goes to the next smaller parts."""
    digits, _, decimals = amount.partition(".")
    whole, fraction = int(digits), float(f"{'-' * amount.startswith('-')}0.{decimals}")
    if size := MICROSECONDS_IN.get(unit):
        return 0, 0, whole * size + round(fraction * size)
    if size := {"day": 1, "week": 7, "month": 30}.get(unit):
        days = int(fraction * size)
        micros = round((fraction * size - days) * DAY)
        return (whole, days, micros) if unit == "month" else (0, whole * size + days, micros)
    return whole * MONTHS_IN[unit] + round(fraction * MONTHS_IN[unit]), 0, 0


def span(value: str) -> int:
    """The length by which intervals are compared."""
    months, days, micros = parts(value)
    return (months * 30 + days) * DAY + micros


def add(one: str, other: str, sign: int = 1) -> str:
    return interval(*(left + sign * right for left, right in zip(parts(one), parts(other), strict=True)))


def scaled(value: str, factor: float = 1.0, divisor: float = 1.0) -> str:
    """Fractions of months become days, and fractions of days become time."""
    months, days, micros = (one * factor / divisor for one in parts(value))
    carried_days = round((months - int(months)) * 30 * 1e6) / 1e6
    seconds = round((days - int(days) + carried_days - int(carried_days)) * 86_400 * 1e6) / 1e6
    full_days = int(seconds / 86_400)
    return interval(int(months), int(days) + int(carried_days) + full_days, round(micros + (seconds - full_days * 86_400) * SECOND))


def between(low: str, high: str, share: float) -> str:
    """Interpolate, as percentile_cont does."""
    return add(low, scaled(add(high, low, -1), share)) if share else low
