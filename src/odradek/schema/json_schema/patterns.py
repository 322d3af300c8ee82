"""Translates the regular expressions of JSON Schemas, which are written for Java or JavaScript, into the syntax of Python's `re`."""

from __future__ import annotations

import re
import sys
from functools import cache, lru_cache
from typing import Final

_TOKEN: Final = re.compile(
    r"\\Q.*?(?:\\E|\Z)|\\[pP](?:\{[^{}]*\}|[A-Z])|\\[xu]\{[0-9A-Fa-f]{1,6}\}|\\k<\w+>|\\c[A-Za-z]|\\.|\(\?<(?![=!])|.", re.DOTALL
)
_HORIZONTAL_SPACE: Final = r" \t\xa0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000"
_ESCAPES: Final = {r"\z": r"\Z", r"\Z": r"(?=\n?\Z)", r"\e": r"\x1b", r"\R": r"(?:\r\n|[\n-\r\x85\u2028\u2029])"}
_CLASS_ESCAPES: Final = (r"\w", r"\W", r"\d", r"\D", r"\s", r"\S", r"\h", r"\p", r"\P")
# Java's names for the POSIX classes, which are ASCII only.
_POSIX: Final = frozenset(
    {"Lower", "Upper", "ASCII", "Alpha", "Digit", "Alnum", "Punct", "Graph", "Print", "Blank", "Cntrl", "XDigit", "Space"}
)
_LONG_NAMES: Final = {"Letter": "L", "Uppercase_Letter": "Lu", "Lowercase_Letter": "Ll", "Mark": "M", "Number": "N", "Punctuation": "P"}
_SURROGATES: Final = range(0xD800, 0xE000)


def python_pattern(pattern: str) -> str:
    """The pattern in Python's syntax. A construct that has no translation is kept, so that `re` reports it."""
    tokens: list[str] = _TOKEN.findall(pattern)
    parts: list[str] = []
    # The index of the first member of the open character class.
    first: int | None = None
    for index, token in enumerate(tokens):
        part = token
        if token.startswith("\\"):
            part = _escape(token, is_in_class=first is not None)
        elif first is None:
            if token == "[":
                first = index + (2 if tokens[index + 1 : index + 2] == ["^"] else 1)
            elif token == "(?<":
                part = "(?P<"
        elif token == "]" and index > first:
            first = None
        elif token in "[&|~" or (token == "-" and tokens[index - 1].startswith(_CLASS_ESCAPES)):
            part = "\\" + token
        parts.append(part)
    return "".join(parts)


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


def _escape(token: str, *, is_in_class: bool) -> str:
    kind, argument = token[1:2], token[2:].strip("{}<>")
    if kind == "Q":
        return re.escape(token[2:].removesuffix(r"\E"))
    if kind == "h" or (kind in "pP" and argument):
        ranges = _HORIZONTAL_SPACE if kind == "h" else _ranges_of(argument, kind == "P")
        return token if ranges is None else ranges if is_in_class else f"[{ranges}]"
    if not argument:
        return _ESCAPES.get(token, token)
    if kind == "k":
        return f"(?P={argument})"
    return f"\\U{ord(argument) % 32 if kind == 'c' else int(argument, 16):08x}"


@lru_cache(maxsize=256)
def _ranges_of(name: str, is_negated: bool) -> str | None:
    """The members of a Unicode category, script or POSIX class, as the inside of a character class. RE2 has the tables."""
    import re2

    if name in _POSIX:
        members = f"[[:{'^' * is_negated}{name.lower()}:]]"
    else:
        bare = name.rpartition("=")[2].removeprefix("Is")
        members = f"\\{'P' if is_negated else 'p'}{{{_LONG_NAMES.get(bare, bare)}}}"
    options = re2.Options()
    options.log_errors = False
    try:
        runs = [run.decode() for run in re2.findall(f"{members}+".encode(), _all_characters(), options=options)]
    except re2.error:
        return None
    return "".join(f"\\U{ord(run[0]):08x}-\\U{ord(run[-1]):08x}" for run in runs) or None


@cache
def _all_characters() -> bytes:
    """Every character in order, in UTF-8."""
    return "".join(map(chr, (*range(_SURROGATES.start), *range(_SURROGATES.stop, sys.maxunicode + 1)))).encode()
