"""Decodes keys and values, and cuts them to a size that a browser can show. The functions block, so they run in threads."""

from __future__ import annotations

import codecs
import json
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import islice
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.changes.envelopes import DELETE, MESSAGE, TRUNCATE, operation_of
from odradek.client import ConsumerRecord
from odradek.console.view.exact_json import parse_exact
from odradek.console.view.formats import as_text
from odradek.console.view.highlighting import hex_dump
from odradek.serde import RegistryClient
from odradek.serde.frame import read_frame
from odradek.serde.value_decoding import SchemaDecoder
from odradek.toolkit.display.shown_data import Decoded, compact_json
from odradek.values.binary_numbers import float_in, integer_in

PREVIEW_CHARACTERS: Final = 240
DETAIL_CHARACTERS: Final = 64 << 10
# The limits of a value whose fields are shown as columns.
FIELDS_MAX: Final = 50
FIELD_CHARACTERS_MAX: Final = 100
SPLIT_BYTES_MAX: Final = 1 << 20
# The column of a change event's operation, and the names of the operations.
OPERATION_COLUMN: Final = "(operation)"
_OPERATIONS: Final = {"r": "snapshot", "c": "insert", "u": "update", DELETE: "delete", TRUNCATE: "truncate", MESSAGE: "message"}
# The length of an escape such as \u00e9, which is longer than any literal.
_TOKEN_CHARACTERS_MAX: Final = 6
_NUMBER_VIEWS: Final = {"integer": integer_in, "float": float_in}
_SCHEMA_NAMES: Final = {"AVRO": "Avro", "PROTOBUF": "Protobuf", "JSON": "JSON Schema"}


@final
@dataclass(frozen=True, slots=True)
class Shown:
    """A key or value for display. `kind` is null, json, text or hex. `size` is that of the original, in bytes."""

    kind: str
    text: str = ""
    size: int = 0
    is_cut: bool = False


@final
@dataclass(frozen=True, slots=True)
class Row:
    """A record in a list. Its size does not depend on that of the record."""

    partition: int
    offset: int
    timestamp_ms: int
    key: Shown
    value: Shown
    header_count: int
    # The first fields of a value that is an object, if they were requested, and the number of all its fields.
    fields: Mapping[str, Shown] | None = None
    field_count: int = 0


@final
class Decoder:
    """Decodes with the registry except in the views `text` and `hex`. `notes` has the reasons for failures."""

    def __init__(self, registry: RegistryClient | None, view: str, *, is_filtered: bool = False, has_fields: bool = False) -> None:
        """With `is_filtered`, a registry failure is raised, because the search would miss records."""
        self.notes: list[str] = []
        self._view = view
        self._has_fields = has_fields and view not in ("text", "hex")
        self._registry = registry if view not in ("text", "hex") else None
        self._schemas: SchemaDecoder | None = None
        if self._registry is not None:
            self._schemas = SchemaDecoder(self._registry, self.notes.append, is_expected=False, is_required=is_filtered)

    def decode(self, record: ConsumerRecord) -> ConsumerRecord:
        return record if self._schemas is None else self._schemas.record(record)

    def row(self, record: ConsumerRecord) -> Row:
        decoded = self.decode(record)
        key, value = self._shown(record.key, decoded.key, PREVIEW_CHARACTERS), self._shown(record.value, decoded.value, PREVIEW_CHARACTERS)
        members = _members(decoded.value) if self._has_fields and value.size <= SPLIT_BYTES_MAX else {}
        fields = {name: _shown_field(data) for name, data in islice(members.items(), FIELDS_MAX) if len(name) <= FIELD_CHARACTERS_MAX}
        return Row(record.partition, record.offset, record.timestamp_ms, key, value, len(record.headers), fields, len(members))

    def detail(self, record: ConsumerRecord) -> tuple[Shown, Shown]:
        """The key and the value at length."""
        decoded = self.decode(record)
        return self._shown(record.key, decoded.key, DETAIL_CHARACTERS), self._shown(record.value, decoded.value, DETAIL_CHARACTERS)

    def schema_of(self, record: ConsumerRecord, *, is_key: bool) -> str | None:
        """The format and id of the schema that the key or value was written with, if any."""
        data = record.key if is_key else record.value
        if self._registry is None or data is None:
            return None
        try:
            schema_id = read_frame(data, record.headers, is_key=is_key).schema_id
            return f"{_SCHEMA_NAMES[self._registry.schema(schema_id).schema.schema_type]} · schema {schema_id}"
        except OdradekError:
            return None

    def _shown(self, original: bytes | None, data: bytes | Decoded | None, length_max: int) -> Shown:
        if original is None or data is None:
            return Shown("null")
        if isinstance(data, Decoded):
            text = compact_json(data.data)
            return Shown("json", text[:length_max], len(original), len(text) > length_max)
        return shown_bytes(data, self._view, length_max, len(original))


def _members(value: bytes | Decoded | None) -> dict[str, object]:
    """The fields of an object. Any other value has none."""
    try:
        data = value.data if isinstance(value, Decoded) else parse_exact((value or b"null").decode())
    except ValueError, ArithmeticError, RecursionError:
        return {}
    if not isinstance(data, dict):
        return {}
    return {str(name): member for name, member in (_change_members(data) or data).items()}


def _change_members(value: dict[object, object]) -> dict[object, object] | None:
    """The operation and the row's columns, if the value is a change event. A delete has the row as it was before."""
    event = value["payload"] if value.keys() == {"schema", "payload"} else value
    operation = operation_of(event)
    if operation is None or not isinstance(event, dict):
        return None
    row = event.get({DELETE: "before", MESSAGE: "message"}.get(operation, "after"))
    return {OPERATION_COLUMN: _OPERATIONS[operation], **(row if isinstance(row, dict) else {})}


def _shown_field(data: object) -> Shown:
    if data is None:
        return Shown("null")
    kind = "json" if isinstance(data, dict | list | int | float) else "text"
    try:
        text = as_text(data) if kind == "json" else str(data)
    except RecursionError:
        return Shown("text", "(nested too deeply)", is_cut=True)
    return Shown(kind, text[:FIELD_CHARACTERS_MAX], is_cut=len(text) > FIELD_CHARACTERS_MAX)


def shown_bytes(data: bytes, view: str, length_max: int, size: int) -> Shown:
    head, is_cut = data[:length_max], len(data) > length_max
    # An incremental decoder holds back a character that the cut has split.
    escaped = codecs.getincrementaldecoder("utf-8")("surrogateescape").decode(head, final=not is_cut)
    text = escaped.encode(errors="surrogateescape").decode(errors="backslashreplace")
    is_binary = "\0" in text or text != escaped
    if view in _NUMBER_VIEWS and (is_binary or not text.isprintable()) and (number := _NUMBER_VIEWS[view](data)) is not None:
        return Shown("text", str(number), size)
    if view == "hex" or (view != "text" and is_binary):
        head = head[: length_max // 4]
        return Shown("hex", hex_dump(head) if length_max > PREVIEW_CHARACTERS else head.hex(" "), size, len(data) > len(head))
    is_json = view != "text" and text.lstrip()[:1] in ("{", "[") and (_starts_json(text) if is_cut else _is_json(text))
    return Shown("json" if is_json else "text", text, size, is_cut)


def _starts_json(text: str) -> bool:
    """Whether nothing but the cut keeps the text from being JSON. The cut can be inside a string, an escape or a literal."""
    for completed in (text, text.rstrip("\\") + '"'):
        try:
            json.loads(completed)
        except json.JSONDecodeError as error:
            if error.pos >= len(completed) - _TOKEN_CHARACTERS_MAX:
                return True
        except ValueError, RecursionError:
            return False
        else:
            return True
    return False


def _is_json(text: str) -> bool:
    try:
        json.loads(text)
    except ValueError, RecursionError:
        return False
    return True
