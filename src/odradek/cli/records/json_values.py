"""JSON values of a file: one a line as they come, or written over several lines, as `jq` and editors do; objects may stand in one list."""

from __future__ import annotations

import json
import re
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import Final

from odradek.base.json_value import JsonValue
from odradek.cli.common.input_error import mistake
from odradek.cli.problems import CommandFailed

# What is written over several lines is held in memory as a whole, several times over.
DOCUMENT_BYTES_MAX: Final = 256 << 20
_SPACE: Final = re.compile(r"\s*")
_SPACE_OR_COMMA: Final = re.compile(r"\s*,?\s*")
# JSON has no line end inside of a text, so each of them can go.
_LINE_END: Final = re.compile(r"\s*\n\s*")
_DECODER: Final = json.JSONDecoder()


def values_in(lines: Iterable[bytes], name: str) -> Iterator[tuple[int, bytes, JsonValue]]:
    """Each value with its line, its text in one line, and what it says.

    Raises:
        CommandFailed: a line has none.
    """
    numbered = ((number, line) for number, line in enumerate(lines, 1) if line.strip())
    begun = list(islice(numbered, 1))
    is_list = bool(begun) and _is_list_of_objects(begun[0][1])
    if is_list:
        # Alone in its file, it is a list of records.
        begun += islice(numbered, 1)
    if len(begun) == 1 and (is_list or _is_unfinished(begun[0][1])):
        yield from _values_of_text(chain(begun, numbered), name)
        return
    for number, line in chain(begun, numbered):
        try:
            value = json.loads(line)
        except ValueError as error:
            raise _wrong(name, number, error) from error
        yield number, line, value


def _is_list_of_objects(line: bytes) -> bool:
    if not line.lstrip().startswith(b"["):
        return False
    try:
        return _are_objects(json.loads(line))
    except ValueError:
        return False


def _are_objects(value: JsonValue) -> bool:
    return isinstance(value, list) and bool(value) and all(isinstance(one, dict) for one in value)


def _is_unfinished(line: bytes) -> bool:
    """Whether nothing is wrong with a value but that its line ends."""
    try:
        json.loads(line)
    except json.JSONDecodeError as error:
        return error.pos >= len(error.doc.rstrip())
    except ValueError:
        pass
    return False


def _values_of_text(numbered: Iterable[tuple[int, bytes]], name: str) -> Iterator[tuple[int, bytes, JsonValue]]:
    """The values of a text that takes several lines. None comes before all of it was read."""
    pieces: list[str] = []
    starts: list[int] = []
    numbers: list[int] = []
    size = 0
    for number, line in numbered:
        if size > DOCUMENT_BYTES_MAX:
            raise mistake(name, number, f"more than {DOCUMENT_BYTES_MAX >> 20} MiB stand before it", "write one value a line: jq -c '.[]'")
        starts.append(size)
        numbers.append(number)
        try:
            pieces.append(line.decode() + "\n")
        except ValueError as error:
            raise _wrong(name, number, error) from error
        size += len(pieces[-1])
    text = "".join(pieces)
    try:
        found = list(_values(text))
    except json.JSONDecodeError as error:
        raise _wrong(name, numbers[bisect_right(starts, error.pos) - 1], error) from error
    is_list = len(found) == 1 and _are_objects(found[0][2])
    for begin, end, value in _elements(text, text.index("[") + 1) if is_list else found:
        yield numbers[bisect_right(starts, begin) - 1], _LINE_END.sub("", text[begin:end]).encode(), value


def _values(text: str) -> Iterator[tuple[int, int, JsonValue]]:
    """Where each value begins and ends, and what it says."""
    position = _end_of(_SPACE, text, 0)
    while position < len(text):
        value, end = _DECODER.raw_decode(text, position)
        yield position, end, value
        position = _end_of(_SPACE, text, end)


def _elements(text: str, position: int) -> Iterator[tuple[int, int, JsonValue]]:
    """The same of a list from `position` on. Its text is kept, as a number that is read and written can become another one."""
    while text[position := _end_of(_SPACE_OR_COMMA, text, position)] != "]":
        value, end = _DECODER.raw_decode(text, position)
        yield position, end, value
        position = end


def _end_of(pattern: re.Pattern[str], text: str, position: int) -> int:
    found = pattern.match(text, position)
    return position if found is None else found.end()


def _wrong(name: str, line: int, error: ValueError) -> CommandFailed:
    if isinstance(error, UnicodeDecodeError):
        return mistake(name, line, "is not text in UTF-8", "save the file as UTF-8")
    why = f"{error.msg}, column {error.colno}" if isinstance(error, json.JSONDecodeError) else str(error)
    return mistake(name, line, f"is no JSON: {why}", "--format lines sends lines as they are")
