"""Formats and parses datetimes with Java's `SimpleDateFormat` patterns, in English."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta, timezone
from typing import Final, NamedTuple, final

from odradek.base.errors import SettingError

_MONTHS: Final = (
    "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November", "December",
)  # fmt: skip
_DAYS: Final = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
_TOKEN: Final = re.compile(r"'((?:[^']|'')*)'|([a-zA-Z])\2*|[^a-zA-Z']+")
_OFFSET: Final = re.compile(r"(?:GMT|UTC)?(?:([+-])(\d\d?):?(\d\d)?)?|Z", re.IGNORECASE)


class _Numeric(NamedTuple):
    """A pattern letter that represents a number."""

    value: Callable[[datetime], int]
    # The datetime component that the letter sets; empty if the letter alone determines none.
    part: str
    digits_max: int


_NUMERIC: Final[dict[str, _Numeric]] = {
    "d": _Numeric(lambda moment: moment.day, "day", 2),
    "H": _Numeric(lambda moment: moment.hour, "hour", 2),
    "k": _Numeric(lambda moment: moment.hour or 24, "hour", 2),
    "h": _Numeric(lambda moment: moment.hour % 12 or 12, "hour_of_half", 2),
    "K": _Numeric(lambda moment: moment.hour % 12, "hour_of_half", 2),
    "m": _Numeric(lambda moment: moment.minute, "minute", 2),
    "s": _Numeric(lambda moment: moment.second, "second", 2),
    "S": _Numeric(lambda moment: moment.microsecond // 1_000, "millisecond", 9),
    "D": _Numeric(lambda moment: moment.timetuple().tm_yday, "day_of_year", 3),
    "u": _Numeric(lambda moment: moment.isoweekday(), "", 1),
    "w": _Numeric(lambda moment: int(moment.strftime("%U")) + 1, "", 2),
}
_TEXTUAL: Final = frozenset("GyYMLEazZX")


@final
class JavaDateFormat:
    """A compiled pattern for formatting and parsing."""

    def __init__(self, pattern: str) -> None:
        """Raises SettingError if the pattern has an unknown letter or an unterminated quote."""
        self.pattern = pattern
        self._tokens: list[tuple[str, int]] = []
        position = 0
        while position < len(pattern):
            found = _TOKEN.match(pattern, position)
            if found is None:
                raise SettingError(f"{pattern} is not a valid date pattern: a quote is not closed")
            position = found.end()
            letter = found[2]
            if letter is None:
                text = found[0] if found[1] is None else found[1].replace("''", "'") or "'"
                self._tokens.append((text, 0))
            elif letter in _NUMERIC or letter in _TEXTUAL:
                self._tokens.append((letter, len(found[0])))
            else:
                raise SettingError(
                    f"{pattern} is not a valid date pattern: {letter} is not a pattern letter; put literal text in single quotes"
                )
        self._parser, self._groups = _parser_of(self._tokens)

    def format(self, moment: datetime, *, in_own_zone: bool = False) -> str:
        """Format a datetime in UTC, or in its own time zone. A naive datetime is treated as UTC."""
        if moment.tzinfo is None:
            moment = moment.replace(tzinfo=UTC)
        elif not in_own_zone:
            moment = moment.astimezone(UTC)
        return "".join(_written(letter, width, moment) if width else letter for letter, width in self._tokens)

    def parse(self, text: str) -> datetime:
        """Parse the datetime at the start of the text. Raises ValueError if the text does not match."""
        found = self._parser.match(text)
        if found is not None:
            try:
                return _moment_of(dict(zip(self._groups, found.groups(), strict=True)))
            except (ValueError, OverflowError):
                pass  # an impossible date, such as May 40
        raise ValueError(f"Could not parse timestamp: value ({text}) does not match pattern ({self.pattern})")


def _written(letter: str, width: int, moment: datetime) -> str:
    if (numeric := _NUMERIC.get(letter)) is not None:
        return str(numeric.value(moment)).zfill(width)
    match letter:
        case "y" | "Y":
            return f"{moment.year % 100:02}" if width == 2 else str(moment.year).zfill(width)
        case "M" | "L":
            name = _MONTHS[moment.month - 1]
            return str(moment.month).zfill(width) if width < 3 else name[:3] if width == 3 else name
        case "E":
            name = _DAYS[moment.weekday()]
            return name if width > 3 else name[:3]
        case "a":
            return "AM" if moment.hour < 12 else "PM"
        case "G":
            return "AD"
        case "z":
            name = moment.tzname() or "UTC"
            return "Coordinated Universal Time" if name == "UTC" and width >= 4 else name
    offset = moment.strftime("%z")
    if letter == "Z":
        return offset
    if not moment.utcoffset():
        return "Z"
    return offset[:3] if width == 1 else offset if width == 2 else f"{offset[:3]}:{offset[3:]}"


def _parser_of(tokens: Sequence[tuple[str, int]]) -> tuple[re.Pattern[str], list[str]]:
    """Build a regular expression with a group per letter. A number directly followed by another has a fixed width; others vary."""
    parts, groups = [], []
    for index, (letter, width) in enumerate(tokens):
        if not width:
            parts.append(re.escape(letter))
            continue
        following, following_width = tokens[index + 1] if index + 1 < len(tokens) else ("", 0)
        is_glued = bool(following_width) and _is_number(following, following_width)
        groups.append(letter if letter != "y" or width != 2 else "yy")
        if _is_number(letter, width):
            most = 9 if letter in "yY" else _NUMERIC[letter].digits_max if letter in _NUMERIC else 2
            parts.append(rf"\s*(\d{{{width}}})" if is_glued else rf"\s*(\d{{1,{max(most, width)}}})")
        elif letter in "ML":
            parts.append("(" + "|".join(f"{name}|{name[:3]}" for name in _MONTHS) + ")")
        elif letter == "E":
            parts.append("(" + "|".join(f"{name}|{name[:3]}" for name in _DAYS) + ")")
        elif letter in "zZX":
            parts.append(r"((?:GMT|UTC)?[+-]\d\d?(?::?\d\d)?|GMT|UTC|Z)")
        else:
            parts.append("(AM|PM)" if letter == "a" else "(AD|BC)")
    return re.compile("".join(parts), re.IGNORECASE), groups


def _is_number(letter: str, width: int) -> bool:
    return letter in _NUMERIC or letter in "yY" or (letter in "ML" and width < 3)


def _moment_of(found: dict[str, str]) -> datetime:
    values = {"year": 1970, "month": 1, "day": 1, "hour": 0, "minute": 0, "second": 0}
    milliseconds, zone, is_afternoon = 0, UTC, False
    for letter, text in found.items():
        match letter:
            case "yy":
                # Java resolves a two-digit year to the range from 80 years ago to 20 years ahead.
                values["year"] = (
                    int(text) if len(text) > 2 else (1900 if int(text) > (datetime.now(UTC).year + 20) % 100 else 2000) + int(text)
                )
            case "y" | "Y":
                values["year"] = int(text)
            case "M" | "L":
                values["month"] = (
                    int(text) if text.isdigit() else next(i for i, one in enumerate(_MONTHS, 1) if one.lower().startswith(text[:3].lower()))
                )
            case "a":
                is_afternoon = text.upper() == "PM"
            case "z" | "Z" | "X":
                zone = _zone_of(text)
            case "S":
                milliseconds = int(text)
            case "D":
                milliseconds += (int(text) - 1) * 86_400_000
            case "h" | "K":
                values["hour"] = int(text) % 12
            case "k":
                values["hour"] = int(text) % 24
            case _ if letter in _NUMERIC and _NUMERIC[letter].part in values:
                values[_NUMERIC[letter].part] = int(text)
    if is_afternoon and values["hour"] < 12:
        values["hour"] += 12
    moment = datetime(**values, tzinfo=zone) + timedelta(milliseconds=milliseconds)
    return moment.astimezone(UTC)


def _zone_of(text: str) -> timezone:
    found = _OFFSET.fullmatch(text)
    if found is None or found[1] is None:
        return UTC
    offset = timedelta(hours=int(found[2]), minutes=int(found[3] or 0))
    return timezone(offset if found[1] == "+" else -offset)
