"""Formats records for `kafka-console-consumer` (`DefaultMessageFormatter`), with equivalents of Kafka's built-in deserializers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final, final

from odradek.cli.kafka_scripts.common.client_properties import is_true
from odradek.cli.kafka_scripts.common.script_options import OptionMistake
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.values.primitives import shown_primitive

if TYPE_CHECKING:
    from odradek.client.share.record import ShareRecord

Deserializer = Callable[[bytes], bytes]


def _primitive(name: str) -> Deserializer:
    """The deserializer raises ValueError for invalid data."""
    return lambda data: str(shown_primitive(name, data)).encode()


_DESERIALIZERS: Final[Mapping[str, Deserializer]] = {
    "StringDeserializer": lambda data: data.decode("utf-8", "replace").encode(),
    "ByteArrayDeserializer": bytes,
    "BytesDeserializer": bytes,
    "ShortDeserializer": _primitive("short"),
    "IntegerDeserializer": _primitive("int"),
    "LongDeserializer": _primitive("long"),
    "FloatDeserializer": _primitive("float"),
    "DoubleDeserializer": _primitive("double"),
    "UUIDDeserializer": _primitive("uuid"),
    "BooleanDeserializer": lambda data: b"true" if data != b"\0" else b"false",
}


def deserializer_named(name: str | None) -> Deserializer:
    """Return a built-in deserializer by class name. Raises OptionMistake for any other class."""
    found = _DESERIALIZERS.get((name or "ByteArrayDeserializer").rpartition(".")[2])
    if found is None:
        raise OptionMistake(f"{name} is a Java class", f"choose from {', '.join(_DESERIALIZERS)}")
    return found


@final
class MessageFormatter:
    """Formats records according to `--formatter-property`."""

    def __init__(self, properties: Mapping[str, str]) -> None:
        """Raises OptionMistake for an unknown deserializer."""
        self._shown = {
            name: is_true(properties.get(f"print.{name}", str(name == "value")))
            for name in ("timestamp", "partition", "offset", "delivery", "epoch", "headers", "key", "value")
        }
        self._separator = properties.get("key.separator", "\t").encode()
        self._line_end = properties.get("line.separator", "\n").encode()
        self._headers_separator = properties.get("headers.separator", ",").encode()
        self._null = properties.get("null.literal", "null").encode()
        self._key_of = deserializer_named(properties.get("key.deserializer"))
        self._value_of = deserializer_named(properties.get("value.deserializer"))
        self._header_of = deserializer_named(properties.get("headers.deserializer"))

    def line(self, record: ConsumerRecord | ShareRecord, delivery_count: int | None = None) -> bytes:
        """Format a record, including the line separator. Raises ValueError if deserialization fails."""
        cells: dict[str, Callable[[], bytes]] = {
            "timestamp": lambda: f"CreateTime:{record.timestamp_ms}".encode(),
            "partition": lambda: f"Partition:{record.partition}".encode(),
            "offset": lambda: f"Offset:{record.offset}".encode(),
            "delivery": lambda: f"Delivery:{delivery_count or 'NOT_PRESENT'}".encode(),
            # Kafka's formatter does not receive the leader epoch either.
            "epoch": lambda: b"Epoch:NOT_PRESENT",
            "headers": lambda: self._headers(record),
            "key": lambda: self._text(record.key, self._key_of),
            "value": lambda: self._text(record.value, self._value_of),
        }
        shown = [cell() for name, cell in cells.items() if self._shown[name]]
        return self._separator.join(shown) + self._line_end if shown else b""

    def _headers(self, record: ConsumerRecord | ShareRecord) -> bytes:
        pairs = [f"{name}:".encode() + self._text(value, self._header_of) for name, value in record.headers]
        return self._headers_separator.join(pairs) or b"NO_HEADERS"

    def _text(self, data: bytes | None, deserializer: Deserializer) -> bytes:
        return self._null if data is None else deserializer(data)
