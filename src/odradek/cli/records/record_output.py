"""How records are printed: the value as it is, one JSON object a record (ours or kcat's), or by a format of kcat's (`-f '%k: %s\\n'`)."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from odradek.cli.output.colours import coloured_json
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.records.shown_data import Decoded, compact_json, text_or_base64
from odradek.client.consumer.core.fetched_part import ConsumerRecord

VALUE: Final = "value"
JSON: Final = "json"
YAML: Final = "yaml"
RAW: Final = "raw"
KCAT: Final = "kcat"
OUTPUTS: Final = (VALUE, JSON, YAML, RAW, KCAT)
_TOKEN: Final = re.compile(r"%(.)|\\([nrt0\\]|x[0-9a-fA-F]{2})|([^%\\]+)", re.DOTALL)
# JSON does not escape these, and some terminals take them for commands.
_CONTROLS: Final = {code: f"\\u{code:04x}" for code in range(0x7F, 0xA0)}
_ESCAPES: Final = {"n": b"\n", "r": b"\r", "t": b"\t", "0": b"\0", "\\": b"\\"}

Printed = Callable[[ConsumerRecord], bytes]


def printer(output: str, format_: str | None, *, is_terminal: bool, is_coloured: bool = False) -> Printed:
    """What stands on standard output for a record.

    Raises:
        CommandFailed: the format has a token that nobody knows.
    """
    if format_ is not None:
        return _formatted(format_)
    if output == RAW:
        return lambda record: value_bytes(record.value)
    if output == YAML:
        from odradek.cli.output.yaml_output import item_text

        # It escapes what a terminal could take for a command.
        return lambda record: item_text(json.loads(compact_json(envelope(record)))).encode()
    if output == VALUE and not is_terminal and not is_coloured:
        return lambda record: value_bytes(record.value) + b"\n"
    text_by_output: Mapping[str, Callable[[ConsumerRecord], str]] = {
        JSON: lambda record: compact_json(envelope(record)),
        KCAT: lambda record: compact_json(kcat_envelope(record)),
        VALUE: lambda record: readable(record.value),
    }
    text_of_record = text_by_output[output]
    if is_terminal and output != VALUE:
        plain_text, text_of_record = text_of_record, lambda record: plain_text(record).translate(_CONTROLS)
    if is_coloured:
        return lambda record: coloured_json(text_of_record(record)).encode() + b"\n"
    return lambda record: text_of_record(record).encode() + b"\n"


def value_bytes(value: bytes | Decoded | None) -> bytes:
    """A value as it is, or as one line where it was decoded; a tombstone is nothing."""
    if isinstance(value, Decoded):
        return value.text().encode()
    return value or b""


def readable(data: bytes | Decoded | None) -> str:
    """Text as it is, other bytes as hexadecimal digits; a terminal must not take a value for its own commands."""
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


def text_of(data: bytes | Decoded | None) -> Any:
    """Text as it is, other bytes in base64, and what was decoded as what it says."""
    if data is None:
        return None
    return data.data if isinstance(data, Decoded) else text_or_base64(data)


def decoded(data: bytes | Decoded | None) -> Any:
    """JSON as what it says, anything else as `text_of`."""
    text = text_of(data)
    if not isinstance(text, str) or isinstance(data, Decoded):
        return text
    if text[:1] in ("{", "[") or text in ("true", "false", "null") or re.fullmatch(r"-?(0|[1-9]\d{0,15})(\.\d+)?", text):
        try:
            return json.loads(text)
        except ValueError:
            return text
    return text


def envelope(record: ConsumerRecord) -> dict[str, Any]:
    """Everything of a record, for programs and for `--where`."""
    return {
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "timestamp": record.timestamp_ms,
        # A key is a name: 7 and 007 are not the same.
        "key": text_of(record.key),
        "headers": {header.key: text_of(header.value) for header in record.headers},
        "value": decoded(record.value),
    }


def kcat_envelope(record: ConsumerRecord) -> dict[str, Any]:
    """What `kcat -J` prints, but for the broker, which a record does not know: everything is text, and what is none has marks in it."""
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
    # kcat has what it decodes as an object too.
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
    "h": lambda record: b",".join(header.key.encode() + b"=" + (header.value or b"") for header in record.headers),
    "%": lambda record: b"%",
}


def _formatted(format_: str) -> Printed:
    parts: list[Printed] = []
    for token, escape, text in _TOKEN.findall(format_):
        if token:
            if token not in _BY_TOKEN:
                known = " ".join(f"%{name}" for name in _BY_TOKEN)
                raise CommandFailed(f"--format has %{token}, which means nothing; there are {known}", code=ExitCode.WRONG_USAGE)
            parts.append(_BY_TOKEN[token])
        else:
            constant = text.encode() if text else _ESCAPES.get(escape) or bytes([int(escape[1:], 16)])
            parts.append(_constant(constant))
    return lambda record: b"".join(part(record) for part in parts)


def _constant(text: bytes) -> Printed:
    return lambda record: text
