"""How keys and values become bytes, and bytes keys and values.

A function of topic and value is enough for most. Those that want to know more, as `odradek.serde` does, get the record's headers too, and
whether it is a key.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Final, Protocol, final, runtime_checkable

from odradek.base.identifiers import TopicPartition
from odradek.client.errors import ClientError
from odradek.records.record import Header

if TYPE_CHECKING:
    from odradek.client.consumer.core.fetched_part import ConsumerRecord

# The bytes of a key or value of a topic.
Serializer = Callable[[str, Any], bytes | None]
# What the bytes of a key or value are made into.
Deserializer = Callable[[str, bytes | None], Any]
# Both of a record at once; what belongs into the headers is there afterwards.
PairSerializer = Callable[[str, Any, Any, list[Header]], tuple[bytes | None, bytes | None]]


_IS_IN_LOOP: Final[ContextVar[bool]] = ContextVar("odradek_is_in_loop", default=False)


class WouldWait(Exception):
    """A deserializer has to ask another server. The consumer calls it again in a thread, so that heartbeats go on."""


@contextmanager
def without_waiting() -> Iterator[None]:
    """Inside, `check_may_wait` raises."""
    token = _IS_IN_LOOP.set(True)
    try:
        yield
    finally:
        _IS_IN_LOOP.reset(token)


def check_may_wait() -> None:
    """To be called before anything that waits for others; raises WouldWait where an event loop would wait too."""
    if _IS_IN_LOOP.get():
        raise WouldWait


@runtime_checkable
class RecordSerializer(Protocol):
    """Writes keys and values, and may add to the headers."""

    def serialize(self, topic: str, data: Any, *, is_key: bool, headers: list[Header]) -> bytes | None: ...


@runtime_checkable
class RecordDeserializer(Protocol):
    """Reads keys and values, with the headers beside them."""

    def deserialize(self, topic: str, data: bytes | None, *, is_key: bool, headers: Sequence[Header]) -> Any: ...


@final
class UnreadableRecord(ClientError):
    """A deserializer has failed with a record, which is here as it was written; its error is the `__cause__`."""

    def __init__(self, record: ConsumerRecord, cause: Exception) -> None:
        self.partition = TopicPartition(record.topic, record.partition)
        self.record = record
        told = f"offset {record.offset} of {self.partition} cannot be read: {type(cause).__name__}: {cause}"
        super().__init__(f"{told}; `seek` to {record.offset + 1} passes over it")


def pair_serializer(key_serializer: Serializer | RecordSerializer, value_serializer: Serializer | RecordSerializer) -> PairSerializer:
    """One function for keys and values of either kind."""
    key_of, value_of = _serializing(key_serializer, is_key=True), _serializing(value_serializer, is_key=False)
    return lambda topic, key, value, headers: (key_of(topic, key, headers), value_of(topic, value, headers))


def _serializing(serializer: Serializer | RecordSerializer, *, is_key: bool) -> Callable[[str, Any, list[Header]], bytes | None]:
    if isinstance(serializer, RecordSerializer):
        return lambda topic, data, headers: serializer.serialize(topic, data, is_key=is_key, headers=headers)
    return lambda topic, data, headers: serializer(topic, data)


def deserializing(
    deserializer: Deserializer | RecordDeserializer | None, *, is_key: bool
) -> Callable[[str, bytes | None, Sequence[Header]], Any]:
    """One way to call them all; without a deserializer, bytes stay bytes."""
    if deserializer is None:
        return lambda topic, data, headers: data
    if isinstance(deserializer, RecordDeserializer):
        return lambda topic, data, headers: deserializer.deserialize(topic, data, is_key=is_key, headers=headers)
    return lambda topic, data, headers: deserializer(topic, data)
