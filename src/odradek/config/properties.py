"""Java `.properties` files, as `java.util.Properties` reads and writes them.

A line is `key=value`, `key:value` or `key value`, and `#` and `!` start comments. A backslash at the end of a line continues it. Elsewhere
it starts an escape: `\\t \\n \\f \\r`, `\\uXXXX` for one UTF-16 code unit, or any other character literally. If a key is repeated, the last
value wins.

`parse_properties` takes text; `properties_file` decodes a file. `format_properties` writes only ASCII.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from odradek.base.quick_tuple import NamedTuple

_WHITE = " \t\f"
_ESCAPED = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}
_ESCAPE_OF = {"\t": "\\t", "\n": "\\n", "\r": "\\r", "\f": "\\f", "\\": "\\\\", "=": "\\=", ":": "\\:", "#": "\\#", "!": "\\!"}
_LONE_SURROGATES = "surrogatepass"
# What the error handler `surrogateescape` makes of a byte that is not UTF-8.
_UNDECODED_BYTE = re.compile(r"[\udc80-\udcff]")


class Entry(NamedTuple):
    """A `key=value` entry and the number of its first line."""

    key: str
    value: str
    line: int


def parse_properties(text: str) -> dict[str, str]:
    """Return the keys and values of `text` in file order.

    Raises:
        ValueError: a `\\u` is not followed by four hexadecimal digits, or an entry has an undecoded byte. The message gives the line.
    """
    return {entry.key: entry.value for entry in parse_entries(text)}


def parse_entries(text: str) -> Iterator[Entry]:
    """Every `key=value` of `text`, also those that a later one replaces.

    Raises:
        ValueError: as `parse_properties`.
    """
    for number, line in _logical_lines(text):
        key_end, value_start = _split(line)
        try:
            yield Entry(_unescape(line[:key_end]), _unescape(line[value_start:]), number)
        except ValueError as error:
            raise ValueError(f"line {number}: {error}") from error


def _logical_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the non-empty lines, unindented and with continuations joined, each with the number of its first line."""
    pending = ""
    first_number = 0
    for number, natural in enumerate(text.replace("\r\n", "\n").replace("\r", "\n").split("\n"), 1):
        stripped = natural.lstrip(_WHITE)
        if not pending:
            # A lone backslash continues nothing, so the next line may be a comment.
            if not stripped or stripped[0] in "#!":
                continue
            first_number = number
        if _UNDECODED_BYTE.search(stripped):
            raise ValueError(f"line {number} is not UTF-8 text; save the file as UTF-8, or write the character as \\uXXXX")
        backslashes = len(stripped) - len(stripped.rstrip("\\"))
        is_continued = backslashes % 2 == 1
        pending += stripped[:-1] if is_continued else stripped
        if pending and not is_continued:
            yield first_number, pending
            pending = ""
    if pending:
        yield first_number, pending


def _split(line: str) -> tuple[int, int]:
    """Return the end of the key and the start of the value."""
    key_end = 0
    while key_end < len(line) and line[key_end] not in "=:" + _WHITE:
        key_end += 2 if line[key_end] == "\\" else 1
    key_end = min(key_end, len(line))
    value_start = key_end
    has_separator = False
    while value_start < len(line):
        if line[value_start] in _WHITE:
            value_start += 1
        elif line[value_start] in "=:" and not has_separator:
            has_separator = True
            value_start += 1
        else:
            break
    return key_end, value_start


def _unescape(text: str) -> str:
    if "\\" not in text:
        return text
    characters = []
    position = 0
    while position < len(text):
        character = text[position]
        position += 1
        if character != "\\" or position == len(text):
            characters.append("" if character == "\\" else character)
            continue
        escaped = text[position]
        position += 1
        if escaped == "u":
            characters.append(_unit(text[position : position + 4]))
            position += 4
        else:
            characters.append(_ESCAPED.get(escaped, escaped))
    # Two escaped code units may form a surrogate pair.
    return "".join(characters).encode("utf-16-le", _LONE_SURROGATES).decode("utf-16-le", _LONE_SURROGATES)


def _unit(digits: str) -> str:
    if len(digits) != 4 or any(digit not in "0123456789abcdefABCDEF" for digit in digits):
        raise ValueError(f"\\u{digits} is not an escape: four hexadecimal digits must follow \\u")
    return chr(int(digits, 16))


def format_properties(properties: Mapping[str, str]) -> str:
    """`properties` as the text of a file, a line each, ASCII only."""
    return "".join(f"{_escape(key, is_key=True)}={_escape(value, is_key=False)}\n" for key, value in properties.items())


def _escape(text: str, *, is_key: bool) -> str:
    escaped = []
    for position, character in enumerate(text):
        if character == " ":
            # In a value only leading spaces would be lost.
            escaped.append("\\ " if is_key or position == 0 else " ")
        elif character in _ESCAPE_OF:
            escaped.append(_ESCAPE_OF[character])
        elif " " <= character <= "~":
            escaped.append(character)
        else:
            units = character.encode("utf-16-be", _LONE_SURROGATES)
            escaped.extend(f"\\u{units[at : at + 2].hex().upper()}" for at in range(0, len(units), 2))
    return "".join(escaped)
