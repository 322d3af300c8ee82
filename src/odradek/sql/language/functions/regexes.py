"""Regular expressions and LIKE patterns from SQL text. They run on RE2, whose matching time is linear in the input."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Any, Final

import re2

from odradek.base.java.regex import translate
from odradek.sql.language.functions.limits import PATTERN_LENGTH_MAX
from odradek.sql.sqlstates import INVALID_ESCAPE, INVALID_REGULAR_EXPRESSION, DataError

_PROGRAM_BYTES_MAX: Final = 1024 * 1024


@lru_cache(maxsize=128)
def compiled(pattern: str) -> Any:
    """Compile a pattern in Java's syntax. Raises ValueError if it is invalid or needs backtracking."""
    check_pattern_length(pattern)
    try:
        return compile_re2(translate(pattern, for_re2=True), pattern)
    except re.error as error:
        raise DataError(f"Invalid regular expression pattern: {pattern[:200]} ({error})", sqlstate=INVALID_REGULAR_EXPRESSION) from None


def check_pattern_length(pattern: str) -> None:
    if len(pattern) > PATTERN_LENGTH_MAX:
        raise ValueError(f"A pattern may have at most {PATTERN_LENGTH_MAX:,} characters")


def compile_re2(expression: str, shown: str, *, is_longest: bool = False) -> Any:
    options = re2.Options()
    options.longest_match = is_longest
    options.log_errors = False
    options.max_mem = _PROGRAM_BYTES_MAX
    try:
        return re2.compile(expression, options)
    except re2.error as error:
        reason = error.args[0].decode(errors="replace") if isinstance(error.args[0], bytes) else error.args[0]
        raise DataError(
            f"Invalid regular expression pattern: {shown[:200]} ({reason[:200]}). "
            "Lookaround, backreferences and possessive quantifiers are not supported.",
            sqlstate=INVALID_REGULAR_EXPRESSION,
        ) from None


def matches(pattern: str, text: str) -> Iterator[Any]:
    """Yield the successive matches, like Java's `Matcher.find`."""
    previous = None
    for found in compiled(pattern).finditer(text):
        # The binding reports an empty match twice if the search started before it.
        if found.span() != previous:
            previous = found.span()
            yield found


@lru_cache(maxsize=128)
def like_matcher(pattern: str, escape: str | None = None) -> Callable[[str], bool]:
    """Compile a LIKE pattern. Patterns that only test a prefix, a suffix or a substring need no regular expression."""
    check_pattern_length(pattern)
    # The pieces between percent signs. None stands for an underscore.
    pieces: list[list[str | None]] = [[]]
    characters = iter(pattern)
    for character in characters:
        if character == escape:
            if (escaped := next(characters, None)) is None:
                raise DataError("LIKE pattern must not end with escape character", sqlstate=INVALID_ESCAPE)
            pieces[-1].append(escaped)
        elif character == "%":
            pieces.append([])
        else:
            pieces[-1].append(None if character == "_" else character)
    if not any(None in piece for piece in pieces):
        match ["".join(filter(None, piece)) for piece in pieces]:
            case [whole]:
                return lambda text: text == whole
            case [prefix, ""]:
                return lambda text: text.startswith(prefix)
            case ["", suffix]:
                return lambda text: text.endswith(suffix)
            case ["", middle, ""]:
                return lambda text: middle in text
    parts = ["".join("." if character is None else rf"\x{{{ord(character):x}}}" for character in piece) for piece in pieces]
    expression = compile_re2("(?s)" + ".*".join(parts), pattern)
    return lambda text: expression.fullmatch(text) is not None
