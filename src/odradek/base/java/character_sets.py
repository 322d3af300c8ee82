"""The character classes of Java's regular expressions, as sorted, disjoint, inclusive ranges of code points."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable
from functools import cache, lru_cache
from typing import TYPE_CHECKING, Final

from odradek.base.large_library import LargeLibrary

if TYPE_CHECKING:
    import re2
else:
    re2 = LargeLibrary("re2")

Ranges = list[tuple[int, int]]

# Each pair of characters is a range.
_SHORTHANDS: Final = {
    "d": "09", "w": "09AZ__az", "s": "\t\r  ", "v": "\n\r\x85\x85\u2028\u2029",
    "h": "\t\t  \xa0\xa0\u1680\u1680\u180e\u180e\u2000\u200a\u202f\u202f\u205f\u205f\u3000\u3000",
}  # fmt: skip
POSIX: Final = {
    "lower": "az", "upper": "AZ", "ascii": "\0\x7f", "alpha": "AZaz", "digit": "09", "alnum": "09AZaz", "punct": "!/:@[`{~", "graph": "!~",
    "print": " ~", "blank": "\t\t  ", "cntrl": "\0\x1f\x7f\x7f", "xdigit": "09AFaf", "space": "\t\r  ", "word": "09AZ__az",
}  # fmt: skip
_CATEGORIES: Final = {
    "Letter": "L", "Uppercase_Letter": "Lu", "Lowercase_Letter": "Ll", "Mark": "M", "Number": "N", "Punctuation": "P", "Digit": "Nd",
}  # fmt: skip
_UNICODE_SHORTHANDS: Final = {"d": r"\p{Nd}", "s": r"[\t-\r\x85\pZ]", "w": r"[\pL\pM\p{Nd}\p{Nl}\p{Pc}\x{200c}\x{200d}]"}


def union(ranges: Iterable[tuple[int, int]]) -> Ranges:
    merged: Ranges = []
    for low, high in sorted(ranges):
        if merged and low <= merged[-1][1] + 1:
            merged[-1] = merged[-1][0], max(high, merged[-1][1])
        else:
            merged.append((low, high))
    return merged


def complement(ranges: Ranges) -> Ranges:
    gaps = zip([0, *(high + 1 for _, high in ranges)], [*(low - 1 for low, _ in ranges), sys.maxunicode], strict=True)
    return [(low, high) for low, high in gaps if low <= high]


def intersection(one: Ranges, other: Ranges) -> Ranges:
    return complement(union(complement(one) + complement(other)))


def in_both_cases(ranges: Ranges) -> Ranges:
    """Add the other case of each ASCII letter."""
    return union(ranges + [(low ^ 32, high ^ 32) for low, high in intersection(ranges, _pairs(POSIX["alpha"]))])


def shorthand(letter: str, *, is_unicode: bool) -> Ranges:
    """The members of `\\d`, `\\w`, `\\s`, `\\h` or `\\v`."""
    return _matched_by(_UNICODE_SHORTHANDS[letter]) if is_unicode and letter in "dsw" else _pairs(_SHORTHANDS[letter])


def named(name: str, *, ignores_case: bool) -> Ranges:
    """The members of a POSIX class, a Unicode category or a script. Raises re.error for another name."""
    if name.lower() in POSIX:
        return _pairs(POSIX["alpha" if ignores_case and name.lower() in ("lower", "upper") else name.lower()])
    kind, _, bare = name.rpartition("=")
    bare = _CATEGORIES.get(bare := bare.removeprefix("Is").title(), bare)
    is_cased = bare == "Lc" or (ignores_case and bare in ("Lu", "Ll", "Lt"))
    if kind in ("blk", "block") or not (found := _matched_by(r"[\p{Lu}\p{Ll}\p{Lt}]" if is_cased else rf"\p{{{bare}}}")):
        raise re.error(f"the character property {name[:50]} is unknown or not supported")
    return found


def class_text(ranges: Ranges) -> str:
    """The class in a syntax that Python and RE2 share."""
    if not ranges or ranges == [(0, sys.maxunicode)]:
        return r"[\s\S]" if ranges else r"[^\s\S]"
    if len(ranges) == 1 and ranges[0][0] == ranges[0][1]:
        return _escaped(ranges[0][0])
    sign, listed = ("^", complement(ranges)) if ranges[-1][1] == sys.maxunicode else ("", ranges)
    return f"[{sign}{''.join(_escaped(low) if low == high else f'{_escaped(low)}-{_escaped(high)}' for low, high in listed)}]"


def _escaped(code: int) -> str:
    return chr(code) if code > 127 or chr(code).isalnum() else rf"\x{code:02x}"


def _pairs(text: str) -> Ranges:
    return list(zip(map(ord, text[::2]), map(ord, text[1::2]), strict=True))


@lru_cache(maxsize=256)
def _matched_by(expression: str) -> Ranges:
    """RE2 has the Unicode tables. The result is empty if it does not know the class."""
    options = re2.Options()
    options.log_errors = False
    try:
        runs = [run.decode() for run in re2.findall(f"{expression}+".encode(), _all_characters(), options=options)]
    except re2.error:
        return []
    return [(ord(run[0]), ord(run[-1])) for run in runs]


@cache
def _all_characters() -> bytes:
    """Every character except the surrogates, in order and in UTF-8."""
    return b"".join("".join(map(chr, range(low, low + 4096))).encode(errors="ignore") for low in range(0, sys.maxunicode, 4096))
