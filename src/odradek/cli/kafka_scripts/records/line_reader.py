"""Parses the input lines of `kafka-console-producer`: `headers TAB key TAB value`, with headers and key only if enabled."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import combinations
from typing import Final, NamedTuple, final

from odradek.base.errors import Misuse
from odradek.base.java.regex import compile_pattern
from odradek.cli.kafka_scripts.common.client_properties import is_true

_SEPARATORS: Final = {"headers.delimiter": "\t", "headers.separator": ",", "headers.key.separator": ":"}


@final
class LineRecord(NamedTuple):
    """One parsed line. The null marker becomes None."""

    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]


@final
class LineReader:
    """Parses lines according to `--reader-property`."""

    def __init__(self, properties: Mapping[str, str]) -> None:
        """Raises Misuse if two separators are equal, or one equals the null marker."""
        self._has_key = is_true(properties.get("parse.key"))
        self._has_headers = is_true(properties.get("parse.headers"))
        self._is_lenient = is_true(properties.get("ignore.error"))
        self._null = properties.get("null.marker")
        self._key_separator = properties.get("key.separator", "\t")
        separators = {name: properties.get(name, default) for name, default in _SEPARATORS.items()}
        self._headers_delimiter, self._headers_separator, self._header_key_separator = separators.values()
        for one, other in combinations(separators, 2):
            if separators[one] == separators[other]:
                raise Misuse(f"{one} and {other} may not be equal")
        for name, separator in {"key.separator": self._key_separator, **separators}.items():
            if separator == self._null:
                raise Misuse(f"null.marker and {name} may not be equal")

    def records(self, lines: Iterable[bytes]) -> Iterator[LineRecord]:
        """Yield one record per line. Raises Misuse if a line lacks a separator."""
        for number, data in enumerate(lines, 1):
            line = data.decode("utf-8", "replace").removesuffix("\n").removesuffix("\r")
            headers, rest = self._cut(line, line, self._has_headers, self._headers_delimiter, "headers delimiter", number)
            key, value = self._cut(rest, line, self._has_key, self._key_separator, "key separator", number)
            yield LineRecord(self._bytes(key), self._bytes(value), list(self._headers(headers, number)))

    def _cut(self, text: str, line: str, is_wanted: bool, separator: str, name: str, number: int) -> tuple[str | None, str]:
        """Split `text` at the first separator."""
        if not is_wanted:
            return None, text
        before, found, rest = text.partition(separator)
        if found:
            return before, rest
        if self._is_lenient:
            return None, text
        raise Misuse(f"No {name} found on line number {number}: '{line}'")

    def _bytes(self, text: str | None) -> bytes | None:
        return None if text is None or text == self._null else text.encode()

    def _headers(self, text: str | None, number: int) -> Iterator[tuple[str, bytes | None]]:
        if text is None or text == self._null:
            return
        for pair in compile_pattern(self._headers_separator).split(text):
            name, found, value = pair.partition(self._header_key_separator)
            if not found and not self._is_lenient:
                raise Misuse(f"No header key separator found in pair '{pair}' on line number {number}")
            if found and name == self._null:
                raise Misuse(f"Header keys should not be equal to the null marker '{name}' as they can't be null")
            yield name, self._bytes(value) if found else None
