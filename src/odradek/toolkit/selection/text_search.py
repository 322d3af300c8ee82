"""Searches the text of decoded records. JSON matches both as it is stored and with its escapes resolved."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Final

from odradek.toolkit.display.shown_data import Decoded, compact_json
from odradek.toolkit.selection.record_filter import Predicate, is_binary
from odradek.values.binary_numbers import encodes_number

_ESCAPES: Final = re.compile(r'(?>(?:\\u[0-9a-fA-F]{4}|\\["\\/bfnrt])+)')
_PUNCTUATION: Final = re.compile(r"([\[\]{},:]\s*+|(?<!\s)\s++[\[\]{},:]\s*+)")
_TOKEN: Final = re.compile(r'("(?:[^"\\]++|\\.)*+"?)|([\[\]{},:])|\s++')
_HEX_BYTES: Final = re.compile(r"[0-9a-f]{2}(?: +[0-9a-f]{2})*")
# Precedes the punctuation outside strings. JSON text cannot contain it.
_MARK: Final = "\0"


def key_is(text: str) -> Predicate:
    """A binary key also matches its number, and its bytes in hex."""
    spelled = bytes.fromhex(text) if _HEX_BYTES.fullmatch(text.lower()) else None

    def matches(key: bytes | Decoded) -> bool:
        return _text(key) == text or (isinstance(key, bytes) and ((key == spelled and is_binary(key)) or encodes_number(key, text)))

    return lambda record: record.key is not None and matches(record.key)


def has_header(text: str) -> Predicate:
    """`text` is `name` or `name=value`."""
    name, has_value, value = text.partition("=")
    return lambda record: any(
        one.key == name and (not has_value or one.value == value.encode() or encodes_number(one.value or b"", value))
        for one in record.headers
    )


def grep(pattern: re.Pattern[str]) -> Predicate:
    """Searches the value. A tombstone counts as empty text."""
    return lambda record: any(map(pattern.search, _spellings(_text(record.value))))


def contains(text: str, *, is_hex: bool = False) -> Predicate:
    """Searches the key, the value and the headers, ignoring case and the indentation of JSON.

    Text such as `00 ff` also matches those bytes in binary data, and with `is_hex` in all data.
    """
    wanted = text.casefold()
    wanted_bytes = bytes.fromhex(wanted) if _HEX_BYTES.fullmatch(wanted) and (is_hex or " " in wanted) else None
    # Words alternate with punctuation. The text can start inside a string, so each punctuation mark is either literal or structural.
    parts = _PUNCTUATION.split(wanted.strip())
    words = parts[::2]
    reindented = re.compile(
        "".join(f"(?:{re.escape(one)}|{_MARK}{re.escape(one.strip())})" if index % 2 else re.escape(one) for index, one in enumerate(parts))
    )

    def is_in(data: bytes | Decoded | None) -> bool:
        if data is None:
            return False
        if isinstance(data, bytes) and encodes_number(data, wanted):
            return True
        stored = compact_json(data.data) if isinstance(data, Decoded) else _text(data)
        for spelling in _spellings(stored):
            folded = spelling.casefold()
            if wanted in folded:
                return True
            if len(words) > 1 and all(word in folded for word in words) and _is_json(stored):
                marked = _TOKEN.sub(lambda token: _MARK + token[2] if token[2] else token[1] or "", stored)
                if any(reindented.search(one.casefold()) for one in _spellings(marked)):
                    return True
        return wanted_bytes is not None and isinstance(data, bytes) and wanted_bytes in data and (is_hex or is_binary(data))

    return lambda record: (
        is_in(record.value) or is_in(record.key) or any(wanted in one.key.casefold() or is_in(one.value) for one in record.headers)
    )


def _text(data: bytes | Decoded | None) -> str:
    return "" if data is None else data.text() if isinstance(data, Decoded) else data.decode(errors="replace")


def _spellings(text: str) -> Iterator[str]:
    yield text
    if "\\" in text and _is_json(text):
        yield _ESCAPES.sub(lambda found: json.loads(f'"{found[0]}"'), text)


def _is_json(text: str) -> bool:
    return text.lstrip().startswith(("{", "[", '"', _MARK))
