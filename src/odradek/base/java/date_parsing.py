"""Parses text with the tokens of a date pattern. The regular expression is atomic throughout, because Java never backtracks either."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime, tzinfo
from functools import lru_cache
from typing import Final, NamedTuple

from odradek.base.java.calendar import (
    DAY_MS,
    calendar_date,
    day_of_week,
    epoch_days,
    fraction_ms,
    time_of_day,
    time_zone,
)
from odradek.base.java.date_fields import DATE_LETTERS, TIME_LETTERS, ZONE_LETTERS, ZONE_NAMES, Token, field_names, has_colon

# `DateTimeFormatter` resolves a name to a region and applies the region's rules, so that `PST` in July means daylight time.
_ZONE_REGIONS: Final = {
    name: region
    for names, region in (
        ("PST PDT", "America/Los_Angeles"), ("MST MDT", "America/Denver"), ("CST CDT", "America/Chicago"), ("EST EDT", "America/New_York"),
        ("AKST AKDT", "America/Anchorage"), ("CET CEST", "Europe/Paris"), ("EET EEST", "Europe/Bucharest"),
        ("WET WEST", "Atlantic/Canary"), ("BST", "Europe/London"), ("AEST AEDT", "Australia/Sydney"), ("NZST NZDT", "Pacific/Auckland"),
    )
    for name in names.split()
}  # fmt: skip
_DATE_FIELDS: Final = frozenset(DATE_LETTERS)
_TIME_FIELDS: Final = frozenset(TIME_LETTERS + "l")
_ZONE_ABBREVIATIONS: Final = {full.upper(): short for short, (_, full) in ZONE_NAMES.items()}


class Parsed(NamedTuple):
    """The parts that a text specified. A missing year, month or day is taken from 1970-01-01."""

    days: int | None
    ms: int | None
    zone: tzinfo | None


@lru_cache(maxsize=1024)
def parser_of(tokens: tuple[Token, ...], *, lenient: bool, checks_day: bool = False) -> Callable[[str], Parsed]:
    """Compile a parser, which raises ValueError.

    `lenient` follows `SimpleDateFormat`: widths may vary, names may be short or long, trailing text is ignored, and February 30 is in
    March. `checks_day` rejects such a day.
    """
    fields = [token for token in tokens if token.width and token.text.isalpha()]
    expression = re.compile("".join(_expression_parts(tokens, lenient)), re.IGNORECASE | re.ASCII)
    # Most fields are plain numbers, which need no rule of their own.
    numbers = [(index, one.text) for index, one in enumerate(fields) if _is_plain_number(one)]
    others = [(index, one) for index, one in enumerate(fields) if not _is_plain_number(one)]

    def parse(text: str) -> Parsed:
        if (found := expression.match(text) if lenient else expression.fullmatch(text)) is None:
            raise ValueError("the text does not match")
        texts = found.groups()
        values = {letter: int(texts[index]) for index, letter in numbers if texts[index]}
        return _resolved(values, [(one, texts[index]) for index, one in others if texts[index]], lenient, checks_day)

    return parse


def _is_plain_number(token: Token) -> bool:
    return token.width > 2 if token.text == "y" else token.text in "MdHmsl" and not field_names(*token)


def _expression_parts(tokens: Sequence[Token], lenient: bool) -> Iterator[str]:
    for index, (letter, width) in enumerate(tokens):
        if not width:
            yield re.escape(letter)
        elif letter in "[]":
            yield "(?>(?:" if letter == "[" else ")?)"
        elif letter in ZONE_LETTERS:
            yield f"((?>{_zone_expression(letter, width, lenient)}))"
        elif names := field_names(letter, width):
            yield f"((?>{'|'.join((*field_names(letter, 4), *field_names(letter, 3)) if lenient else names)}))"
        else:
            # In `yyyyMMdd` the year must leave four digits for the fields that follow it.
            reserved = 0
            for following in tokens[index + 1 :]:
                if not following.width or following.text in ZONE_LETTERS + "[]" or field_names(*following):
                    break
                reserved += following.width
            if lenient:
                yield rf"\s*+(\d{{1,{width if reserved else 9}}}+)"
                continue
            if letter == "S" or (width == 2 and letter not in "DAnNg"):
                digits = rf"\d{{{width}}}"
            elif letter in "uyY" and width >= 4:
                digits = rf"[+-]\d{{{width},19}}|\d{{{width}}}"
            else:
                digits = rf"\d{{{width},19}}"
            yield rf"(?>({digits})(?=\d{{{reserved}}}))"


def _zone_expression(letter: str, width: int, lenient: bool) -> str:
    if lenient:
        return r"(?:GMT|UTC)?[+-]\d\d?(?::?\d\d){0,2}|" + _zone_expression("z", 1, False)
    if letter in "Vz":
        return "|".join([*_ZONE_ABBREVIATIONS, r"(?:UTC|GMT|UT)?[+-]\d\d:\d\d", r"[a-z]+/[a-z0-9/_+-]+", "[a-z]+"])
    if letter == "O" or (letter == "Z" and width == 4):
        return r"GMT(?:[+-]\d\d?(?::\d\d)?)?"
    minutes = r":\d\d" if has_colon(letter, width) else r"(?:\d\d)?" if letter != "Z" and width == 1 else r"\d\d"
    seconds = r"(?::?\d\d)?" if width >= 4 else ""
    return rf"[+-]\d\d{minutes}{seconds}" + ("|Z" if letter == "X" or (letter == "Z" and width == 5) else "")


def _resolved(values: dict[str, int], parts: Sequence[tuple[Token, str]], lenient: bool, checks_day: bool) -> Parsed:
    zone: tzinfo | None = None
    for (letter, width), text in parts:
        if letter in ZONE_LETTERS:
            # An offset overrides a zone name, which can be ambiguous.
            parsed = _parsed_zone(text, lenient)
            zone = zone if zone is not None and letter in "Vz" else parsed
        elif field_names(letter, width):
            candidates = (field_names(letter, each) for each in (width, 3, 4))
            values[letter] = next(number for names in candidates for number, name in enumerate(names, 1) if name.lower() == text.lower())
        elif letter == "i":
            values["E"] = int(text)
        elif letter == "S":
            values[letter] = fraction_ms(text)
        elif lenient and letter in "yY" and width <= 2 and len(text) <= 2:
            earliest = datetime.now(UTC).year - 80
            values[letter] = earliest + (int(text) - earliest) % 100
        else:
            values[letter] = int(text) + (2000 if letter in "uyY" and width == 2 and len(text) == 2 else 0)
    if lenient and 12 < values.get("h", 0) < 24 and values.get("a") != 2:
        # `hh` in place of `HH` is a common error in patterns, which Java's lenient calendar hides.
        values["H"] = values.pop("h")
    has_date, has_time = not _DATE_FIELDS.isdisjoint(values), not _TIME_FIELDS.isdisjoint(values)
    return Parsed(
        _resolved_date(values, lenient, checks_day) if has_date else None,
        _resolved_time(values) + values.get("l", 0) if has_time else None,
        zone,
    )


@lru_cache(maxsize=256)
def _parsed_zone(text: str, lenient: bool) -> tzinfo:
    name = _ZONE_ABBREVIATIONS.get(text.upper(), text.upper())
    if lenient and text.upper() == "IST":
        raise ValueError("IST is the time of India, Ireland or Israel")
    if name in _ZONE_REGIONS and not lenient:
        return time_zone(_ZONE_REGIONS[name])
    if name in ZONE_NAMES:
        hours, minutes = divmod(abs(offset := ZONE_NAMES[name][0]), 60)
        return time_zone(f"{'-' if offset < 0 else '+'}{hours:02}:{minutes:02}")
    return time_zone(text if "/" in text else name)


def _resolved_date(values: dict[str, int], lenient: bool, checks_day: bool) -> int:
    if "g" in values:
        return values["g"] - 40_587
    year = values.get("u", values.get("y", values.get("Y", 1970)))
    if values.get("G") == 2:
        year = 1 - year
    if abs(year) > 200_000_000:
        raise ValueError(f"the year {year} is out of range")
    weekday = values["E"] % 7 + 1 if "E" in values else values.get("e", values.get("c"))
    if "D" in values:
        days = epoch_days(year, 1, 1) + values["D"] - 1
        if calendar_date(days)[0] != year:
            raise ValueError(f"{year} has no day {values['D']}")
    elif "w" in values and "d" not in values:
        if not 1 <= values["w"] <= 53:
            raise ValueError(f"{values['w']} is not a valid week")
        january_first = epoch_days(year, 1, 1)
        days = january_first - day_of_week(january_first) % 7 + (values["w"] - 1) * 7 + (weekday or 1) - 1
    elif "d" not in values and values.keys() & {"W", "F"}:
        first = epoch_days(year, values.get("M", values.get("L", 1)), 1)
        shift = (weekday or 1) - 1 - day_of_week(first) % 7
        days = first + (shift + (values["W"] - 1) * 7 if "W" in values else shift % 7 + (values["F"] - 1) * 7)
    else:
        month, day = values.get("M", values.get("L", values.get("Q", values.get("q", 1)) * 3 - 2)), values.get("d", 1)
        if not 1 <= month <= 12 or not 1 <= day <= 31:
            raise ValueError(f"month {month} and day {day} are not a valid date")
        days = epoch_days(year, month, 1) + day - 1
        if checks_day and day > 28 and calendar_date(days)[2] != day:
            raise ValueError(f"month {month} has no day {day}")
        if not lenient:
            # Java's default resolver moves February 30 to the last day of the month.
            days = min(days, epoch_days(year + month // 12, month % 12 + 1, 1) - 1)
        if not lenient and weekday is not None and "d" in values and values.keys() & {"u", "y"} and weekday != day_of_week(days) % 7 + 1:
            raise ValueError("the day of the week does not match the date")
    return days


def _resolved_time(values: dict[str, int]) -> int:
    if "A" in values or "N" in values:
        if (ms := values["A"] if "A" in values else values["N"] // 1_000_000) >= DAY_MS:
            raise ValueError("the time is past the end of the day")
        return ms
    if values.get("h", 0) > 12 or values.get("K", 0) > 11 or values.get("k", 0) > 24 or values.get("n", 0) >= 10**9:
        raise ValueError("a time field is out of range")
    half_day_hour = values.get("h", values.get("K", 0)) % 12 + (12 if values.get("a") == 2 else 0)
    hour = values.get("H", values["k"] % 24 if "k" in values else half_day_hour)
    rest = (values.get("m", 0), values.get("s", 0), values.get("S", values.get("n", 0) // 1_000_000))
    return DAY_MS if hour == 24 and not any(rest) else time_of_day(hour, *rest)
