"""The record that sources produce, transformations process and sinks receive.

Records are treated as immutable: transformations make copies with `with_value` and similar methods. A record keeps its original topic and
partition when it is routed to another topic (KIP-793).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, final

from odradek.connect.data.schema import Schema


class ConnectHeader(NamedTuple):
    """A header with its value converted."""

    key: str
    value: Any = None
    schema: Schema | None = None


@final
class ConnectRecord:
    """`timestamp` is in milliseconds. Sinks receive the Kafka `offset`. Sources set `source_partition` and `source_offset` to resume from.

    This is a plain class with slots, because millions of instances are created.
    """

    __slots__ = (
        "headers", "key", "key_schema", "offset", "original_partition", "original_topic", "partition", "source_offset", "source_partition",
        "timestamp", "topic", "value", "value_schema",
    )  # fmt: skip

    def __init__(
        self,
        topic: str,
        value: Any = None,
        key: Any = None,
        *,
        partition: int | None = None,
        timestamp: int | None = None,
        headers: Sequence[ConnectHeader] = (),
        key_schema: Schema | None = None,
        value_schema: Schema | None = None,
        offset: int | None = None,
        source_partition: Mapping[str, Any] | None = None,
        source_offset: Mapping[str, Any] | None = None,
    ) -> None:
        self.topic = topic
        self.value = value
        self.key = key
        self.partition = partition
        self.timestamp = timestamp
        self.headers = headers
        self.key_schema = key_schema
        self.value_schema = value_schema
        self.offset = offset
        self.source_partition = source_partition
        self.source_offset = source_offset
        self.original_topic = topic
        self.original_partition = partition

    def with_value(self, value: Any, schema: Schema | None = None) -> ConnectRecord:
        """Return a copy with another value, which is schemaless unless `schema` is given."""
        changed = self._copy()
        changed.value, changed.value_schema = value, schema
        return changed

    def with_key(self, key: Any, schema: Schema | None = None) -> ConnectRecord:
        """Return a copy with another key, which is schemaless unless `schema` is given."""
        changed = self._copy()
        changed.key, changed.key_schema = key, schema
        return changed

    def with_topic(self, topic: str) -> ConnectRecord:
        """A copy for another topic."""
        changed = self._copy()
        changed.topic = topic
        return changed

    def with_headers(self, headers: Sequence[ConnectHeader]) -> ConnectRecord:
        """A copy with other headers."""
        changed = self._copy()
        changed.headers = headers
        return changed

    def _copy(self) -> ConnectRecord:
        copied = ConnectRecord.__new__(ConnectRecord)
        copied.topic = self.topic
        copied.value = self.value
        copied.key = self.key
        copied.partition = self.partition
        copied.timestamp = self.timestamp
        copied.headers = self.headers
        copied.key_schema = self.key_schema
        copied.value_schema = self.value_schema
        copied.offset = self.offset
        copied.source_partition = self.source_partition
        copied.source_offset = self.source_offset
        copied.original_topic = self.original_topic
        copied.original_partition = self.original_partition
        return copied

    def _content(self) -> tuple[object, ...]:
        return (*(getattr(self, name) for name in self.__slots__ if name != "headers"), list(self.headers))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ConnectRecord) and self._content() == other._content()

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        given = ", ".join(f"{name}={getattr(self, name)!r}" for name in self.__slots__ if getattr(self, name) not in (None, ()))
        return f"ConnectRecord({given})"
