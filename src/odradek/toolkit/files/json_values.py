"""Reads JSON input as a stream: JSON Lines, pretty-printed values one after the other, or one array of objects.

Each value keeps its original text, because parsing and serializing a number can change it. Memory is bounded by the largest value.
"""

from __future__ import annotations

import codecs
import json
import re
from collections.abc import Generator, Iterable, Iterator
from io import BufferedReader
from itertools import chain
from typing import Final, final

from odradek.base.errors import InvalidInput, invalid_line
from odradek.base.json_value import JsonValue

VALUE_CHARACTERS_MAX: Final = 256 << 20
# An array of objects is split into records if it is the only value in its file. A longer array than this is split without checking.
LOOKAHEAD_BYTES: Final = 4 << 20
_CHUNK_BYTES: Final = 1 << 20
# The parser reports a truncated literal, number or escape at its start, which is less than this far from the end of the text.
_TOKEN_CHARACTERS_MAX: Final = 16
_FIELDS_NAMED_MAX: Final = 8
_SPACE: Final = re.compile(r"[ \t\r\n]*")
# A JSON string cannot contain a line break, so every line break is whitespace.
_LINE_BREAK: Final = re.compile(r"(?<![ \t\r])[ \t\r]*+\n[ \t\r\n]*")
_ARRAY_OF_OBJECTS: Final = re.compile(r"\[[ \t\r\n]*\{")
_DECODER: Final = json.JSONDecoder()

# The line on which a value starts, its text on one line, and the parsed value.
Found = tuple[int, bytes, JsonValue]


def values_in(stream: BufferedReader, name: str) -> Iterator[Found]:
    """Yield the values of a UTF-8 stream as they arrive.

    Raises:
        InvalidInput: the input is not valid JSON; the message names the line.
    """
    number, first = 1, stream.readline(LOOKAHEAD_BYTES)
    while first and not first.strip():
        number, first = number + 1, stream.readline(LOOKAHEAD_BYTES)
    if len(first) == LOOKAHEAD_BYTES or _needs_lookahead(first):
        yield from _Scanner(first, stream, name, number).values()
    else:
        yield from _lines(enumerate(chain([first], stream), number), name)


def elements_in(stream: BufferedReader, name: str, path: str) -> Iterator[Found]:
    """Yield the elements of the array at `path` in each value of a stream. `a.b` is the field of that name, or the field `b` of `a`.

    Raises:
        InvalidInput: the input is not valid JSON, or a value has no such array.
    """
    return _Scanner(b"", stream, name, 1).nested_elements(path)


def _needs_lookahead(line: bytes) -> bool:
    """Whether the first line is an array of objects, or a value that continues on the next line."""
    try:
        return _is_array_of_objects(json.loads(line))
    except json.JSONDecodeError as error:
        return bool(line) and error.pos >= len(error.doc.rstrip())
    except ValueError, RecursionError:
        return False


def _is_array_of_objects(value: JsonValue) -> bool:
    return isinstance(value, list) and bool(value) and all(isinstance(one, dict) for one in value)


def _lines(numbered: Iterable[tuple[int, bytes]], name: str) -> Iterator[Found]:
    for number, line in numbered:
        if line.strip():
            line = line.removesuffix(b"\n").removesuffix(b"\r")
            try:
                value = json.loads(line.decode())
            except (ValueError, RecursionError) as error:
                raise _invalid(name, number, error) from error
            yield number, line, value


@final
class _Scanner:
    """Parses values from a sliding window over the stream."""

    def __init__(self, first: bytes, stream: BufferedReader, name: str, line: int) -> None:
        self._stream = stream
        self._name = name
        self._utf8 = codecs.getincrementaldecoder("utf-8")()
        self._text = ""
        self._position = 0
        # The line of `_position`, and the number of characters of the window's first line that were dropped.
        self._line = line
        self._columns_dropped = 0
        self._is_at_end = False
        self._append(first)

    def values(self) -> Iterator[Found]:
        if self._peek() == "[" and self._is_array_to_split():
            yield from self._elements()
        while self._peek():
            yield self._value()

    def nested_elements(self, path: str) -> Iterator[Found]:
        while self._peek():
            line = self._line
            fields: list[str] = []
            if not (yield from self._elements_at(path, fields)):
                known = f"it has {', '.join(fields)}" if fields else "it is not an object with fields"
                raise invalid_line(self._name, line, f"the value has no array {path}", known)

    def _elements_at(self, path: str, fields: list[str], parent: str = "") -> Generator[Found, None, bool]:
        """Read one value, and return whether it has the array. `fields` receives the paths of the first fields that were skipped."""
        if self._peek() != "{":
            self._value()
            return False
        is_found = False
        for _ in self._items("}"):
            if self._peek() != '"':
                raise self._expected("property name enclosed in double quotes")
            field = parent + str(self._value()[2])
            if self._peek() != ":":
                raise self._expected("':' delimiter")
            self._advance(self._position + 1)
            if self._peek() == "[" and field == path:
                is_found = True
                for _ in self._items("]"):
                    yield self._value()
            elif self._peek() == "{" and path.startswith(f"{field}."):
                is_found |= yield from self._elements_at(path, fields, f"{field}.")
            else:
                self._value()
                if len(fields) < _FIELDS_NAMED_MAX:
                    fields.append(field[:40])
        return is_found

    def _items(self, closing: str) -> Iterator[None]:
        """Read the brackets and commas of an array or an object. The caller reads one item in each step."""
        self._advance(self._position + 1)
        has_more = self._peek() != closing
        while has_more:
            yield
            if self._peek() not in (",", closing):
                raise self._expected("',' delimiter")
            if has_more := self._peek() == ",":
                self._advance(self._position + 1)
                self._peek()
        self._advance(self._position + 1)

    def _expected(self, what: str) -> InvalidInput:
        return self._invalid(json.JSONDecodeError(f"Expecting {what}", self._text, self._position))

    def _is_array_to_split(self) -> bool:
        while len(self._text) < LOOKAHEAD_BYTES and self._read():
            pass
        if not _ARRAY_OF_OBJECTS.match(self._text, self._position):
            return False
        try:
            value, end = _DECODER.raw_decode(self._text, self._position)
        except ValueError, RecursionError:
            # An invalid array that fits into the window is parsed again as one value, which fails before any record is written.
            return not self._is_at_end
        return _is_array_of_objects(value) and not self._text[end:].strip()

    def _elements(self) -> Iterator[Found]:
        remedy = "an array is split into records only if it holds objects and is alone in its file; --format lines sends whole lines"
        separator = ","
        while separator == ",":
            self._advance(self._position + 1)
            if self._peek() not in ("{", ""):
                raise invalid_line(self._name, self._line, "the array has an element that is not an object", remedy)
            yield self._value()
            separator = self._peek()
        if separator != "]":
            raise self._expected("',' delimiter")
        self._advance(self._position + 1)
        if self._peek():
            raise invalid_line(self._name, self._line, "more JSON follows the array", remedy)

    def _peek(self) -> str:
        """Skip whitespace and return the next character, or "" at the end of the input."""
        while True:
            self._advance(_after_space(self._text, self._position))
            if self._position < len(self._text) or not self._read():
                return self._text[self._position : self._position + 1]

    def _value(self) -> Found:
        while True:
            try:
                value, end = _DECODER.raw_decode(self._text, self._position)
            except json.JSONDecodeError as error:
                is_truncated = error.msg.startswith("Unterminated") or len(self._text) - error.pos < _TOKEN_CHARACTERS_MAX
                if self._is_at_end or not is_truncated:
                    raise self._invalid(error) from error
            except (ValueError, RecursionError) as error:
                raise _invalid(self._name, self._line, error) from error
            else:
                # The next chunk can continue a number.
                if self._is_at_end or not isinstance(value, int | float) or self._text[end : end + 3].strip("eE.+-"):
                    break
            self._read()
        found = self._line, _LINE_BREAK.sub("", self._text[self._position : end]).encode(), value
        self._advance(end)
        return found

    def _advance(self, position: int) -> None:
        self._line += self._text.count("\n", self._position, position)
        self._position = position

    def _read(self) -> bool:
        """Drop the parsed text and append the next chunk. Returns False at the end of the input."""
        pending = len(self._text) - self._position
        if pending > VALUE_CHARACTERS_MAX:
            what = f"the value is longer than {VALUE_CHARACTERS_MAX >> 20} MiB"
            raise invalid_line(self._name, self._line, what, "write one value per line, or select its array with --records-from FIELD")
        line_start = self._text.rfind("\n", 0, self._position) + 1
        self._columns_dropped = self._position - line_start + (0 if line_start else self._columns_dropped)
        self._text, self._position = self._text[self._position :], 0
        # Doubling the window keeps the repeated parsing of a long value linear.
        chunk = self._stream.read(pending) if pending > _CHUNK_BYTES else self._stream.read1(_CHUNK_BYTES)
        self._is_at_end = not chunk
        self._append(chunk)
        return not self._is_at_end

    def _append(self, chunk: bytes) -> None:
        self._text += self._utf8.decode(chunk, final=self._is_at_end)

    def _invalid(self, error: json.JSONDecodeError) -> InvalidInput:
        if error.lineno == 1:
            error.colno += self._columns_dropped
        return _invalid(self._name, self._line + self._text.count("\n", self._position, error.pos), error)


def _after_space(text: str, position: int) -> int:
    found = _SPACE.match(text, position)
    return position if found is None else found.end()


def _invalid(name: str, line: int, error: Exception) -> InvalidInput:
    why = "it is nested too deeply" if isinstance(error, RecursionError) else str(error)
    if isinstance(error, json.JSONDecodeError):
        why = f"{error.msg}, column {error.colno}"
    return invalid_line(name, line, f"is not valid JSON: {why}", "--format lines sends lines unchanged")
