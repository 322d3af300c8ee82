"""The fields of Java's date patterns, and their text in English. Each pattern dialect translates its letters into these tokens.

The letters are those of `DateTimeFormatter`, plus four for other dialects: `i` is the ISO day of the week, `I` the ISO week, `J` its year,
and `l` the milliseconds as a number. Other weeks start on Sunday and week 1 contains January 1, as in Java's US and root locales.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Final, NamedTuple

from odradek.base.java.calendar import (
    DAY_MS,
    calendar_date,
    day_of_week,
    epoch_days,
    time_zone,
    zoned,
)

_MONTHS: Final = (
    "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November", "December",
)  # fmt: skip
_DAYS: Final = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
_QUARTERS: Final = ("1st quarter", "2nd quarter", "3rd quarter", "4th quarter")
DATE_LETTERS: Final = "GuyYDMLdgQqwWEecF"
TIME_LETTERS: Final = "ahKkHmsSAnN"
ZONE_LETTERS: Final = "VzOXxZ"
# The abbreviations that `z` parses: the offset in minutes, and the full name.
ZONE_NAMES: Final = {
    "UTC": (0, "Coordinated Universal Time"), "GMT": (0, "Greenwich Mean Time"), "BST": (60, "British Summer Time"),
    "WET": (0, "Western European Standard Time"), "WEST": (60, "Western European Summer Time"),
    "CET": (60, "Central European Standard Time"), "CEST": (120, "Central European Summer Time"),
    "EET": (120, "Eastern European Standard Time"), "EEST": (180, "Eastern European Summer Time"),
    "MSK": (180, "Moscow Standard Time"), "IST": (330, "India Standard Time"), "HKT": (480, "Hong Kong Standard Time"),
    "JST": (540, "Japan Standard Time"), "KST": (540, "Korean Standard Time"),
    "AEST": (600, "Australian Eastern Standard Time"), "AEDT": (660, "Australian Eastern Daylight Time"),
    "NZST": (720, "New Zealand Standard Time"), "NZDT": (780, "New Zealand Daylight Time"),
    "EST": (-300, "Eastern Standard Time"), "EDT": (-240, "Eastern Daylight Time"),
    "CST": (-360, "Central Standard Time"), "CDT": (-300, "Central Daylight Time"),
    "MST": (-420, "Mountain Standard Time"), "MDT": (-360, "Mountain Daylight Time"),
    "PST": (-480, "Pacific Standard Time"), "PDT": (-420, "Pacific Daylight Time"),
    "AKST": (-540, "Alaska Standard Time"), "AKDT": (-480, "Alaska Daylight Time"), "HST": (-600, "Hawaii-Aleutian Standard Time"),
}  # fmt: skip


class Token(NamedTuple):
    """A run of one pattern letter, a bracket (width 1), or literal text (width 0)."""

    text: str
    width: int


class _Fields(NamedTuple):
    days: int
    year: int
    month: int
    day: int
    ms: int


def format_tokens(tokens: Sequence[Token], local_ms: int, instant_ms: int, zone_name: str) -> str:
    days, ms = divmod(local_ms, DAY_MS)
    fields = _Fields(days, *calendar_date(days), ms)
    parts = []
    for letter, width in tokens:
        if not width:
            parts.append(letter)
        elif letter in ZONE_LETTERS:
            parts.append(_zone_text(letter, width, instant_ms, local_ms - instant_ms, zone_name))
        else:
            parts.append(_field_text(letter, width, fields))
    return "".join(parts)


def _week_based_year(fields: _Fields) -> int:
    return calendar_date(fields.days + 6 - day_of_week(fields.days) % 7)[0]


def _weeks_since(first_day: int, days: int) -> int:
    return (days - first_day + day_of_week(first_day) % 7) // 7 + 1


_VALUES: Final[dict[str, Callable[[_Fields], int]]] = {
    "G": lambda at: 1 if at.year > 0 else 2,
    "u": lambda at: at.year,
    "y": lambda at: at.year if at.year > 0 else 1 - at.year,
    "Y": _week_based_year,
    "D": lambda at: at.days - epoch_days(at.year, 1, 1) + 1,
    "M": lambda at: at.month,
    "L": lambda at: at.month,
    "d": lambda at: at.day,
    "g": lambda at: at.days + 40_587,
    "Q": lambda at: (at.month + 2) // 3,
    "q": lambda at: (at.month + 2) // 3,
    "w": lambda at: _weeks_since(epoch_days(_week_based_year(at), 1, 1), at.days),
    "W": lambda at: _weeks_since(at.days - at.day + 1, at.days),
    "E": lambda at: day_of_week(at.days),
    "e": lambda at: day_of_week(at.days) % 7 + 1,
    "c": lambda at: day_of_week(at.days) % 7 + 1,
    "F": lambda at: (at.day + 6) // 7,
    "a": lambda at: at.ms // 43_200_000 + 1,
    "h": lambda at: at.ms // 3_600_000 % 12 or 12,
    "K": lambda at: at.ms // 3_600_000 % 12,
    "k": lambda at: at.ms // 3_600_000 or 24,
    "H": lambda at: at.ms // 3_600_000,
    "m": lambda at: at.ms // 60_000 % 60,
    "s": lambda at: at.ms // 1000 % 60,
    "S": lambda at: at.ms % 1000,
    "A": lambda at: at.ms,
    "n": lambda at: at.ms % 1000 * 1_000_000,
    "N": lambda at: at.ms * 1_000_000,
    "i": lambda at: day_of_week(at.days),
    "I": lambda at: (at.days + 4 - day_of_week(at.days) - epoch_days(_VALUES["J"](at), 1, 1)) // 7 + 1,
    "J": lambda at: calendar_date(at.days + 4 - day_of_week(at.days))[0],
    "l": lambda at: at.ms % 1000,
}


@lru_cache(maxsize=1024)
def field_names(letter: str, width: int) -> tuple[str, ...]:
    """Return the words for a field's values from 1 upward, or nothing if the field is a number."""
    if letter == "a":
        return ("AM", "PM")
    if letter == "G":
        return ("Anno Domini", "Before Christ") if width == 4 else ("A", "B") if width == 5 else ("AD", "BC")
    if letter in "Qq" and width in (3, 4):
        return _QUARTERS if width == 4 else ("Q1", "Q2", "Q3", "Q4")
    if letter == "E" or (letter in "MLec" and width >= 3):
        names = _MONTHS if letter in "ML" else _DAYS if letter == "E" else (_DAYS[-1], *_DAYS[:-1])
        return tuple(name if width == 4 else name[0] if width == 5 else name[:3] for name in names)
    return ()


def _field_text(letter: str, width: int, fields: _Fields) -> str:
    value = _VALUES[letter](fields)
    if names := field_names(letter, width):
        return names[value - 1]
    if letter == "S":
        return f"{value:03}".ljust(width, "0")[:width]
    if letter in "uyYJ":
        if width == 2:
            return f"{abs(value) % 100:02}"
        return ("-" if value < 0 else "+" if width >= 4 and value >= 10**width else "") + str(abs(value)).zfill(width)
    return str(value).zfill(1 if letter in "Qq" and width == 5 else width)


def _zone_text(letter: str, width: int, instant_ms: int, shift_ms: int, zone_name: str) -> str:
    if letter == "V":
        return zone_name
    if letter == "z":
        name = zoned(instant_ms, time_zone(zone_name)).tzname() or zone_name
        # Some abbreviations, such as CST, have several meanings.
        offset_minutes, full_name = ZONE_NAMES.get(name, (0, zone_name))
        return name if width < 4 else full_name if offset_minutes * 60_000 == shift_ms else zone_name
    sign = "-" if shift_ms < 0 else "+"
    hours, minutes = divmod(abs(shift_ms) // 60_000, 60)
    if letter == "O" or (letter == "Z" and width == 4):
        short = f"{hours}:{minutes:02}" if minutes else str(hours)
        return "GMT" + ("" if not shift_ms else f"{sign}{hours:02}:{minutes:02}" if width == 4 else sign + short)
    if not shift_ms and (letter == "X" or (letter == "Z" and width == 5)):
        return "Z"
    if letter != "Z" and width == 1 and not minutes:
        return f"{sign}{hours:02}"
    return f"{sign}{hours:02}{':' if has_colon(letter, width) else ''}{minutes:02}"


def has_colon(letter: str, width: int) -> bool:
    return width == 5 or (letter != "Z" and width == 3)
