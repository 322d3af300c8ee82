"""Translates the regular expressions of JSON Schemas, which are written for Java or JavaScript, into the syntax of Python's `re`."""

from __future__ import annotations

import re
from typing import Final

from odradek.base.java.regex import UNICODE_WORDS, translate

_TOKEN: Final = re.compile(r"\\Q.*?(?:\\E|\Z)|\\.|.", re.DOTALL)


def python_pattern(pattern: str) -> str:
    """The pattern in Python's syntax. One that has no translation is kept, so that `re` reports it when a value needs it."""
    try:
        return translate(pattern, UNICODE_WORDS)
    except re.error:
        return pattern


def syntax_error(pattern: str) -> str | None:
    """Why no dialect would compile the pattern; None if some dialect may. Only brackets and escapes are checked."""
    depth, members = 0, -1
    for token in _TOKEN.findall(pattern):
        if token == "\\":
            return "it ends with a backslash"
        if members >= 0:
            members = -1 if token == "]" else members + 1
        elif token == "[":
            members = 0
        elif token.startswith("("):
            depth += 1
        elif token == ")":
            depth -= 1
            if depth < 0:
                return "a ) has no ("
    return "a [ has no ]" if members >= 0 else "a ( has no )" if depth else None
