"""Formats records: the plain value, one JSON object per record (ours or kcat's), YAML, or a kcat format string (`-f '%k: %s\\n'`)."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from odradek.cli.output.colours import coloured_json
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.toolkit.display.record_json import json_line, printed_envelope
from odradek.toolkit.display.shown_data import Decoded, compact_json

VALUE: Final = "value"
JSON: Final = "json"
YAML: Final = "yaml"
RAW: Final = "raw"
KCAT: Final = "kcat"
OUTPUTS: Final = (VALUE, JSON, YAML, RAW, KCAT)
_TOKEN: Final = re.compile(r"%(.)|\\([nrt0\\]|x[0-9a-fA-F]{2})|([^%\\]+)", re.DOTALL)
# JSON does not escape these characters, and some terminals interpret them as control codes.
_CONTROLS: Final = {code: f"\\u{code:04x}" for code in range(0x7F, 0xA0)}
_ESCAPES: Final = {"n": b"\n", "r": b"\r", "t": b"\t", "0": b"\0", "\\": b"\\"}

Printed = Callable[[ConsumerRecord], bytes]


def printer(output: str, format_: str | None, *, is_terminal: bool, is_coloured: bool = False) -> Printed:
    """Return the function that formats a record for standard output.

    Raises:
        CommandFailed: the format has an unknown token.
    """
    if format_ is not None:
        return _formatted(format_, is_terminal=is_terminal)
    if output == RAW:
        return lambda record: value_bytes(record.value)
    if output == YAML:
        from odradek.cli.output.yaml_output import item_text

        # The YAML output already escapes terminal control codes.
        return lambda record: _encoded(item_text(json.loads(compact_json(printed_envelope(record)))))
    if output == VALUE and not is_terminal and not is_coloured:
        return lambda record: value_bytes(record.value) + b"\n"
    text_by_output: Mapping[str, Callable[[ConsumerRecord], str]] = {
        JSON: json_line,
        KCAT: lambda record: compact_json(kcat_envelope(record)),
        VALUE: lambda record: readable(record.value),
    }
    text_of_record = text_by_output[output]
    if is_terminal and output != VALUE:
        plain_text, text_of_record = text_of_record, lambda record: plain_text(record).translate(_CONTROLS)
    if is_coloured:
        return lambda record: _encoded(coloured_json(text_of_record(record))) + b"\n"
    return lambda record: _encoded(text_of_record(record)) + b"\n"


def _encoded(text: str) -> bytes:
    """JSON can hold a lone surrogate, which UTF-8 cannot. This writes it as the escape that JSON and YAML use."""
    return text.encode(errors="backslashreplace")


def value_bytes(value: bytes | Decoded | None) -> bytes:
    """Return a value's bytes, or its one-line text if it was decoded. A tombstone is empty."""
    if isinstance(value, Decoded):
        return _encoded(value.text())
    return value or b""


def readable(data: bytes | Decoded | None) -> str:
    """Text with control characters escaped, so that a record cannot control the terminal. Other bytes are shown in hex."""
    if data is None:
        return "null"
    if isinstance(data, Decoded):
        text = data.text()
    else:
        try:
            text = data.decode()
        except UnicodeDecodeError:
            return data.hex()
    if text.isprintable():
        return text
    return "".join(character if character.isprintable() or character in "\t\n" else f"\\x{ord(character):02x}" for character in text)


def kcat_envelope(record: ConsumerRecord) -> dict[str, Any]:
    """What `kcat -J` prints, except the broker id. Everything is text; invalid UTF-8 becomes replacement characters."""
    headers = [text for header in record.headers for text in (header.key, _loose_text(header.value))]
    return {
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "tstype": "create",
        "ts": record.timestamp_ms,
        **({"headers": headers} if headers else {}),
        "key": _loose_text(record.key),
        "payload": _loose_text(record.value),
    }


def _loose_text(data: bytes | Decoded | None) -> Any:
    # kcat also prints decoded values as objects.
    return data.data if isinstance(data, Decoded) else None if data is None else data.decode("utf-8", "replace")


_BY_TOKEN: Final[Mapping[str, Printed]] = {
    "s": lambda record: value_bytes(record.value) if record.value is not None else b"NULL",
    "S": lambda record: b"%d" % (-1 if record.value is None else len(value_bytes(record.value))),
    "k": lambda record: value_bytes(record.key),
    "K": lambda record: b"%d" % (-1 if record.key is None else len(value_bytes(record.key))),
    "t": lambda record: record.topic.encode(),
    "p": lambda record: b"%d" % record.partition,
    "o": lambda record: b"%d" % record.offset,
    "T": lambda record: b"%d" % record.timestamp_ms,
    "h": lambda record: b",".join(_encoded(header.key) + b"=" + (header.value or b"") for header in record.headers),
    "%": lambda record: b"%",
}


def _formatted(format_: str, *, is_terminal: bool) -> Printed:
    parts: list[Printed] = []
    for token, escape, text in _TOKEN.findall(format_):
        if token:
            if token not in _BY_TOKEN:
                known = " ".join(f"%{name}" for name in _BY_TOKEN)
                raise CommandFailed(f"--format has the unknown token %{token}; the tokens are {known}", code=ExitCode.WRONG_USAGE)
            parts.append(_escaped(_BY_TOKEN[token]) if is_terminal else _BY_TOKEN[token])
        else:
            constant = os.fsencode(text) if text else _ESCAPES.get(escape) or bytes([int(escape[1:], 16)])
            parts.append(_constant(constant))
    return lambda record: b"".join(part(record) for part in parts)


def _escaped(part: Printed) -> Printed:
    return lambda record: readable(part(record)).encode()


def _constant(text: bytes) -> Printed:
    return lambda record: text
