"""Interprets the records of a table's topic, and builds their deletes."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from hashlib import blake2b
from typing import Any, Final, NamedTuple, final

import msgspec

from odradek.changes.channels import NEW_KEY_HEADER, REPAIR_HEADER
from odradek.changes.column_types import connect_type
from odradek.changes.differences import is_same_key
from odradek.changes.envelopes import field_type
from odradek.changes.key_changes import new_key_value
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.connect.cdc.common.capture import Shape
from odradek.connect.cdc.common.envelope import table_topic
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.cdc.repair.added_columns import AddedColumns
from odradek.connect.cdc.repair.former_rows import column_labels, former_row
from odradek.connect.cdc.repair.missing_value_encoding import decoded_constant
from odradek.connect.converters.json_text import json_bytes, json_text, parsed_json, with_quoted_floats
from odradek.connect.data.errors import DataError
from odradek.connect.tasks.conversion import SourceOutlet
from odradek.connect.tasks.source_writing import Row
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.formats.codec import open_codec
from odradek.serde.formats.leading_fields import with_fields_up_to
from odradek.serde.frame import find_frame, read_frame, without_schema_header
from odradek.serde.registry_client import RegistryClient
from odradek.values.conversion import Convert

# Identifies the table of a record that loses its envelope, by its topic before any transformation.
ORIGIN_HEADER: Final = "__odradek.origin"
DELETE_MARK: Final = Header(REPAIR_HEADER, b"delete")
SCHEMAS_MAX: Final = 1_000
_PREFIX_HEADER: Final = "__debezium.context.connectorLogicalName"
_EVENT_HEADERS: Final = frozenset({REPAIR_HEADER, NEW_KEY_HEADER, "__debezium.oldkey", "__debezium.newkey", "__op"})
_ENVELOPE: Final = frozenset({"before", "after", "source", "op"})
_IDENTITY: Final = ("name", "db", "schema", "table")
_UNDECODABLE: Final = 0
# They name the task's run.
_CONTEXT_HEADER_PREFIX: Final = "__debezium.context."
# The magic byte and the schema ID.
_PREFIX_BYTES: Final = 5


class _Format(NamedTuple):
    """`decode_rows` may omit the fields that follow an event's rows. `labels` is None if each record has its own schema, or none."""

    decode: Convert
    decode_rows: Convert
    encode: Convert
    labels: Mapping[str, str] | None = None


@final
class StoredEvents:
    """Its methods raise RetriableError or SerdeError if the registry fails."""

    def __init__(
        self, settings: CdcSettings, outlet: SourceOutlet, shape: Shape, topic: str, added: AddedColumns, *, is_unwrapped: bool
    ) -> None:
        self._missing_values = {constant.field: decoded_constant(constant.missing_value) for constant in added.constants.values()}
        self._key, self._value = outlet.converters
        self._registry: RegistryClient | None = getattr(self._value, "registry", None) or getattr(self._key, "registry", None)
        self._topic, self._unlogged, self._is_unwrapped = topic, shape.unlogged, is_unwrapped
        self._reformatted = shape.reformatted
        origin = table_topic(settings, shape.table)
        # Records from before the first repair have only Debezium's header, which does not name the table.
        marks = {ORIGIN_HEADER: origin} | ({_PREFIX_HEADER: settings.topic_prefix} if origin == topic else {})
        self._own_headers = {outlet.header(topic, name, text) for name, text in marks.items()}
        self._codecs: BoundedCache[object, _Format] = BoundedCache(SCHEMAS_MAX)
        # The prefix of the last Avro record, which spares the next one the lookup of its schema.
        self._last_format: tuple[bytes, _Format] | None = None

    def label(self, key: bytes, headers: Sequence[Header]) -> str:
        try:
            found = self._key.read(self._topic, key, headers)[0]
            return found if isinstance(found, str) else json_text(with_quoted_floats(found))
        except DataError:
            return key.decode(errors="backslashreplace")

    def key_fields(self, key: bytes | None, headers: Sequence[Header]) -> list[str]:
        return list(self.key_values(key, headers))

    def key_values(self, key: bytes | None, headers: Sequence[Header]) -> Mapping[str, Any]:
        """Empty unless the key has named fields."""
        try:
            found = self._key.read(self._topic, key, headers)[0]
        except DataError:
            return {}
        return found if isinstance(found, dict) else {}

    def event(self, record: ConsumerRecord) -> Mapping[str, Any]:
        """Empty unless the record is a change event. Raises DataError."""
        event = self._value.read(self._topic, record.value, record.headers)[0]
        return event if _is_envelope(event) else {}

    def row(self, record: ConsumerRecord) -> Mapping[str, Any]:
        """Empty unless the record is a change event with a row. Raises DataError."""
        row: dict[str, Any] = self.event(record).get("after") or {}
        return row and self.completed(row)

    def completed(self, row: Mapping[str, Any]) -> dict[str, Any]:
        """The row with the missing values of the columns that it lacks."""
        return {**self._missing_values, **row}

    def digest(self, value: bytes | None, headers: Sequence[Header]) -> int | None:
        """Of the row, in which a null equals an absent column. None for a delete."""
        try:
            row = self._value.read(self._topic, value, headers)[0]
        except DataError:
            return _UNDECODABLE
        if _is_envelope(row):
            row = row["after"]
        elif isinstance(row, dict):
            row = {name: one for name, one in row.items() if not name.startswith("__")}
        if not isinstance(row, dict):
            return None if row is None else _UNDECODABLE
        row = self.completed(row)
        for name in self._reformatted:
            # It may be absent, null or masked.
            with suppress(KeyError, TypeError, ValueError):
                row[name] = json.dumps(json.loads(row[name]), sort_keys=True)
        columns = sorted(item for item in row.items() if item[1] is not None and item[0] not in self._unlogged)
        return int.from_bytes(blake2b(repr(columns).encode(), digest_size=6).digest())

    def exact_digest(self, value: bytes, headers: Sequence[Header]) -> int:
        """Of the row with its schema and its headers. Unlike `digest`, it tells apart all records that any reader could."""
        try:
            prefix, payload, form = self._frame(value, headers)
            document = _decoded(form.decode_rows, payload)
        except DataError:
            return _UNDECODABLE
        schema, row = (document["schema"], document["payload"]) if _has_schema(document) else (None, document)
        if self._is_unwrapped and isinstance(row, dict):
            row = {name: column for name, column in row.items() if not name.startswith("__")}
        elif isinstance(row, dict) and "after" in row:
            row = row["after"]
        kept = [(name, text) for name, text in headers if name not in _EVENT_HEADERS and not name.startswith(_CONTEXT_HEADER_PREFIX)]
        return int.from_bytes(blake2b(ascii((prefix, schema, row, kept)).encode(), digest_size=6).digest())

    @staticmethod
    def stored(record: ConsumerRecord) -> bytes:
        """What `with_former_row` needs of a record. A header can have its schema ID."""
        return msgspec.msgpack.encode((record.value, [tuple(header) for header in record.headers]))

    def with_former_row(self, update: Row, stored: bytes, masked: Collection[str]) -> bytes | None:
        """The update's value, with the `stored` record's row as `before`. A column that cannot hold its former value has the new one."""
        old_value, old_headers = msgspec.msgpack.decode(stored)
        try:
            _, old_document, old_form = self._open(old_value, [Header(*header) for header in old_headers])
            prefix, document, form = self._open(update[1] or b"", [Header(*header) for header in update[4]])
        except DataError:
            return None
        old, event = _payload(old_document), _payload(document)
        if not (_is_envelope(old) and isinstance(old["after"], dict) and _is_envelope(event)):
            return None
        new = event["after"]
        former = former_row(old["after"], new, _labels(old_document, old_form), _labels(document, form), masked)

        def encoded_with(before: Mapping[str, Any]) -> bytes | None:
            event["before"] = before
            try:
                value: bytes = prefix + form.encode(document)
            except Exception:  # the libraries raise many kinds of error for a value that does not fit
                return None
            return value

        if (value := encoded_with(former)) is not None:
            return value
        fitting = {name: column for name, column in former.items() if column != new[name] and encoded_with(new | {name: column})}
        return encoded_with(new | fitting)

    def deletes(self, record: ConsumerRecord, source: Mapping[str, Any], current_key: Sequence[str], *, hides_row: bool) -> list[Row]:
        """The records that delete this one's key, with its key bytes, partition and schema. Empty unless the record is this table's."""
        assert record.value is not None, "a tombstone needs no delete"
        headers = [*(one for one in record.headers if one[0] not in _EVENT_HEADERS), DELETE_MARK]
        former_key = self.key_fields(record.key, record.headers) if current_key else []
        # A converter with other settings returns a key's JSON wrapper instead of its fields.
        if former_key and set(former_key) != {"schema", "payload"} and not is_same_key(former_key, current_key):
            headers.append(Header(NEW_KEY_HEADER, new_key_value(current_key)))
        tombstone: Row = (record.key, None, record.partition, None, without_schema_header(headers, is_key=False))
        try:
            prefix, document, form = self._open(record.value, record.headers)
        except DataError:
            return []
        event = _payload(document)
        if not _is_envelope(event):
            return [tombstone] if self._own_headers.intersection(record.headers) else []
        if any(event["source"].get(name) != source.get(name) for name in _IDENTITY):
            return []
        if event["after"] is None or self._is_unwrapped:
            return [tombstone]
        _make_delete(event, source, None if hides_row else event["after"])
        return [(record.key, prefix + form.encode(document), record.partition, None, headers), tombstone]

    def _open(self, value: bytes, headers: Sequence[Header]) -> tuple[bytes, Any, _Format]:
        """The schema ID, the content and its format. A converter would register another schema, or might round a value."""
        prefix, payload, form = self._frame(value, headers)
        return prefix, _decoded(form.decode, payload), form

    def _frame(self, value: bytes, headers: Sequence[Header]) -> tuple[bytes, bytes, _Format]:
        if self._last_format is not None and value.startswith(self._last_format[0]):
            return self._last_format[0], value[_PREFIX_BYTES:], self._last_format[1]
        if (registry := self._registry) is None or (frame := find_frame(value, headers, is_key=False)) is None:
            return b"", value, _JSON
        schema = registry.schema(frame.schema_id, subject=f"{self._topic}-value").schema
        framed = read_frame(value, headers, is_key=False, has_indexes=schema.schema_type is SchemaType.PROTOBUF)

        def load() -> _Format:
            if schema.schema_type is SchemaType.JSON:
                return _JSON
            codec = open_codec(schema, registry.referenced(schema), framed.indexes)
            rows = codec if self._is_unwrapped else with_fields_up_to(codec, "after")
            return _Format(codec.decoder(), rows.decoder(), codec.encoder(), column_labels(field_type(codec.type, "after")))

        form = self._codecs.get((framed.schema_id, framed.indexes), load)
        prefix = value[: len(value) - len(framed.payload)]
        if schema.schema_type is SchemaType.AVRO and len(prefix) == _PREFIX_BYTES:
            self._last_format = prefix, form
        return prefix, framed.payload, form


def _parse(data: bytes) -> Any:
    return parsed_json(data, has_decimals=True)


_JSON: Final = _Format(_parse, _parse, json_bytes)


def _decoded(decode: Convert, payload: bytes) -> Any:
    try:
        return decode(payload)
    except Exception as error:  # the libraries raise many kinds of error for corrupt data
        raise DataError(str(error)) from error


def _has_schema(document: Any) -> bool:
    return isinstance(document, dict) and document.keys() == {"schema", "payload"}


def _payload(document: Any) -> Any:
    return document["payload"] if _has_schema(document) else document


def _labels(document: Any, form: _Format) -> Mapping[str, str]:
    if form.labels is not None:
        return form.labels
    return column_labels(field_type(connect_type(document["schema"]), "after")) if _has_schema(document) and document["schema"] else {}


def _is_envelope(value: Any) -> bool:
    return isinstance(value, dict) and value.keys() >= _ENVELOPE and isinstance(value["source"], dict)


def _make_delete(event: dict[str, Any], source: Mapping[str, Any], before: Mapping[str, Any] | None) -> None:
    now_ms = source["ts_ms"]
    changes = {
        "op": "d", "before": before, "after": None, "transaction": None,
        "source": {name: source.get(name, old) for name, old in event["source"].items()},
        "ts_ms": now_ms, "ts_us": now_ms * 1_000, "ts_ns": now_ms * 1_000_000,
    }  # fmt: skip
    event.update({name: changes[name] for name in changes.keys() & event.keys()})
