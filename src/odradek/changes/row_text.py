"""Formats the values of `odradek.changes.rows` as ISO 8601 text and as JSON, and parses that text."""

from __future__ import annotations

import math
import re
from base64 import b64decode, b64encode
from collections.abc import Sequence
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Any, Final, NamedTuple

import msgspec

from odradek.changes.row_objects import to_datetime
from odradek.changes.rows import Row, RowType
from odradek.values.conversion import Convert, nullable

DAY_US: Final = 86_400_000_000
INFINITIES: Final = {"infinity": math.inf, "-infinity": -math.inf}

encode_json: Final = msgspec.json.Encoder(decimal_format="number").encode
# No number passes through a float.
decode_json: Final = msgspec.json.Decoder(float_hook=Decimal).decode

# The Gregorian calendar repeats every 400 years.
_CYCLE_DAYS: Final = 146_097
_EPOCH: Final = datetime(1970, 1, 1)
_UTC_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_EPOCH_ORDINAL: Final = _EPOCH.toordinal()
_MICROSECOND: Final = timedelta(microseconds=1)
_DATE: Final = re.compile(r"([+-]?\d{4,})-(\d\d)-(\d\d)(?:[ T](.+?))??( BC)?")
_TIME: Final = re.compile(r"(-?)(\d+):(\d\d)(?::(\d\d)(?:\.(\d+))?)?(?:Z|([+-])(\d\d)(?::(\d\d))?(?::(\d\d))?)?")
_ISO_INTERVAL: Final = re.compile(r"P(?:(-?\d+)Y)?(?:(-?\d+)M)?(?:(-?\d+)D)?(?:T(?:(-?\d+)H)?(?:(-?\d+)M)?(?:(-?[\d.]+)S)?)?")
_POSTGRES_INTERVAL: Final = re.compile(r"(?:([+-]?\d+) years? ?)?(?:([+-]?\d+) mons? ?)?(?:([+-]?\d+) days? ?)?\+?(-?[\d:.]+)?")
_NON_FINITE: Final = {"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}


def civil_date(days: int) -> tuple[int, int, int]:
    """The year, month and day. The year 0 is 1 BC."""
    cycles, day_in_cycle = divmod(days + _EPOCH_ORDINAL - 1, _CYCLE_DAYS)
    day = date.fromordinal(day_in_cycle + 1)
    return day.year + cycles * 400, day.month, day.day


def date_text(days: float) -> str:
    """A year outside 0 to 9999 has a sign, as in Java."""
    if not isinstance(days, int):
        return "infinity" if days > 0 else "-infinity"
    year, month, day = civil_date(days)
    if 0 <= year <= 9_999:
        return f"{year:04}-{month:02}-{day:02}"
    return f"{year:+05}-{month:02}-{day:02}"


def time_text(microseconds: int) -> str:
    seconds, fraction = divmod(abs(microseconds), 1_000_000)
    text = f"{'-' if microseconds < 0 else ''}{seconds // 3_600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}"
    return f"{text}.{fraction:06}" if fraction else text


def timestamp_text(microseconds: float) -> str:
    try:
        return to_datetime(microseconds).isoformat()
    except OverflowError:
        if not isinstance(microseconds, int):
            return date_text(microseconds)
        days, time_us = divmod(microseconds, DAY_US)
        return f"{date_text(days)}T{time_text(time_us)}"


def timestamptz_text(microseconds: float) -> str:
    text = timestamp_text(microseconds)
    return f"{text}Z" if isinstance(microseconds, int) else text


def parse_timestamp(text: str) -> Any:
    """A date or a timestamp in ISO 8601 or in PostgreSQL's format. Without an offset, it is in UTC. Raises ValueError."""
    try:
        parsed = datetime.fromisoformat(text)
    except ValueError:
        return INFINITIES.get(text) or parse_finite_timestamp(text)
    return (parsed - (_EPOCH if parsed.tzinfo is None else _UTC_EPOCH)) // _MICROSECOND


def parse_finite_timestamp(text: str) -> int:
    """A slower `parse_timestamp`, which also accepts the years that Python does not have."""
    year, month, day, clock, era = _groups(_DATE, text, "a timestamp")
    astronomical_year = 1 - int(year) if era else int(year)
    cycles, year_in_cycle = divmod(astronomical_year - 1, 400)
    days = date(year_in_cycle + 1, int(month), int(day)).toordinal() + cycles * _CYCLE_DAYS - _EPOCH_ORDINAL
    return days * DAY_US + (parse_time(clock) if clock else 0)


def parse_date(text: str) -> Any:
    """Raises ValueError."""
    return INFINITIES.get(text) or parse_timestamp(text) // DAY_US


def parse_time(text: str) -> int:
    """An offset can move the result before or past its day in UTC. Raises ValueError."""
    minus, hours, minutes, seconds, fraction, offset_sign, *offset = _groups(_TIME, text, "a time")
    offset_s = sum(int(part or 0) * unit for part, unit in zip(offset, (3_600, 60, 1), strict=True))
    total_s = int(hours) * 3_600 + int(minutes) * 60 + int(seconds or 0) + (offset_s if offset_sign == "-" else -offset_s)
    microseconds = total_s * 1_000_000 + int(fraction[:6].ljust(6, "0"))
    return -microseconds if minus else microseconds


class IntervalParts(NamedTuple):
    """Each has its own sign."""

    years: int
    months: int
    days: int
    hours: int
    minutes: int
    seconds: Decimal

    @property
    def time_us(self) -> int:
        return (self.hours * 60 + self.minutes) * 60_000_000 + int(self.seconds * 1_000_000)


def interval_parts(text: str) -> IntervalParts:
    """For ISO 8601. Raises ValueError."""
    years, months, days, hours, minutes, seconds = (part or "0" for part in _groups(_ISO_INTERVAL, text, "a finite interval"))
    return IntervalParts(int(years), int(months), int(days), int(hours), int(minutes), Decimal(seconds))


def parse_interval(text: str) -> str:
    """An interval in ISO 8601 or in PostgreSQL's default style. Equal parts give equal text. Raises ValueError."""
    if text.startswith("P"):
        parts = interval_parts(text)
        years, months, days, time_us = parts.years, parts.months, parts.days, parts.time_us
    else:
        *counts, clock = _groups(_POSTGRES_INTERVAL, text, "a finite interval")
        years, months, days = (int(count or 0) for count in counts)
        time_us = parse_time(clock) if clock else 0
    year_count, month_count = _split(years * 12 + months, 12)
    total_minutes, microseconds = _split(time_us, 60_000_000)
    hour_count, minute_count = _split(total_minutes, 60)
    exact_seconds = Decimal(microseconds).scaleb(-6).normalize()
    return f"P{year_count}Y{month_count}M{days}DT{hour_count}H{minute_count}M{exact_seconds:f}S"


def _split(number: int, unit: int) -> tuple[int, int]:
    """Both parts have the sign of the number."""
    whole, rest = divmod(abs(number), unit)
    return (-whole, -rest) if number < 0 else (whole, rest)


def _groups(pattern: re.Pattern[str], text: str, expected: str) -> tuple[str, ...]:
    found = pattern.fullmatch(text)
    if found is None:
        raise ValueError(f"the value is not {expected}")
    return found.groups("")


def json_float(number: float) -> float | str:
    """JSON has no NaN and no infinities, so those become strings."""
    return number if number - number == 0 else _NON_FINITE[repr(number)]


def json_decimal(number: Decimal) -> Any:
    """It has no exponent. `str` gives 0E-8 for a zero with a scale of 8."""
    return msgspec.Raw(f"{number:f}") if number.is_finite() else str(number)


def json_bytes(data: bytes) -> str:
    return b64encode(data).decode()


def parse_bytes(text: str) -> bytes:
    """The inverse of `json_bytes`. Raises ValueError."""
    return b64decode(text, validate=True)


_TO_JSON: Final[dict[str, Convert]] = {
    "float": json_float,
    "decimal": json_decimal,
    "bytes": json_bytes,
    # Valid JSON has line breaks only between its tokens.
    "json": lambda text: msgspec.Raw(text.replace("\n", " ").replace("\r", " ")),
    "date": date_text,
    "time": time_text,
    "timestamp": timestamp_text,
    "timestamptz": timestamptz_text,
}


def json_conversion(row_type: RowType) -> Convert | None:
    """From a non-null value to an argument of `encode_json`; None if it needs no conversion.

    Times become ISO 8601, bytes base64, and NaN and the infinities strings. Decimals stay numbers, and JSON is embedded.
    """
    if row_type.kind == "struct":
        fields = [(field.name, nullable(json_conversion(field.type))) for field in row_type.fields]
        return lambda struct: {name: convert(struct[name]) for name, convert in fields}
    if row_type.item is None:
        return _TO_JSON.get(row_type.kind)
    convert_item = nullable(json_conversion(row_type.item))
    if row_type.kind == "map":
        return lambda entries: {name: convert_item(value) for name, value in entries.items()}
    return lambda items: [convert_item(item) for item in items]


def converted_columns(rows: Sequence[Row], conversions: Sequence[Convert | None]) -> list[Sequence[Any]]:
    """The rows as columns, which are converted in fewer steps. NULL stays None."""
    columns: list[Sequence[Any]] = list(zip(*rows, strict=True)) or [()] * len(conversions)
    for position, convert in enumerate(conversions):
        if convert is not None:
            columns[position] = [None if value is None else convert(value) for value in columns[position]]
    return columns
