"""Decodes the keys and values of log records: metadata, coordinator and KRaft control records, or application bytes.

The log's topic selects the decoder, like the decoder options of kafka-dump-log. A record that fails to decode is shown as bytes, because a
dump is used to inspect damage.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from enum import Enum
from importlib import import_module
from types import ModuleType
from typing import Final

from odradek.base.errors import CorruptRecords, ProtocolViolation
from odradek.base.identifiers import Uuid, uuid_to_text
from odradek.metadata.record_codec import decode_metadata_record
from odradek.protocol.message import Message
from odradek.records.control import ControlType, control_type_of, end_marker_of
from odradek.records.record import Record
from odradek.wire.structure import Structure, fields_of

Fields = dict[str, object]

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


class LogKind(Enum):
    """The type of records in a log. The value is the internal topic's name, or empty for any other topic."""

    APPLICATION = ""
    METADATA = "__cluster_metadata"
    GROUPS = "__consumer_offsets"
    TRANSACTIONS = "__transaction_state"
    SHARE_GROUPS = "__share_group_state"

    @classmethod
    def of_topic(cls, topic: str) -> LogKind:
        return next((kind for kind in cls if kind.value == topic), cls.APPLICATION)


_COORDINATOR_MODULES: Final[Mapping[LogKind, str]] = {
    LogKind.GROUPS: "group",
    LogKind.TRANSACTIONS: "transaction",
    LogKind.SHARE_GROUPS: "share",
}
_CONTROL_VALUES: Final[Mapping[ControlType, str]] = {
    ControlType.LEADER_CHANGE: "LeaderChangeMessage",
    ControlType.SNAPSHOT_HEADER: "SnapshotHeaderRecord",
    ControlType.SNAPSHOT_FOOTER: "SnapshotFooterRecord",
    ControlType.KRAFT_VERSION: "KRaftVersionRecord",
    ControlType.KRAFT_VOTERS: "VotersRecord",
}


def record_fields(record: Record, kind: LogKind, *, is_control: bool) -> Fields:
    """Return the fields to print for a record."""
    fields: Fields = {"offset": record.offset, "timestamp": time_text(record.timestamp)}
    fields |= _content(record, _control_content if is_control else _content_of_kind(kind))
    if record.headers:
        fields["headers"] = [
            [header.key.encode("utf-8", "surrogateescape").decode("utf-8", "replace"), shown(header.value)] for header in record.headers
        ]
    return fields


def _content(record: Record, decode: Callable[[Record], Fields]) -> Fields:
    try:
        return decode(record)
    except CorruptRecords, ProtocolViolation, KeyError, IndexError:
        return {"key": shown(record.key), "value": shown(record.value)}


def _content_of_kind(kind: LogKind) -> Callable[[Record], Fields]:
    if kind is LogKind.METADATA:
        return _metadata_content
    if kind in _COORDINATOR_MODULES:
        module = import_module(f"odradek.protocol.internal_records.{_COORDINATOR_MODULES[kind]}")
        return lambda record: _coordinator_content(record, module)
    return lambda record: {"key": shown(record.key), "value": shown(record.value)}


def _metadata_content(record: Record) -> Fields:
    if record.value is None:
        raise CorruptRecords("a metadata record has no value")
    message = decode_metadata_record(record.value)
    return {"type": message.NAME, "data": message_data(message)}


def _control_content(record: Record) -> Fields:
    control_type = control_type_of(record.key)
    if control_type in (ControlType.ABORT, ControlType.COMMIT):
        return {"type": control_type.name, "data": {"coordinator_epoch": end_marker_of(record).coordinator_epoch}}
    raft = import_module("odradek.protocol.internal_records.raft")
    message_type = _message_types(raft)[_CONTROL_VALUES[control_type]]
    value = record.value or b""
    # The value of a control record starts with its version.
    message, _ = message_type.decode(value, 0, int.from_bytes(value[:2], "big"))
    return {"type": control_type.name, "data": message_data(message)}


def _coordinator_content(record: Record, module: ModuleType) -> Fields:
    """Decode a coordinator record. The key starts with the record type, and the value with its version (`CoordinatorRecordSerde.java`)."""
    key = record.key or b""
    number = int.from_bytes(key[:2], "big")
    types = [message_type for message_type in _message_types(module).values() if number == message_type.API_KEY]
    key_type = next((message_type for message_type in types if message_type.NAME.endswith("Key")), None)
    value_type = next((message_type for message_type in types if message_type.NAME.endswith("Value")), None)
    if len(key) < 2 or key_type is None or value_type is None:
        raise CorruptRecords(f"unknown coordinator record type {number}")
    key_message, _ = key_type.decode(key, 2, key_type.VERSION_MAX)
    fields: Fields = {"type": key_type.NAME.removesuffix("Key"), "key": message_data(key_message), "data": None}
    if record.value is not None:
        value_message, _ = value_type.decode(record.value, 2, int.from_bytes(record.value[:2], "big"))
        fields["data"] = message_data(value_message)
    return fields


def _message_types(module: ModuleType) -> dict[str, type[Message]]:
    return {name: member for name, member in vars(module).items() if isinstance(member, type) and hasattr(member, "API_KEY")}


def message_data(message: object) -> Fields:
    """Convert a generated message to JSON fields. UUIDs are formatted as in Kafka, and bytes by `shown`."""
    assert isinstance(message, Structure)
    # UUIDs and bytes have the same runtime type. Only the constructor's annotations distinguish them.
    types = inspect.get_annotations(type(message).__init__)
    return {name: _field_data(value, str(types[name])) for name, value in fields_of(message).items()}


def _field_data(value: object, type_name: str) -> object:
    if isinstance(value, list):
        return [_field_data(element, type_name.removeprefix("list[")) for element in value]
    if isinstance(value, bytes):
        return uuid_to_text(Uuid(value)) if type_name.startswith("Uuid") else shown(value)
    if isinstance(value, Structure):
        return message_data(value)
    return value


def shown(data: bytes | None) -> str | None:
    """Format bytes as text if they are printable, and otherwise as hexadecimal."""
    if data is None:
        return None
    try:
        text = data.decode("utf-8")
    except UnicodeDecodeError:
        return f"0x{data.hex()}"
    return text if text.isprintable() else f"0x{data.hex()}"


def time_text(timestamp_ms: int) -> str | None:
    """Format a timestamp as ISO 8601 UTC with milliseconds. An out-of-range timestamp stays a number, and a negative one is None."""
    if timestamp_ms < 0:
        return None
    try:
        moment = _EPOCH + timedelta(milliseconds=timestamp_ms)
    except OverflowError:
        return str(timestamp_ms)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")
