"""Formats and parses datetimes with the patterns of Java's `SimpleDateFormat`, and formats them with those of Joda-Time."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime, timedelta
from typing import Final, final

from odradek.base.errors import SettingError
from odradek.base.java.calendar import DAY_MS, from_local
from odradek.base.java.date_fields import ZONE_LETTERS, Token, field_names, format_tokens
from odradek.base.java.date_parsing import parser_of

# The field of each pattern letter.
LETTERS: Final = {letter: letter for letter in "GyYMLwWDdFEaHkKhmszZX"} | {"u": "i", "S": "l"}
# In Joda-Time, which Confluent's storage connectors use, `Y` is the calendar year and weeks follow ISO 8601.
JODA_LETTERS: Final = LETTERS | {"Y": "y", "x": "J", "w": "I", "e": "i"}
# More letters than these mean the same here, and something else in `DateTimeFormatter`.
_WIDTH_MAX: Final = {"G": 1, "Z": 1, "X": 3, "M": 4, "L": 4, "E": 4}
_TOKEN: Final = re.compile(r"''|'((?:[^']|'')*+)'|([a-zA-Z])\2*|[^a-zA-Z']+")
_ARGUMENTS: Final = {"y": "0.year", "M": "0.month", "d": "0.day", "H": "0.hour", "m": "0.minute", "s": "0.second", "l": "1"}
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MS: Final = timedelta(milliseconds=1)


@final
class SimpleDateFormat:
    """A compiled pattern, in English."""

    def __init__(self, pattern: str, letters: Mapping[str, str] = LETTERS) -> None:
        """Raises SettingError if the pattern has an unknown letter or an unterminated quote."""
        self.pattern = pattern
        self._tokens = tuple(_tokens(pattern, letters))
        self._template = _utc_template(self._tokens)
        self._parse = parser_of(self._tokens, lenient=True, checks_day=True)

    def format(self, moment: datetime, *, in_own_zone: bool = False) -> str:
        """Format a datetime in UTC, or in its own time zone. A naive datetime is treated as UTC."""
        if self._template is not None and not in_own_zone:
            return self._template.format(moment.astimezone(UTC) if moment.tzinfo else moment, moment.microsecond // 1_000)
        ms = ((moment if moment.tzinfo else moment.replace(tzinfo=UTC)) - _EPOCH) // _MS
        if not in_own_zone:
            return format_tokens(self._tokens, ms, ms, "UTC")
        tokens = [Token(moment.tzname() or "UTC", 0) if one.width and one.text == "z" else one for one in self._tokens]
        return format_tokens(tokens, ms + (moment.utcoffset() or timedelta()) // _MS, ms, "UTC")

    def parse(self, text: str) -> datetime:
        """Parse the datetime at the start of the text. Raises ValueError if the text does not match or the date does not exist."""
        try:
            days, ms, zone = self._parse(text)
            local_ms = (days or 0) * DAY_MS + (ms or 0)
            return _EPOCH + (local_ms if zone is None else from_local(local_ms, zone)) * _MS
        except ValueError, OverflowError:
            raise ValueError(f"Could not parse timestamp: value ({text}) does not match pattern ({self.pattern})") from None


def _utc_template(tokens: tuple[Token, ...]) -> str | None:
    """A faster equivalent of a numeric pattern: a format string for a datetime in UTC and its milliseconds."""
    parts = []
    for token in tokens:
        if not token.width or token.text in ZONE_LETTERS:
            parts.append(format_tokens([token], 0, 0, "UTC").replace("{", "{{").replace("}", "}}"))
        elif token.text in _ARGUMENTS and token != ("y", 2) and not field_names(*token):
            parts.append(f"{{{_ARGUMENTS[token.text]}:0{token.width}}}")
        else:
            return None
    return "".join(parts)


def _tokens(pattern: str, letters: Mapping[str, str]) -> Iterator[Token]:
    position = 0
    while position < len(pattern):
        if (found := _TOKEN.match(pattern, position)) is None:
            raise SettingError(f"{pattern} is not a valid date pattern: a quote is not closed")
        position = found.end()
        if (letter := found[2]) is None:
            yield Token((found[1] or found[0]).replace("''", "'"), 0)
        elif letter in letters:
            yield Token(letters[letter], len(found[0][: _WIDTH_MAX.get(letter)]))
        else:
            raise SettingError(
                f"{pattern} is not a valid date pattern: {letter} is not a pattern letter; put literal text in single quotes"
            )
