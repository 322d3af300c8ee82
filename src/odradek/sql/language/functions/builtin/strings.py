"""String functions. Under ksqlDB's rules, its functions count UTF-16 code units, so an emoji has length 2. All else counts characters."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple, cast

from odradek.sql.language.functions.java_numbers import SPACES
from odradek.sql.language.functions.limits import Text, check_elements, check_length, checked
from odradek.sql.language.functions.signatures import CallSite, Library

library: Final = Library("STRING")

_TRIM_CHARACTERS_MAX: Final = 1000
_COMPARED_CHARACTERS_MAX: Final = 1_000_000_000
_SUPPLEMENTARY: Final = re.compile("[\U00010000-\U0010ffff]")
_SURROGATE: Final = re.compile("[\ud800-\udfff]")
# Half a surrogate pair, which valid text never contains.
_FILLER: Final = "\udc00"
_WORD: Final = re.compile(r"\S+\s*", re.ASCII)
_UNICODE_ESCAPE: Final = re.compile(r"\\u([0-9A-Fa-f]{4})")


def _code_units(text: Text) -> Text:
    """Replace each supplementary character with its surrogate pair."""
    if isinstance(text, bytes) or text.isascii():
        return text
    return _SUPPLEMENTARY.sub(lambda found: chr(0xD7C0 + (ord(found[0]) >> 10)) + chr(0xDC00 + (ord(found[0]) & 0x3FF)), text)


def _characters(text: Text) -> Text:
    """Reverse `_code_units`. Half a pair becomes a question mark, which is what Java's UTF-8 encoder writes."""
    if isinstance(text, bytes) or text.isascii():
        return text
    return _SURROGATE.sub("?", text.encode("utf-16", "surrogatepass").decode("utf-16", "surrogatepass"))


def _filled(text: Text) -> Text:
    """Give a supplementary character the length of its surrogate pair. A cut between the two leaves it whole, in the first part."""
    return text if isinstance(text, bytes) or text.isascii() else _SUPPLEMENTARY.sub(lambda found: found[0] + _FILLER, text)


def _unfilled(text: Text) -> Text:
    return text if isinstance(text, bytes) else _characters(text.replace(_FILLER, ""))


class _Units(NamedTuple):
    """`expand` converts text so that each unit of length is one element, and `restore` converts a part of that back."""

    expand: Callable[[Any], Any]
    restore: Callable[[Any], Any]


def _with_units(function: Callable[..., Any]) -> Callable[[CallSite], Callable[..., Any]]:
    """Return a factory that passes the `_Units` of a call's rules as the first argument."""

    def factory(site: CallSite) -> Callable[..., Any]:
        if site.standard:
            return partial(function, _Units(lambda text: text, _characters))
        return partial(function, _Units(_code_units, _characters) if site.wraps else _Units(_filled, _unfilled))

    factory.__doc__ = function.__doc__
    return factory


library.declare("UCASE", "STRING input -> STRING", "UCASE('Kafka')", description="Converts to upper case.")(str.upper)
library.declare("LCASE", "STRING input -> STRING", "LCASE('Kafka')", description="Converts to lower case.")(str.lower)
library.alias("UPPER", "UCASE")
library.alias("LOWER", "LCASE")


@library.declare("LEN", "STRING|BYTES input -> INTEGER", "LEN('Odradek')", is_factory=True)
@_with_units
def _len(units: _Units, text: Any) -> int:
    """Returns the number of characters or bytes. Under ksqlDB's rules, it counts UTF-16 code units."""
    return len(text) if text.isascii() else len(units.expand(text))


library.declare(
    "LENGTH",
    "STRING|BYTES input -> INTEGER",
    "LENGTH('Odradek')",
    description="Returns the number of characters or bytes.",
    is_addition=True,
)(len)
library.alias("CHAR_LENGTH", "LENGTH")


@library.declare("TRIM", "STRING input -> STRING", "TRIM('  a b ')")
def _trim(text: str) -> str:
    """Removes leading and trailing spaces and control characters."""
    return text.strip(SPACES)


def _trim_characters(characters: str) -> str:
    """Python scans these once for each character that it removes."""
    if len(characters) > _TRIM_CHARACTERS_MAX:
        raise ValueError(f"The list of characters to remove may have at most {_TRIM_CHARACTERS_MAX:,} characters")
    return characters


@library.declare("LTRIM", "STRING input, STRING characters? -> STRING", "LTRIM('007', '0')", is_addition=True)
def _left_trim(text: str, characters: str = SPACES) -> str:
    """Removes leading spaces, or the given characters."""
    return text.lstrip(_trim_characters(characters))


@library.declare("RTRIM", "STRING input, STRING characters? -> STRING", "RTRIM('1.500', '0')", is_addition=True)
def _right_trim(text: str, characters: str = SPACES) -> str:
    """Removes trailing spaces, or the given characters."""
    return text.rstrip(_trim_characters(characters))


@library.declare("INITCAP", "STRING input -> STRING", "INITCAP('the TRIAL')")
def _initcap(text: str) -> str:
    """Converts the first letter of each word to upper case and the rest to lower case. White space separates words."""
    return "".join([word[0].upper() + word[1:] for word in _WORD.findall(text.lower())])


@library.declare(
    "SUBSTRING", "STRING|BYTES input, INTEGER position, INTEGER length? -> STRING|BYTES", "SUBSTRING('stream', 2, 3)", is_factory=True
)
@_with_units
def _substring(units: _Units, text: Text, position: int, length: int | None = None) -> Text:
    """Returns the part that starts at a position. Positions count from 1, or from the end if negative, and are clamped to the input."""
    if is_wide := not text.isascii():
        text = units.expand(text)
    start = position - 1 if position > 0 else max(len(text) + position, 0) if position else 0
    part = text[start:] if length is None else text[start : start + max(length, 0)]
    return cast("Text", units.restore(part)) if is_wide else part


library.alias("SUBSTR", "SUBSTRING")


@library.declare("LEFT", "STRING input, INTEGER count -> STRING", "LEFT('stream', 3)", is_addition=True)
def _left(text: str, count: int) -> str:
    """Returns the first characters. A negative count omits that many characters at the end."""
    return text[:count]


@library.declare("RIGHT", "STRING input, INTEGER count -> STRING", "RIGHT('stream', 4)", is_addition=True)
def _right(text: str, count: int) -> str:
    """Returns the last characters. A negative count omits that many characters at the start."""
    return text[-count:] if count else ""


@library.declare(
    "INSTR",
    "STRING input, STRING substring, INTEGER position?, INTEGER occurrence? -> INTEGER",
    "INSTR('banana', 'an', 1, 2)",
    accepts_null=True,
    is_factory=True,
)
@_with_units
def _instr(units: _Units, text: str | None, part: str | None, position: int | None = 1, occurrence: int | None = 1) -> int | None:
    """Returns the position of a substring, counting from 1, or 0 if it is absent or a string is NULL. A negative position searches
    backward from the end."""
    if position is None or occurrence is None:
        return None
    if text is None or part is None or occurrence < 1:
        return 0
    text, part = units.expand(text), units.expand(part)
    if abs(position) > len(text) or not position:
        return 0
    # Occurrences may overlap, so each one can cost the whole length of the substring.
    if min(occurrence, len(text)) * len(part) > _COMPARED_CHARACTERS_MAX:
        raise ValueError(f"The occurrence times the substring's length exceeds the limit of {_COMPARED_CHARACTERS_MAX:,}")
    if position < 0:
        text, part = text[::-1], part[::-1]
    index = abs(position) - 2
    for _ in range(occurrence if part else 1):
        if (index := text.find(part, index + 1)) < 0:
            return 0
    return index + 1 if position > 0 else len(text) - index - len(part) + 1


@library.declare("STRPOS", "STRING input, STRING substring -> INTEGER", "STRPOS('banana', 'na')", is_addition=True)
def _strpos(text: str, part: str) -> int:
    """Returns the position of a substring, counting from 1, or 0 if it is absent."""
    return text.find(part) + 1


library.declare(
    "STARTS_WITH",
    "STRING input, STRING prefix -> BOOLEAN",
    "STARTS_WITH('orders', 'or')",
    description="Tests for a prefix.",
    is_addition=True,
)(str.startswith)
library.declare(
    "ENDS_WITH", "STRING input, STRING suffix -> BOOLEAN", "ENDS_WITH('orders', 'or')", description="Tests for a suffix.", is_addition=True
)(str.endswith)


@library.declare("REPLACE", "STRING input, STRING old, STRING new -> STRING", "REPLACE('a-b-c', '-', '+')")
def _replace(text: str, old: str, new: str) -> str:
    """Replaces every occurrence of a substring."""
    if len(new) > len(old):
        check_length(len(text) + text.count(old) * (len(new) - len(old)))
    return text.replace(old, new)


@library.declare("REPEAT", "STRING input, INTEGER count -> STRING", "REPEAT('ab', 3)", is_addition=True)
def _repeat(text: str, count: int) -> str:
    """Repeats a string."""
    check_length(len(text) * count)
    return text * count


@library.declare("REVERSE", "STRING input -> STRING", "REVERSE('stream')", is_addition=True)
def _reverse(text: str) -> str:
    """Reverses the order of the characters."""
    return text[::-1]


def joined(separator: Text, parts: list[Text]) -> Text:
    check_length(sum(map(len, parts)) + len(separator) * (len(parts) - 1))
    return separator.join(parts)


@library.declare("CONCAT", "STRING inputs... -> STRING", "CONCAT('a', NULL, 'b')", accepts_null=True)
def _concat(*parts: str | None) -> str:
    """Concatenates its arguments and skips NULLs."""
    return checked("".join(filter(None, parts))) if len(parts) < 8 else joined("", [part for part in parts if part])


@library.declare("CONCAT", "BYTES first, BYTES others... -> BYTES", accepts_null=True)
def _concat_bytes(*parts: bytes | None) -> bytes:
    return joined(b"", [part for part in parts if part])


@library.declare(
    "CONCAT_WS", "STRING|BYTES separator, STRING|BYTES inputs... -> STRING|BYTES", "CONCAT_WS('/', 'a', NULL, 'b')", accepts_null=True
)
def _concat_with_separator(separator: Text | None, *parts: Text | None) -> Text | None:
    """Concatenates its arguments with a separator and skips NULLs. A NULL separator gives NULL."""
    if not parts:
        raise ValueError("Function Concat_WS expects at least two input arguments.")
    return None if separator is None else joined(separator, [part for part in parts if part is not None])


@library.declare("SPLIT", "STRING|BYTES input, STRING|BYTES delimiter -> ARRAY<STRING|BYTES>", "SPLIT('a,,b', ',')")
def _split(text: Text, delimiter: Text) -> list[Text]:
    """Splits at a delimiter and keeps empty pieces. An empty delimiter splits into characters or bytes."""
    check_elements(text.count(delimiter))
    return text.split(delimiter) if delimiter else [text[index : index + 1] for index in range(len(text))] or [text]


@library.declare("SPLIT_PART", "STRING input, STRING delimiter, INTEGER n -> STRING", "SPLIT_PART('a.b.c', '.', 2)", is_addition=True)
def _split_part(text: str, delimiter: str, number: int) -> str:
    """Returns the nth piece, counting from 1 or from the end if negative, or an empty string if there is none."""
    pieces = _split(text, delimiter)
    return pieces[number - 1 if number > 0 else number] if 0 < abs(number) <= len(pieces) else ""


@library.declare(
    "SPLIT_TO_MAP", "STRING input, STRING entry_delimiter, STRING key_delimiter -> MAP<STRING, STRING>", "SPLIT_TO_MAP('a=1;b=2', ';', '=')"
)
def _split_to_map(text: str, entry_delimiter: str, key_delimiter: str) -> dict[str, str] | None:
    """Splits into entries, and each entry into a key and a value. The last entry for a key wins, and entries without a value are
    skipped. Empty or equal delimiters give NULL."""
    if not entry_delimiter or not key_delimiter or entry_delimiter == key_delimiter:
        return None
    entries = (entry.split(key_delimiter, 2) for entry in _split(text, entry_delimiter))
    return {entry[0]: entry[1] for entry in entries if len(entry) > 1}


def _pad(units: _Units, text: Text, length: int, padding: Text, is_left: bool) -> Text | None:
    if not padding or length < 0:
        return None
    check_length(length)
    text, padding = units.expand(text), units.expand(padding)
    missing = max(length - len(text), 0)
    fill = (padding * (missing // len(padding) + 1))[:missing]
    padded: Text = fill + text if is_left else text + fill
    return cast("Text", units.restore(padded[:length]))


_PAD: Final = "STRING|BYTES input, INTEGER length, STRING|BYTES padding -> STRING|BYTES"


@library.declare("LPAD", _PAD, "LPAD('7', 3, '0')", is_factory=True)
@_with_units
def _left_pad(units: _Units, text: Text, length: int, padding: Text) -> Text | None:
    """Pads on the left, or truncates, to a length. Empty padding or a negative length gives NULL."""
    return _pad(units, text, length, padding, is_left=True)


@library.declare("RPAD", _PAD, "RPAD('a', 4, 'xy')", is_factory=True)
@_with_units
def _right_pad(units: _Units, text: Text, length: int, padding: Text) -> Text | None:
    """Pads on the right, or truncates, to a length. Empty padding or a negative length gives NULL."""
    return _pad(units, text, length, padding, is_left=False)


@library.declare("FIELD", "STRING input, STRING candidates... -> INTEGER", "FIELD('b', 'a', 'b')", accepts_null=True)
def _field(text: str | None, *candidates: str | None) -> int:
    """Returns the position of the input among the candidates, counting from 1, or 0 if it is absent or NULL."""
    return candidates.index(text) + 1 if text is not None and text in candidates else 0


@library.declare("ELT", "INTEGER n, STRING candidates... -> STRING", "ELT(2, 'a', 'b')", accepts_null=True)
def _elt(number: int | None, *candidates: str | None) -> str | None:
    """Returns the nth candidate, counting from 1, or NULL if there is none."""
    return candidates[number - 1] if number is not None and 1 <= number <= len(candidates) else None


@library.declare("CHR", "INTEGER|STRING code -> STRING", "CHR(75)")
def _chr(code: int | str) -> str | None:
    r"""Returns the character with a code point, or with a UTF-16 escape such as `'\u004b'`."""
    if isinstance(code, int):
        return _characters(chr(code)) if 0 <= code <= 0x10FFFF else None
    return _characters(_UNICODE_ESCAPE.sub(lambda found: chr(int(found[1], 16)), code)) if _UNICODE_ESCAPE.match(code) else None


@library.declare("ASCII", "STRING input -> INTEGER", "ASCII('K')", is_addition=True)
def _ascii(text: str) -> int:
    """Returns the code point of the first character, or 0 for an empty string."""
    return ord(text[0]) if text else 0


_MASKS: Final = "STRING upper, STRING lower, STRING digit, STRING other"


@library.declare("MASK", f"STRING input, {_MASKS} -> STRING", "MASK('Card 42', '*', '*', NULL, NULL)", accepts_null=True)
@library.declare("MASK", "STRING input -> STRING", "MASK('Card 42')", accepts_null=True)
def _mask(
    text: str | None, upper: str | None = "X", lower: str | None = "x", digit: str | None = "n", other: str | None = "-"
) -> str | None:
    """Replaces upper-case letters with `X`, lower-case letters with `x`, digits with `n` and other characters with `-`, or with the
    given characters. A NULL mask leaves its class unchanged."""
    for mask in (upper, lower, digit, other):
        if mask is not None and len(mask) != 1:
            raise ValueError(f"Invalid mask character. Must be only single character, but was '{mask[:20]}'")
    masks = {"Lu": upper, "Ll": lower, "Nd": digit}
    return None if text is None else "".join([masks.get(unicodedata.category(character), other) or character for character in text])


def _declare_partial_mask(name: str, description: str, masked_range: Callable[[int, int], tuple[int, int]]) -> None:
    def mask_part(text: str | None, count: int | None, *masks: str | None) -> str | None:
        if text is None or count is None:
            return None
        if count < 0:
            raise ValueError(f"function {name.lower()} requires a non-negative number of characters to mask or skip")
        start, end = masked_range(len(text), min(count, len(text)))
        return f"{text[:start]}{_mask(text[start:end], *masks)}{text[end:]}"

    library.declare(name, "STRING input, INTEGER count -> STRING", f"{name}('Card 42', 2)", description=description, accepts_null=True)(
        mask_part
    )
    library.declare(name, f"STRING input, INTEGER count, {_MASKS} -> STRING", accepts_null=True)(mask_part)


_declare_partial_mask("MASK_LEFT", "Masks the first characters as MASK does.", lambda length, count: (0, count))
_declare_partial_mask("MASK_RIGHT", "Masks the last characters as MASK does.", lambda length, count: (length - count, length))
_declare_partial_mask("MASK_KEEP_LEFT", "Masks all but the first characters as MASK does.", lambda length, count: (count, length))
_declare_partial_mask("MASK_KEEP_RIGHT", "Masks all but the last characters as MASK does.", lambda length, count: (0, length - count))
