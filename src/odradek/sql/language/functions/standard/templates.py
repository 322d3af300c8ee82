"""`to_char`, `to_date` and `to_timestamp`. Every pattern of PostgreSQL is recognized, so an unsupported one is an error and not text."""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from datetime import UTC, datetime, timezone, tzinfo
from decimal import Decimal
from functools import lru_cache
from typing import Final

from odradek.sql.language.functions.regexes import check_pattern_length
from odradek.sql.language.functions.standard import decimals, yearless_dates
from odradek.sql.language.functions.standard.infinite_dates import INFINITE_DAYS
from odradek.sql.language.functions.standard.intervals import DAY, HOUR, parts
from odradek.sql.language.functions.standard.library import define, define_zoned, latest_scalars, revise, revised_scalars
from odradek.sql.language.functions.standard.times import CALENDAR_FIELDS
from odradek.sql.language.functions.standard.timestamps import EPOCH, INFINITY, MICROSECOND, as_datetime, in_zone, offset_text, to_instant
from odradek.sql.language.functions.standard.written_dates import DAYS, MONTHS
from odradek.sql.sqlstates import INVALID_DATETIME, NOT_SUPPORTED, DataError

# The width and the value of each numeric pattern.
_NUMBERS: Final[dict[str, tuple[int, Callable[[datetime], int]]]] = {
    **dict.fromkeys(("HH", "HH12"), (2, lambda at: at.hour % 12 or 12)),
    "HH24": (2, lambda at: at.hour),
    "MI": (2, lambda at: at.minute),
    "SS": (2, lambda at: at.second),
    "MS": (3, lambda at: at.microsecond // 1000),
    "US": (6, lambda at: at.microsecond),
    "YYYY": (4, CALENDAR_FIELDS["year"]),
    "YY": (2, lambda at: at.year % 100),
    "IYYY": (4, CALENDAR_FIELDS["isoyear"]),
    "Q": (1, CALENDAR_FIELDS["quarter"]),
    "MM": (2, CALENDAR_FIELDS["month"]),
    "IW": (2, CALENDAR_FIELDS["week"]),
    "WW": (2, lambda at: (CALENDAR_FIELDS["doy"](at) + 6) // 7),
    "W": (1, lambda at: (at.day + 6) // 7),
    "DDD": (3, CALENDAR_FIELDS["doy"]),
    "DD": (2, CALENDAR_FIELDS["day"]),
    "D": (1, lambda at: at.isoweekday() % 7 + 1),
    "ID": (1, CALENDAR_FIELDS["isodow"]),
}
_WORDS: Final[dict[str, Callable[[datetime], str]]] = {
    "MONTH": lambda at: MONTHS[at.month - 1].ljust(9),
    "MON": lambda at: MONTHS[at.month - 1][:3],
    "DAY": lambda at: DAYS[at.weekday()].ljust(9),
    "DY": lambda at: DAYS[at.weekday()][:3],
    **dict.fromkeys(("AM", "PM"), lambda at: "AM" if at.hour < 12 else "PM"),
    "OF": lambda at: offset_text((at.utcoffset() or 0 * MICROSECOND) // MICROSECOND)[:6],
    "TZ": lambda at: at.tzname() or "",
}
_UNSUPPORTED: Final = r"A.D. A.M. AD B.C. BC CC FF FM FX IDDD IYY IY I J P.M. RM SP SSSS TM TZH TZM Y,YYY YYY Y \ "
_KEYS: Final = [spelling for key in (*_NUMBERS, *_WORDS, *_UNSUPPORTED.split()) for spelling in (key, key.lower())]
_ANY_KEY: Final = "|".join(map(re.escape, sorted([*_KEYS, "Month", "Mon", "Day", "Dy"], key=len, reverse=True)))
_PATTERN: Final = re.compile(rf'(FM|fm)?({_ANY_KEY})(TH|th)?|"([^"\\]*)"?|(.)', re.DOTALL)
_JULIAN_DAY_OFFSET: Final = 1_721_425
# The numeric patterns that the first revision lacks.
_LATER_NUMBERS: Final[dict[str, tuple[int, Callable[[datetime], int]]]] = {
    **dict.fromkeys(("SSSS", "SSSSS"), (1, lambda at: (at.hour * 60 + at.minute) * 60 + at.second)),
    "YYY": (3, lambda at: at.year % 1000),
    "Y": (1, lambda at: at.year % 10),
    "IYY": (3, lambda at: at.isocalendar().year % 1000),
    "IY": (2, lambda at: at.isocalendar().year % 100),
    "I": (1, lambda at: at.isocalendar().year % 10),
    "IDDD": (3, lambda at: (at.isocalendar().week - 1) * 7 + at.isoweekday()),
    "CC": (2, CALENDAR_FIELDS["century"]),
    "J": (1, lambda at: at.toordinal() + _JULIAN_DAY_OFFSET),
}
_LATER_PATTERN: Final = re.compile(rf'(FM|fm)?(SSSSS|sssss|FF[1-6]|ff[1-6]|{_ANY_KEY})(TH|th)?|"([^"\\]*)"?|(.)', re.DOTALL)
_NUMBER_TEMPLATE: Final = re.compile(r"(FM)?([$€£ ]*)([90](?:[,G]?[90])*)(?:[.D](0*)(9*)(?<=[09]))?([%€ ]*)", re.IGNORECASE)
_CLOCK_KEYS: Final = ("HH", "HH12", "HH24", "MI", "SS", "MS", "US", "AM", "PM")
_PARSED_KEYS: Final = ("YYYY", "YY", "MM", "MON", "MONTH", "DD", *_CLOCK_KEYS)


def unsupported_pattern(key: str) -> ValueError:
    return DataError(f"the template pattern {key[:100]} is not supported here", sqlstate=NOT_SUPPORTED)


@lru_cache(maxsize=128)
def _patterns(template: str, pattern: re.Pattern[str] = _PATTERN) -> list[tuple[str, str, str, str]]:
    """Each part has a fill mode, a key and an ordinal suffix, or else literal text."""
    check_pattern_length(template)
    return [(fill, key, suffix, quoted or other) for fill, key, suffix, quoted, other in pattern.findall(template)]


def ordinal_suffix(value: int, pattern: str) -> str:
    """`pattern` is TH, th or empty."""
    ordinal = pattern and ("th" if 10 < value % 100 < 14 else {1: "st", 2: "nd", 3: "rd"}.get(value % 10, "th"))
    return ordinal.upper() if pattern == "TH" else ordinal


def _field_text(at: datetime, fill: str, key: str, suffix: str) -> str:
    name = key.upper()
    if name in _NUMBERS:
        width, value = _NUMBERS[name][0], _NUMBERS[name][1](at)
        return str(value).zfill(0 if fill and name not in ("MS", "US") else width) + ordinal_suffix(value, suffix)
    if name not in _WORDS or (name == "OF" and fill) or (name == "TZ" and isinstance(at.tzinfo, timezone) and at.tzinfo is not UTC):
        raise unsupported_pattern(key)
    word = _WORDS[name](at).rstrip(" " if fill else "")
    return word.upper() if key.isupper() else word.lower() if key.islower() else word


def _timestamp_text(micros: int, template: str, zone: tzinfo | None = None) -> str | None:
    at = as_datetime(micros) if zone is None else in_zone(micros, zone)
    texts = (_field_text(at, fill, key, suffix) if key else text for fill, key, suffix, text in _patterns(template))
    return "".join(texts) if template else None


def _later_field_text(at: datetime, fill: str, key: str, suffix: str) -> str:
    name = key.upper()
    if name in _LATER_NUMBERS:
        width, field = _LATER_NUMBERS[name]
        return str(field(at)).zfill(0 if fill else width) + ordinal_suffix(field(at), suffix)
    if name.startswith("FF") and name[2:] and not suffix:
        return f"{at.microsecond:06}"[: int(name[2])]
    if name in ("TZH", "TZM"):
        hours, minutes, *_ = offset_text((at.utcoffset() or 0 * MICROSECOND) // MICROSECOND, with_minutes=True).split(":")
        return hours if name == "TZH" else minutes
    if name in ("A.M.", "P.M."):
        return ".".join(_field_text(at, fill, key.replace(".", ""), suffix)) + "."
    return _field_text(at, fill, key, suffix)


def _later_timestamp_text(micros: int, template: str, zone: tzinfo | None = None) -> str | None:
    if not template or abs(micros) == INFINITY:
        return None
    at = as_datetime(micros) if zone is None else in_zone(micros, zone)
    patterns = _patterns(template, _LATER_PATTERN)
    return "".join(_later_field_text(at, fill, key, suffix) if key else text for fill, key, suffix, text in patterns)


def _clock_text(micros: int, template: str) -> str | None:
    if micros < 0:
        raise ValueError("to_char does not support negative intervals")
    texts = []
    for fill, key, suffix, text in _patterns(template):
        if key and (suffix or key.upper() not in _CLOCK_KEYS):
            raise unsupported_pattern(key + suffix)
        is_long = key.upper() == "HH24" and micros >= DAY
        texts.append(str(micros // HOUR) if is_long else _field_text(as_datetime(micros % DAY), fill, key, "") if key else text)
    return "".join(texts) if template else None


def _number_text(value: Decimal | float, template: str) -> str:
    """Only for the first revision. `number_templates` has the current function."""
    if len(template) > 100 or (found := _NUMBER_TEMPLATE.fullmatch(template)) is None:
        raise unsupported_pattern(template)
    fill, prefix, places, zeros, nines, suffix = found.groups("")
    scale, slots = len(zeros + nines), re.sub(r"\D", "", places)
    text = f"{value:.{scale}f}" if isinstance(value, float) else f"{decimals.rounded(Decimal(value), scale):f}"
    whole, point, fraction = text.lstrip("-").partition(".")
    if len(whole) > len(slots) or not math.isfinite(value) or (isinstance(value, float) and len(whole + fraction) > 15):
        raise ValueError("the number has too many digits for to_char's template")
    if fill:
        fraction = fraction.rstrip("0").ljust(len(zeros), "0")
    digits, body = list((whole.lstrip("0") if fraction else whole).zfill(len(slots.lstrip("9")))), ""
    for place in reversed(places):
        if digits:
            body = (digits.pop() if place.isdigit() else ",") + body
    return prefix + ("-" * text.startswith("-") + body).rjust(0 if fill else len(places) + 1) + point + fraction + suffix


def _fields(text: str, template: str) -> dict[str, str]:
    """Unlike PostgreSQL, this requires the text to follow the template exactly."""
    fields, position = dict[str, str](), 0
    for fill, key, suffix, literal in _patterns(template):
        name = key.upper()
        if key and (fill or suffix or name not in _PARSED_KEYS or name in fields):
            raise unsupported_pattern(fill + key + suffix)
        words = {"MONTH": "|".join(MONTHS), "MON": "|".join(one[:3] for one in MONTHS), "AM": "[AP]M", "PM": "[AP]M"}
        expected = f"[0-9]{{1,{_NUMBERS[name][0]}}}" if name in _NUMBERS else words.get(name, re.escape(literal))
        if (found := re.compile(expected, re.IGNORECASE).match(text, position)) is None:
            break
        fields[name], position = found[0], found.end()
    else:
        if not text[position : position + 1].isdigit():
            return fields
    raise DataError(f'the text does not match its template: "{text[:100]}" and "{template[:100]}"', sqlstate=INVALID_DATETIME)


def _parse(text: str, template: str, zone: tzinfo = UTC, default_year: int = 0) -> int:
    fields = _fields(text, template)

    def field(*names: str, default: str = "0") -> str:
        if len(found := [fields[name] for name in names if name in fields]) > 1:
            raise unsupported_pattern(f"{names[0]} together with another one for that field")
        return found[0] if found else default

    year = int(field("YYYY", "YY", default=str(default_year)))
    month, hour = field("MM", "MON", "MONTH", default="1"), int(field("HH24", "HH12", "HH"))
    if "YY" in fields:
        year += 2000 if year < 70 else 1900
    if fields.keys() & {"HH", "HH12", "AM", "PM"}:
        if not 1 <= hour <= 12:
            raise DataError(f'hour "{hour}" is invalid for the 12-hour clock', sqlstate=INVALID_DATETIME)
        hour = hour % 12 + 12 * (field("AM", "PM").upper() == "PM")
    number = int(month) if month.isdigit() else [one[:3] for one in MONTHS].index(month[:3].title()) + 1
    at = datetime(
        year, number, int(field("DD", default="1")), hour, int(field("MI")), int(field("SS")), int(field("US", "MS").ljust(6, "0"))
    )
    return to_instant((at - EPOCH) // MICROSECOND, zone)


def _parse_date(text: str, template: str) -> int:
    has_year = any(key.upper() in ("YYYY", "YY") for _, key, _, _ in _patterns(template))
    days = _parse(text, template, default_year=yearless_dates.EQUIVALENT_YEAR) // DAY
    return days if has_year else days - yearless_dates.CYCLE_DAYS


def _date_text(days: int, template: str, zone: tzinfo) -> str | None:
    if days in INFINITE_DAYS:
        return None
    if days not in yearless_dates.DAYS:
        return _later_timestamp_text(to_instant(days * DAY, zone), template, zone)
    for _, key, _, _ in _patterns(template, _LATER_PATTERN):
        if key.upper() not in yearless_dates.TEMPLATE_KEYS:
            raise unsupported_pattern(f"{key} for a date without a year")
    return _later_timestamp_text((days + yearless_dates.CYCLE_DAYS) * DAY, template)


define("to_char", "timestamp, text -> text", _timestamp_text)
define_zoned("to_char", "timestamptz, text -> text", _timestamp_text)
define("to_char", "interval, text -> text", lambda value, template: _clock_text(parts(value)[2], template))
define("to_char", "int|bigint|numeric|float, text -> text", _number_text)
define("to_date", "text, text -> date", lambda text, template: _parse(text, template) // DAY)
define_zoned("to_timestamp", "text, text -> timestamptz", _parse)

revise("to_char", "timestamp, text -> text", _later_timestamp_text)
define_zoned("to_char", "timestamptz, text -> text", _later_timestamp_text, revised_scalars)

define("to_date", "text, text -> date", _parse_date, latest_scalars)
define_zoned("to_char", "date, text -> text", _date_text, latest_scalars)
