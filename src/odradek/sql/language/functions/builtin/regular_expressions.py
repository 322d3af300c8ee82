"""Functions that take a regular expression."""

from __future__ import annotations

from functools import lru_cache
from itertools import islice
from typing import Final

from odradek.base.java.regex import replacement_parts
from odradek.sql.language.functions.limits import ELEMENTS_MAX, TEXT_LENGTH_MAX, check_elements, check_length, checked
from odradek.sql.language.functions.regexes import compiled, matches
from odradek.sql.language.functions.signatures import Library

library: Final = Library("REGULAR EXPRESSION")


@library.declare(
    "REGEXP_EXTRACT", "STRING pattern, STRING input, INTEGER group? -> STRING", r"REGEXP_EXTRACT('(\d+)-(\d+)', 'p. 10-12', 2)"
)
def _extract(pattern: str, text: str, group: int = 0) -> str | None:
    """Returns the first match, or one of its groups. Returns NULL if there is no match."""
    expression = compiled(pattern)
    found = expression.search(text) if 0 <= group <= expression.groups else None
    return None if found is None else found.group(group)


@library.declare(
    "REGEXP_EXTRACT_ALL", "STRING pattern, STRING input, INTEGER group? -> ARRAY<STRING>", r"REGEXP_EXTRACT_ALL('\d+', 'p. 10-12')"
)
def _extract_all(pattern: str, text: str, group: int = 0) -> list[str | None] | None:
    """Returns every match, or one group of every match."""
    if not 0 <= group <= compiled(pattern).groups:
        return None
    found = [each.group(group) for each in islice(matches(pattern, text), ELEMENTS_MAX + 1)]
    check_elements(len(found))
    return found


@library.declare("REGEXP_LIKE", "STRING input, STRING pattern -> BOOLEAN", "REGEXP_LIKE('orders-eu', '-(eu|us)$')", is_addition=True)
def _like(text: str, pattern: str) -> bool:
    """Tests whether the pattern matches anywhere in the input."""
    return compiled(pattern).search(text) is not None


@library.declare("REGEXP_REPLACE", "STRING input, STRING pattern, STRING new -> STRING", r"REGEXP_REPLACE('10-12', '(\d+)-(\d+)', '$2-$1')")
def _replace(text: str, pattern: str, replacement: str) -> str:
    """Replaces every match. In the replacement, `$1` inserts a group, and a backslash escapes the next character."""
    pieces = []
    end = length = 0
    for found in matches(pattern, text):
        pieces.append(text[end : found.start()])
        end = found.end()
        for part in _replacement_parts(pattern, replacement):
            pieces.append(part if isinstance(part, str) else found.group(part) or "")
            # An empty piece counts as one character, so that the number of pieces is limited too.
            if (length := length + (len(pieces[-1]) or 1)) > TEXT_LENGTH_MAX:
                check_length(length)
    return checked("".join(pieces) + text[end:])


@lru_cache(maxsize=16)
def _replacement_parts(pattern: str, replacement: str) -> list[str | int]:
    """Split a replacement into literal text and group numbers."""
    expression = compiled(pattern)
    return replacement_parts(replacement, expression.groups, expression.groupindex)


@library.declare("REGEXP_SPLIT_TO_ARRAY", "STRING input, STRING pattern -> ARRAY<STRING>", "REGEXP_SPLIT_TO_ARRAY('a, b;c', '[,;] *')")
def _split(text: str, pattern: str) -> list[str]:
    """Splits at every match. An empty pattern splits into characters."""
    pieces = []
    end = 0
    for found in islice(matches(pattern, text), ELEMENTS_MAX + 1):
        if found.end():
            pieces.append(text[end : found.start()])
            end = found.end()
    pieces.append(text[end:])
    check_elements(len(pieces))
    if text and compiled(pattern).fullmatch("") is not None:
        while pieces and not pieces[-1]:
            pieces.pop()
    return pieces
