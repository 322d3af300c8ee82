"""Fast EndTxn and AddPartitionsToTxn parsers that read the frame directly, without the generated codec. Compiled by mypyc.

Requests with a null or oversized name, and all requests that are rejected, are left to the codec and the normal handlers.
"""

from __future__ import annotations

from typing import final

from librt.strings import read_i16_be, read_i32_be, read_i64_be
from mypy_extensions import i64

from odradek.coordinator.transaction.transaction import TopicPartitionName
from odradek.protocol.field_versions import ADD_PARTITIONS_TO_TXN_FLEXIBLE_SINCE, END_TXN_FLEXIBLE_SINCE
from odradek.wire.frame_cursor import CLIENT_ID_POSITION, FrameCursor


@final
class ProducerRequest:
    """The fields common to both requests."""

    __slots__ = ("correlation_id", "producer_epoch", "producer_id", "transactional_id", "version")

    def __init__(self, version: i64, correlation_id: i64, transactional_id: str, producer_id: i64, producer_epoch: i64) -> None:
        self.version = version
        self.correlation_id = correlation_id
        self.transactional_id = transactional_id
        self.producer_id = producer_id
        self.producer_epoch = producer_epoch


@final
class EndRequest:
    """EndTxn."""

    __slots__ = ("is_commit", "producer")

    def __init__(self, producer: ProducerRequest, is_commit: bool) -> None:
        self.producer = producer
        self.is_commit = is_commit


@final
class JoinedTopic:
    """The partitions of one topic. `raw` is the length-prefixed name, as the response echoes it."""

    __slots__ = ("indexes", "name", "raw")

    def __init__(self, name: str, raw: bytes) -> None:
        self.name = name
        self.raw = raw
        self.indexes: list[int] = []


@final
class JoinRequest:
    """A client's AddPartitionsToTxn request (version 0 to 3)."""

    __slots__ = ("producer", "topics")

    def __init__(self, producer: ProducerRequest) -> None:
        self.producer = producer
        self.topics: list[JoinedTopic] = []

    def partitions(self) -> frozenset[TopicPartitionName]:
        return frozenset([(topic.name, index) for topic in self.topics for index in topic.indexes])


def read_end_request(data: bytes, start: i64, end: i64) -> EndRequest | None:
    """Parse the EndTxn request (any version) in `data[start:end]`. Return None if the generated codec must parse it.

    Raises:
        ProtocolViolation: the request is truncated, too long or malformed.
    """
    cursor = FrameCursor(data, start + CLIENT_ID_POSITION, end)
    producer = _read_producer(cursor, start)
    if producer is None:
        return None
    is_commit = data[cursor.take(1)] != 0
    if producer.version >= END_TXN_FLEXIBLE_SINCE:
        cursor.skip_tagged_fields()
    return EndRequest(producer, is_commit)


def read_join_request(data: bytes, start: i64, end: i64) -> JoinRequest | None:
    """Parse the AddPartitionsToTxn request (version 0 to 3) in `data[start:end]`. Return None if the codec must parse it.

    Raises:
        ProtocolViolation: the request is truncated, too long or malformed.
    """
    cursor = FrameCursor(data, start + CLIENT_ID_POSITION, end)
    producer = _read_producer(cursor, start)
    if producer is None:
        return None
    is_flexible = producer.version >= ADD_PARTITIONS_TO_TXN_FLEXIBLE_SINCE
    request = JoinRequest(producer)
    count = cursor.array_length(is_flexible)
    while count > 0:
        topic = read_joined_topic(cursor, is_flexible)
        if topic is None:
            return None
        request.topics.append(topic)
        count -= 1
    if is_flexible:
        cursor.skip_tagged_fields()
    return request if request.topics else None


def _read_producer(cursor: FrameCursor, start: i64) -> ProducerRequest | None:
    version = i64(read_i16_be(cursor.data, start + 2))
    # Both requests become flexible in the same version.
    is_flexible = version >= END_TXN_FLEXIBLE_SINCE
    cursor.skip_client_id()
    if is_flexible:
        cursor.skip_tagged_fields()
    transactional_id = cursor.name(is_flexible)
    if transactional_id is None:
        return None
    producer_id = i64(read_i64_be(cursor.data, cursor.take(8)))
    return ProducerRequest(version, i64(read_i32_be(cursor.data, start + 4)), transactional_id, producer_id, cursor.i16())


def read_joined_topic(cursor: FrameCursor, is_flexible: bool) -> JoinedTopic | None:
    raw_start = cursor.position
    name = cursor.name(is_flexible)
    if name is None:
        return None
    topic = JoinedTopic(name, cursor.data[raw_start : cursor.position])
    count = cursor.array_length(is_flexible)
    while count > 0:
        topic.indexes.append(int(cursor.i32()))
        count -= 1
    if is_flexible:
        cursor.skip_tagged_fields()
    return topic
