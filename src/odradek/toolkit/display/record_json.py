"""A record as one line of JSON (`consume -o json`), and the way back (`produce --format records`), which restores every byte.

A value that is JSON is embedded with its original text, so numbers keep their digits. Other text is a string, and other bytes are
`{"base64": ...}`. Two extra members appear only where that is not enough: `raw_value` for JSON that spans lines or itself looks like
`{"base64": ...}`, and `raw_headers` for repeated header names. They are ignored once `value` or `headers` has been edited.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Mapping, Sequence
from itertools import accumulate
from typing import TYPE_CHECKING, Any, Final, NoReturn

from odradek.records.record import Header
from odradek.toolkit.display.shown_data import Decoded, compact_json
from odradek.values.text import text_or_base64

if TYPE_CHECKING:
    from odradek.client.consumer.core.fetched_part import ConsumerRecord

# JSON that is nested more deeply is shown as a string: readers, ours included, parse recursively.
DEPTH_MAX: Final = 200
RAW_VALUE: Final = "raw_value"
RAW_HEADERS: Final = "raw_headers"
# Longer integers stay strings, because many readers would round them. So does `null`, which as JSON means a tombstone.
_SCALAR: Final = re.compile(r"true|false|-?(0|[1-9]\d{0,15})(\.\d+)?", re.ASCII)
_STRING: Final = re.compile(r'"(?:[^"\\]++|\\.)*+"')
_SPACE: Final = re.compile(r"[ \t\r\n]*")
_DECODER: Final = json.JSONDecoder()
_BRACKET: Final = re.compile(r"[\[\]{}]")


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


_STRICT: Final = json.JSONDecoder(parse_constant=_reject_constant)


def text_of(data: bytes | Decoded | None) -> Any:
    """UTF-8 as a string, other bytes in base64, and a decoded value as it is."""
    if data is None:
        return None
    return data.data if isinstance(data, Decoded) else text_or_base64(data)


def decoded(data: bytes | Decoded | None) -> Any:
    """Like `text_of`, but JSON is parsed."""
    text = text_of(data)
    return _parsed(text) if isinstance(text, str) and not isinstance(data, Decoded) else text


def _parsed(text: str) -> Any:
    """The JSON value in `text`, or `text` itself."""
    if text[:1] not in ("{", "[") and not _SCALAR.fullmatch(text):
        return text
    try:
        value = _STRICT.decode(text)
    except ValueError, RecursionError:
        return text
    return text if text.count("[") + text.count("{") > DEPTH_MAX and _depth(text) > DEPTH_MAX else value


def _depth(text: str) -> int:
    return max(accumulate(1 if bracket in "[{" else -1 for bracket in _BRACKET.findall(_STRING.sub("", text))))


def envelope(record: ConsumerRecord) -> dict[str, Any]:
    """All parts of a record, for `--where` and for output."""
    return {
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "timestamp": record.timestamp_ms,
        # A key is an identifier: 7 and 007 differ.
        "key": text_of(record.key),
        "headers": {header.key: text_of(header.value) for header in record.headers},
        "value": decoded(record.value),
    }


def printed_envelope(record: ConsumerRecord) -> dict[str, Any]:
    """The envelope, with `raw_headers` if a header name repeats."""
    members = envelope(record)
    if len(members["headers"]) < len(record.headers):
        members[RAW_HEADERS] = header_pairs(record.headers)
    return members


def header_pairs(headers: Sequence[Header]) -> list[list[Any]]:
    return [[header.key, text_of(header.value)] for header in headers]


def json_line(record: ConsumerRecord) -> str:
    """The envelope as text. It can hold lone surrogates, which `errors="backslashreplace"` encodes as JSON escapes."""
    members = printed_envelope(record)
    value = members.pop("value")
    text = text_of(record.value) if isinstance(record.value, bytes) and not isinstance(value, str) else None
    if not isinstance(text, str):
        text = compact_json(value)
    elif "\n" in text or "\r" in text or text[-1] in " \t" or _is_base64(value):
        members[RAW_VALUE] = text
        text = "".join(line.strip(" \t") for line in text.replace("\r", "\n").split("\n"))
    return f'{compact_json(members)[:-1]},"value":{text}}}'


def printed_value(members: Mapping[str, Any], line: bytes) -> bytes | None:
    """The value of a record that was printed as `line`, by us or by `kcat -J`.

    Raises:
        ValueError: it has invalid base64 or a lone surrogate.
    """
    name = "value" if "value" in members else "payload"
    value, raw = members[name], members.get(RAW_VALUE)
    if isinstance(raw, str) and _parsed(raw) == value:
        return raw.encode()
    if value is None or isinstance(value, str) or _is_base64(value):
        return printed_bytes(value)
    text = _member_text(line.decode(), name)
    assert text is not None
    return text.encode()


def printed_headers(members: Mapping[str, Any]) -> Sequence[Header]:
    """The headers of a printed record, in order.

    Raises:
        ValueError: they are neither our object nor kcat's flat list of names and values.
    """
    headers, raw = members.get("headers") or {}, members.get(RAW_HEADERS)
    pairs: Sequence[Sequence[Any]]
    if isinstance(headers, list) and len(headers) % 2 == 0:
        pairs = list(zip(headers[::2], headers[1::2], strict=True))
    elif not isinstance(headers, dict):
        raise ValueError("headers must be an object, or a list of names and values")
    elif isinstance(raw, list) and all(_is_pair(pair) for pair in raw) and dict(raw) == headers:
        pairs = raw
    else:
        pairs = list(headers.items())
    return [Header(str(name), printed_bytes(value)) for name, value in pairs]


def printed_bytes(printed: Any) -> bytes | None:
    """The inverse of `text_of`. Other JSON is serialized."""
    if printed is None:
        return None
    if _is_base64(printed):
        return base64.b64decode(printed["base64"], validate=True)
    return (printed if isinstance(printed, str) else compact_json(printed)).encode()


def _member_text(object_text: str, name: str) -> str | None:
    """The original text of a top-level member of a valid JSON object. As in `json.loads`, the last one of that name counts."""
    found = None
    position = _after_space(object_text, _after_space(object_text, 0) + 1)
    while object_text[position : position + 1] == '"':
        key, position = _DECODER.raw_decode(object_text, position)
        start = _after_space(object_text, _after_space(object_text, position) + 1)
        _, end = _DECODER.raw_decode(object_text, start)
        if key == name:
            found = object_text[start:end]
        position = _after_space(object_text, _after_space(object_text, end) + 1)
    return found


def _after_space(text: str, position: int) -> int:
    found = _SPACE.match(text, position)
    return position if found is None else found.end()


def _is_pair(value: object) -> bool:
    return isinstance(value, list) and len(value) == 2 and isinstance(value[0], str)


def _is_base64(value: object) -> bool:
    return isinstance(value, dict) and len(value) == 1 and isinstance(value.get("base64"), str)
