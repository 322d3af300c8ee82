"""Serializer and deserializer interfaces for keys and values.

Most are plain functions. `RecordSerializer` and `RecordDeserializer`, which `odradek.serde` implements, also receive the record's headers
and whether the data is a key. The forms of kafka-python, aiokafka and confluent-kafka are adapted here. They are never called with None,
so that a missing key stays missing and a tombstone stays a tombstone.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Final, Protocol, final, runtime_checkable

from odradek.base.dependency_errors import DependencyUnavailable
from odradek.base.dependency_errors import WouldWait as WouldWait
from odradek.base.identifiers import TopicPartition
from odradek.client.errors import ClientError
from odradek.client.producer.core.record_parts import headers_of
from odradek.client.record_types import Value
from odradek.client.serializer_forms import Form, Recognized, recognize
from odradek.client.signatures import is_from
from odradek.records.record import Header

if TYPE_CHECKING:
    from odradek.client.consumer.core.fetched_part import ConsumerRecord


class SerializerObject(Protocol):
    """A `Serializer` of kafka-python."""

    def serialize(self, *arguments: Any, **keywords: Any) -> Any: ...


class DeserializerObject(Protocol[Value]):
    """A `Deserializer` of kafka-python."""

    def deserialize(self, topic: str, headers: Any, data: bytes, /) -> Value: ...


# Takes a topic and a key or value, and returns bytes.
TopicSerializer = Callable[[str, Any], Any]
# A function of (data), (topic, data) or (data, ctx) that returns bytes or text.
Serializer = Callable[..., bytes | bytearray | memoryview | str | None] | SerializerObject
# A function of the same arguments that returns an object.
Deserializer = Callable[..., Value] | DeserializerObject[Value]
# What `deserializing` returns. It takes the topic, the bytes of a key or value, and the record's headers.
FieldDeserializer = Callable[[str, bytes | None, Sequence[Header]], Any]
# Serializes both the key and the value of a record, and may append to its headers.
PairSerializer = Callable[[str, Any, Any, list[Header]], tuple[bytes | None, bytes | None]]

_FORMS_WITH_HEADERS: Final = (Form.RECORD, Form.METHOD_WITH_HEADERS, Form.DATA_AND_CONTEXT)
# The registry's responses for an unknown, incompatible or invalid schema.
_RECORD_FAULT_STATUSES: Final = (404, 409, 422)
IS_IN_LOOP: Final[ContextVar[bool]] = ContextVar("odradek_is_in_loop", default=False)


@contextmanager
def without_waiting() -> Iterator[None]:
    """Make `check_may_wait` raise within this context."""
    token = IS_IN_LOOP.set(True)
    try:
        yield
    finally:
        IS_IN_LOOP.reset(token)


def check_may_wait() -> None:
    """Call this before a blocking operation. Raises WouldWait if the operation would block the event loop."""
    if IS_IN_LOOP.get():
        raise WouldWait


@runtime_checkable
class RecordSerializer(Protocol):
    """Serializes keys and values, and may add headers."""

    def serialize(self, topic: str, data: Any, *, is_key: bool, headers: list[Header]) -> bytes | None: ...


@runtime_checkable
class RecordDeserializer(Protocol[Value]):
    """Deserializes keys and values, with access to the record's headers."""

    def deserialize(self, topic: str, data: bytes | None, *, is_key: bool, headers: Sequence[Header]) -> Value: ...


@final
class UnreadableRecord(ClientError):
    """A deserializer failed. `record` is the raw record, and `__cause__` is the deserializer's error."""

    def __init__(self, record: ConsumerRecord, cause: Exception, *, advice: str | None = None) -> None:
        self.partition = TopicPartition(record.topic, record.partition)
        self.record = record
        told = f"offset {record.offset} of {self.partition} cannot be read: {type(cause).__name__}: {cause}"
        super().__init__(f"{told}; " + (advice or f"`seek` to {record.offset + 1} to skip it"))


def function_serializer(serializer: Serializer | RecordSerializer, argument: str) -> TopicSerializer | None:
    """Adapt a serializer to a function of the topic and the data, which is the fastest form. Return None if it needs the headers.

    Raises:
        Misuse: the serializer has no known form. The message calls it `argument`.
    """
    recognized = recognize(serializer, "serialize", argument)
    return None if recognized.form in _FORMS_WITH_HEADERS else _without_headers(recognized)


def pair_serializer(
    key_serializer: Serializer | RecordSerializer | None, value_serializer: Serializer | RecordSerializer | None
) -> PairSerializer:
    """Combine a key serializer and a value serializer, of any form, into one function."""
    key_of = serializing(key_serializer, is_key=True)
    value_of = serializing(value_serializer, is_key=False)
    return lambda topic, key, value, headers: (key_of(topic, key, headers), value_of(topic, value, headers))


def serializing(
    serializer: Serializer | RecordSerializer | None, *, is_key: bool, argument: str | None = None
) -> Callable[[str, Any, list[Header]], Any]:
    """Adapt any form of serializer to one signature. Without a serializer, the data is returned unchanged. Raises Misuse."""
    if serializer is None:
        return lambda topic, data, headers: data
    argument = argument or f"{_field(is_key)}_serializer"
    recognized = recognize(serializer, "serialize", argument)
    function, form = recognized.function, recognized.form
    if form is Form.RECORD:
        return lambda topic, data, headers: function(topic, data, is_key=is_key, headers=headers)
    if form not in _FORMS_WITH_HEADERS:
        plain = _without_headers(recognized)
        return lambda topic, data, headers: plain(topic, data)
    call = _with_headers(recognized, is_key=is_key)

    def serialize(topic: str, data: Any, headers: list[Header]) -> Any:
        serialized = call(topic, data, headers)
        if headers:
            # The serializers of other libraries append plain tuples.
            headers[:] = headers_of(headers)
        return serialized

    return serialize


def deserializing(
    deserializer: Deserializer | RecordDeserializer | None, *, is_key: bool, argument: str | None = None
) -> FieldDeserializer:
    """Adapt any form of deserializer to one signature. Without a deserializer, the bytes are returned unchanged. Raises Misuse."""
    if deserializer is None:
        return lambda topic, data, headers: data
    argument = argument or f"{_field(is_key)}_deserializer"
    recognized = recognize(deserializer, "deserialize", argument)
    function, form = recognized.function, recognized.form
    if form is Form.RECORD:
        return lambda topic, data, headers: function(topic, data, is_key=is_key, headers=headers)
    if form is Form.DATA:
        return lambda topic, data, headers: None if data is None else function(data)
    if form is Form.TOPIC_AND_DATA:
        return lambda topic, data, headers: function(topic, data)
    if form not in _FORMS_WITH_HEADERS:
        plain = _without_headers(recognized)
        return lambda topic, data, headers: plain(topic, data)
    call = _with_headers(recognized, is_key=is_key)
    # Any call may send a blocking request.
    may_wait = _uses_confluent_registry(function)

    def deserialize(topic: str, data: bytes | None, headers: Sequence[Header]) -> Any:
        if may_wait:
            check_may_wait()
        return call(topic, data, list(headers))

    return deserialize


def _field(is_key: bool) -> str:
    return "key" if is_key else "value"


def _without_headers(recognized: Recognized) -> TopicSerializer:
    function, form = recognized.function, recognized.form
    if form is Form.TOPIC_AND_DATA:
        return function
    if form is Form.DATA:
        return lambda topic, data: None if data is None else function(data)
    return lambda topic, data: None if data is None else function(topic, data)


def _with_headers(recognized: Recognized, *, is_key: bool) -> Callable[[str, Any, list[Header]], Any]:
    function, form = recognized.function, recognized.form
    if form is Form.METHOD_WITH_HEADERS:
        return lambda topic, data, headers: None if data is None else function(topic, headers, data)
    # A program that has not imported confluent-kafka needs only the attributes of its context.
    confluent = sys.modules.get("confluent_kafka.serialization")
    context = _SerializationContext if confluent is None else confluent.SerializationContext
    field = _field(is_key) if confluent is None else confluent.MessageField(_field(is_key))
    uses_registry = _uses_confluent_registry(function)

    def call_with_context(topic: str, data: Any, headers: list[Header]) -> Any:
        try:
            return None if data is None else function(data, context(topic, field, headers))
        except Exception as error:
            if uses_registry and _is_registry_outage(error):
                raise DependencyUnavailable(f"the schema registry is unavailable: {error}") from error
            raise

    return call_with_context


def _uses_confluent_registry(function: object) -> bool:
    return is_from(function, "confluent_kafka.schema_registry")


def _is_registry_outage(error: Exception) -> bool:
    """Whether Confluent's client could not reach the registry or was denied access."""
    status = getattr(error, "http_status_code", None)
    if status is not None:
        return status not in _RECORD_FAULT_STATUSES
    return isinstance(error, ConnectionError | TimeoutError) or is_from(error, "httpx") or is_from(error, "httpx2")


class _SerializationContext:
    """Not a tuple or a dataclass, so that a function that mistakes it for the data cannot encode it as JSON."""

    def __init__(self, topic: str, field: str, headers: list[Header]) -> None:
        self.topic = topic
        self.field = field
        self.headers = headers
