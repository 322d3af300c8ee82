r"""The key of a row as one text, for a document ID or the end of a Redis key. Equal keys have equal text. It does no I/O.

A single value is its plain text, such as `42`. The parts of a composite key are joined by colons, as in `eu:42`. A backslash escapes
itself and such a colon, `\N` is NULL, and `\E` is a single empty string.
"""

from __future__ import annotations

import re
from base64 import b64decode, b64encode
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Any, Final, TypeAlias, final

from odradek.changes import row_text
from odradek.changes.rows import Key, RowType, Table, TableChange
from odradek.values.conversion import nullable

_Conversions: TypeAlias = tuple[Callable[[Any], str], Callable[[str], Any]]

_NULL: Final = "\\N"
_EMPTY: Final = "\\E"
_PART: Final = re.compile(r"((?:[^:\\]|\\.)*):", re.DOTALL)
_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)


def _decimal_text(number: Decimal) -> str:
    text = f"{number:f}" if number else "0"
    return text.rstrip("0").removesuffix(".") if "." in text else text


_CONVERSIONS: Final[Mapping[str, _Conversions]] = {
    "boolean": (lambda value: "true" if value else "false", lambda text: text == "true"),
    "int": (str, int),
    # Adding zero turns -0.0 into the 0.0 that it equals.
    "float": (lambda number: repr(number + 0.0), float),
    "decimal": (_decimal_text, Decimal),
    "bytes": (lambda data: b64encode(data).decode(), b64decode),
    "date": (row_text.date_text, row_text.parse_date),
    "time": (row_text.time_text, row_text.parse_time),
    "timestamp": (row_text.timestamp_text, row_text.parse_timestamp),
    "timestamptz": (row_text.timestamptz_text, row_text.parse_timestamp),
}


@final
class StrayKey(str):
    """The name of something in a copy that no row would have. As the only part of a key, it deletes that."""

    __slots__ = ()

    def __repr__(self) -> str:
        """A comparison must not take it for a row's key with the same text."""
        return f"StrayKey({str(self)!r})"


@final
class KeyText:
    def __init__(self, table: Table) -> None:
        self._conversions = [_conversions(column.type) for column in table.key_columns]
        self._is_composite = len(self._conversions) > 1

    def texts(self, keys: Sequence[Key]) -> list[str]:
        if self._conversions == [(str, int)]:
            return [str(key[0]) if type(key[0]) is int else self.text(key) for key in keys]
        return list(map(self.text, keys))

    def text(self, key: Key) -> str:
        if isinstance(key[0], StrayKey):
            return str(key[0])
        parts = []
        for value, (to_text, _) in zip(key, self._conversions, strict=True):
            part = _NULL if value is None else to_text(value).replace("\\", "\\\\")
            parts.append(part.replace(":", "\\:") if self._is_composite else part)
        return ":".join(parts) or _EMPTY

    def key(self, text: str) -> Key:
        """The inverse of `text`, for any text."""
        parts = _PART.findall(f"{text}:") if self._is_composite else ["" if text == _EMPTY else text]
        with suppress(ValueError, ArithmeticError, TypeError, AttributeError):
            pairs = zip(parts, self._conversions, strict=True)
            key = tuple(None if part == _NULL else parse(_ESCAPE.sub(r"\1", part)) for part, (_, parse) in pairs)
            if self.text(key) == text:
                return key
        return (StrayKey(text),)


def has_same_keys(change: TableChange) -> bool:
    """Whether each row keeps its text."""
    kept = [(change.renamed.get(column.name, column.name), column.type.kind) for column in change.old.key_columns]
    return kept == [(column.name, column.type.kind) for column in change.new.key_columns]


def _conversions(row_type: RowType) -> _Conversions:
    if row_type.item is None:
        return _CONVERSIONS.get(row_type.kind, (str, str))
    to_text, parse = map(nullable, _conversions(row_type.item))

    def list_text(items: Any) -> str:
        return row_text.encode_json([to_text(item) for item in items]).decode()

    return list_text, lambda text: [parse(item) for item in row_text.decode_json(text)]
