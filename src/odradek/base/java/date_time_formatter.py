"""Formats and parses times with the patterns of Java's `DateTimeFormatter`, in English. Every failure is a ValueError."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import lru_cache
from typing import Final

from odradek.base.java.calendar import (
    DAY_MS,
    from_local,
    offset_ms,
    time_zone,
)
from odradek.base.java.date_fields import DATE_LETTERS, TIME_LETTERS, ZONE_LETTERS, Token, format_tokens
from odradek.base.java.date_parsing import Parsed, parser_of

TIME_PATTERN_LENGTH_MAX: Final = 256

_TOKEN: Final = re.compile(r"'((?:[^']|'')*+)'|([a-zA-Z])\2*|[\[\]]|[^a-zA-Z'\[\]{}#]+")
_WIDTH_MAX: Final = (
    dict.fromkeys("dwhKkHmsV", 2) | dict.fromkeys("aWF", 1) | dict.fromkeys("GMLQqEecXxZ", 5) | {"D": 3, "S": 9, "z": 4, "O": 4}
)


@lru_cache(maxsize=1024)
def _tokens(pattern: str) -> tuple[Token, ...]:
    if len(pattern) > TIME_PATTERN_LENGTH_MAX:
        raise ValueError(f"A time pattern may have at most {TIME_PATTERN_LENGTH_MAX} characters")
    tokens: list[Token] = []
    position = depth = 0
    while position < len(pattern):
        if (found := _TOKEN.match(pattern, position)) is None:
            problem = "ends with an incomplete string literal" if pattern[position] == "'" else "includes a reserved character"
            raise ValueError(f"Pattern {problem}: {pattern}")
        position = found.end()
        if (letter := found[2]) is not None:
            if letter not in DATE_LETTERS + TIME_LETTERS + ZONE_LETTERS:
                raise ValueError(f"Unknown pattern letter: {letter}")
            if len(found[0]) > _WIDTH_MAX.get(letter, 19):
                raise ValueError(f"Too many pattern letters: {letter}")
            tokens.append(Token(letter, len(found[0])))
        elif found[0] in ("[", "]"):
            depth += 1 if found[0] == "[" else -1
            if not 0 <= depth <= 20:
                raise ValueError(f"Pattern has unbalanced or too deeply nested brackets: {pattern}")
            tokens.append(Token(found[0], 1))
        else:
            tokens.append(Token(found[0] if found[1] is None else found[1].replace("''", "'") or "'", 0))
    return (*tokens, *[Token("]", 1)] * depth)


def format_timestamp(ms: int, pattern: str, zone_name: str = "GMT") -> str:
    local = ms + offset_ms(ms, time_zone(zone_name))
    return format_tokens(_printed(pattern, DATE_LETTERS + TIME_LETTERS + ZONE_LETTERS), local, ms, zone_name)


def format_date(days: int, pattern: str) -> str:
    return format_tokens(_printed(pattern, DATE_LETTERS), days * DAY_MS, 0, "")


def format_time(ms: int, pattern: str) -> str:
    return format_tokens(_printed(pattern, TIME_LETTERS), ms, 0, "")


@lru_cache(maxsize=1024)
def _printed(pattern: str, available: str) -> tuple[Token, ...]:
    """Return the tokens to print. An optional section is omitted if it needs a field that the value does not have."""
    sections: list[list[Token]] = [[]]
    for token in _tokens(pattern):
        if token == ("[", 1):
            sections.append([])
        elif token == ("]", 1):
            section = sections.pop()
            if all(not width or letter in available for letter, width in section):
                sections[-1].extend(section)
        else:
            sections[-1].append(token)
    for letter, width in sections[0]:
        if width and letter not in available:
            raise ValueError(f"Unsupported field: the value has nothing to print for '{letter}' in the pattern '{pattern}'")
    return tuple(sections[0])


def timestamp_parser(pattern: str, zone_name: str = "UTC") -> Callable[[str], int]:
    """Return a function that parses a text to milliseconds. A zone in the text overrides `zone_name`."""
    _compiled(pattern, False)
    return lambda text: parse_timestamp(text, pattern, zone_name)


def parse_timestamp(text: str, pattern: str, zone_name: str = "UTC") -> int:
    days, ms, zone = parse(text, pattern)
    return from_local((days or 0) * DAY_MS + (ms or 0), zone or time_zone(zone_name))


def parse(text: str, pattern: str, lenient: bool = False) -> Parsed:
    """See `parser_of` for `lenient`."""
    parser = _compiled(pattern, lenient)
    try:
        return parser(text)
    except ValueError as error:
        raise ValueError(f"Text '{text[:100]}' could not be parsed with the pattern '{pattern}': {error}") from None


@lru_cache(maxsize=1024)
def _compiled(pattern: str, lenient: bool) -> Callable[[str], Parsed]:
    return parser_of(_tokens(pattern), lenient=lenient)
