"""Fast paths for the batched requests that brokers send each other: AddPartitionsToTxn from version 4, and WriteTxnMarkers.

All items of a request start in its turn, so they wait for replication concurrently. The handlers of both APIs serve the remaining cases:
denied and very large requests, unknown partitions in a transaction, and markers that repeat a producer or a partition.

mypyc compiles this module.
"""

from __future__ import annotations

from functools import partial
from typing import final

from librt.strings import write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i64

from odradek.base.error_codes import ErrorCode
from odradek.broker.access.frame_checks import FrameChecks
from odradek.broker.access.permissions import ALTER, CLUSTER, Access
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.requests.frame_path import LARGE_REQUEST_SIZE_MIN, FramePath
from odradek.broker.requests.held_response import GatheredResponse
from odradek.broker.transactions.coordinator import TransactionCoordinator
from odradek.broker.transactions.partition_codes import CodeByPartition, write_partition_codes
from odradek.coordinator.shard import Response, code_of
from odradek.coordinator.transaction.producer_requests import JoinedTopic, read_joined_topic
from odradek.coordinator.transaction.transaction import EPOCH_BUMP_VERSION
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.api_keys import ADD_PARTITIONS_TO_TXN, WRITE_TXN_MARKERS
from odradek.protocol.field_versions import WRITE_TXN_MARKERS_TRANSACTION_VERSION_SINCE
from odradek.security.acl import CLUSTER_NAME
from odradek.wire.frame_cursor import FrameCursor
from odradek.wire.frame_writing import finished_frame, flexible_response, write_compact_string, write_length


@final
class _Item:
    """One transaction of either request, and the results of its partitions."""

    __slots__ = (
        "codes",
        "coordinator_epoch",
        "is_commit",
        "is_verify_only",
        "names",
        "producer_epoch",
        "producer_id",
        "topics",
        "transaction_version",
        "transactional_id",
    )

    def __init__(self, transactional_id: str, producer_id: int, producer_epoch: int) -> None:
        self.transactional_id = transactional_id
        self.producer_id = producer_id
        self.producer_epoch = producer_epoch
        self.is_verify_only = False
        self.is_commit = False
        self.coordinator_epoch = 0
        self.transaction_version = 0
        self.topics: list[JoinedTopic] = []
        self.names: list[tuple[str, int]] = []
        self.codes: CodeByPartition = {}

    def read_topics(self, cursor: FrameCursor) -> bool:
        """Returns False if the handler must serve the request, because a list is empty or repeats a topic or partition."""
        for _ in range(cursor.array_length(True)):
            topic = read_joined_topic(cursor, True)
            if topic is None or not topic.indexes:
                return False
            self.topics.append(topic)
            for index in topic.indexes:
                self.names.append((topic.name, index))
        if len(self.names) <= 1:
            return len(self.names) == 1
        return len(set(self.names)) == len(self.names) and len({topic.name for topic in self.topics}) == len(self.topics)

    def set_all(self, code: ErrorCode) -> None:
        for name in self.names:
            self.codes[name] = code


@final
class TransactionChecksPath(FramePath):
    """Adds or verifies partitions for the brokers that lead them (KIP-890)."""

    __slots__ = ("_access", "_metadata", "_transactions")

    def __init__(self, transactions: TransactionCoordinator, metadata: MetadataPublisher, access: Access | None) -> None:
        self._transactions = transactions
        self._metadata = metadata
        self._access = access

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        checks = FrameChecks(self._access, connection)
        if end - start >= LARGE_REQUEST_SIZE_MIN or not checks.is_from_broker():
            return False
        cursor = FrameCursor(data, start, end)
        _, correlation_id = cursor.flexible_header()
        items = _read_checks(cursor)
        if items is None or not self._are_partitions_known(items):
            return False
        checks.audit(data, start, end)
        response = GatheredResponse(connection, lambda: _encode_checks(connection, correlation_id, items))
        for item in items:
            if item.is_verify_only:
                producer = (item.producer_id, item.producer_epoch)
                for name in item.names:
                    item.codes[name] = self._transactions.verify_partition(item.transactional_id, producer, name)
            else:
                self._add(item, response)
        response.finish()
        return True

    def _are_partitions_known(self, items: list[_Item]) -> bool:
        topics = self._metadata.image.topics.by_name
        for item in items:
            for topic in item.topics:
                found = topics.get(topic.name)
                if found is None:
                    return False
                for index in topic.indexes:
                    if index not in found.partitions:
                        return False
        return True

    def _add(self, item: _Item, response: GatheredResponse) -> None:
        name = item.transactional_id
        producer = (item.producer_id, item.producer_epoch)

        def on_decided(result: Response) -> None:
            item.set_all(code_of(result))
            response.finish_part()

        response.expect_part()
        if not self._transactions.decide(
            name,
            lambda shard, ticket, now: shard.add_partitions(ticket, name, producer, frozenset(item.names), EPOCH_BUMP_VERSION, now),
            on_decided,
        ):
            item.set_all(self._transactions.why_inactive(name))
            response.finish_part()


def _read_checks(cursor: FrameCursor) -> list[_Item] | None:
    items: list[_Item] = []
    for _ in range(cursor.array_length(True)):
        transactional_id = cursor.name(True)
        if transactional_id is None:
            return None
        item = _Item(transactional_id, int(cursor.int64()), int(cursor.i16()))
        item.is_verify_only = cursor.i8() != 0
        if not item.read_topics(cursor):
            return None
        cursor.skip_tagged_fields()
        items.append(item)
    cursor.skip_tagged_fields()
    return items


def _encode_checks(connection: FrameConnection, correlation_id: i64, items: list[_Item]) -> bytes:
    out = flexible_response(correlation_id)
    # The throttle time, and no error for the whole request.
    write_i32_be(out, 0)
    write_i16_be(out, 0)
    write_length(out, len(items), True)
    for item in items:
        write_compact_string(out, item.transactional_id)
        write_partition_codes(out, item.topics, item.codes, ADD_PARTITIONS_TO_TXN, connection.on_error)
        out.append(0)
    out.append(0)
    return finished_frame(out)


@final
class MarkersPath(FramePath):
    """Writes the markers of another broker's coordinator, or of an operator who aborts a hanging transaction."""

    __slots__ = ("_access", "_partitions", "_transactions")

    def __init__(self, transactions: TransactionCoordinator, partitions: PartitionRegistry, access: Access | None) -> None:
        self._transactions = transactions
        self._partitions = partitions
        self._access = access

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        checks = FrameChecks(self._access, connection)
        is_allowed = checks.suffices(ALTER, CLUSTER, CLUSTER_NAME) or checks.is_from_broker()
        if end - start >= LARGE_REQUEST_SIZE_MIN or not is_allowed:
            return False
        cursor = FrameCursor(data, start, end)
        version, correlation_id = cursor.flexible_header()
        items = _read_markers(cursor, version)
        if items is None:
            return False
        checks.audit(data, start, end)
        response = GatheredResponse(connection, lambda: _encode_markers(connection, correlation_id, items))
        for item in items:
            for name in item.names:
                self._write(item, name, response)
        response.finish()
        return True

    def _write(self, item: _Item, name: tuple[str, int], response: GatheredResponse) -> None:
        if self._partitions.get(name[0], name[1]) is None:
            item.codes[name] = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            return
        response.expect_part()
        self._transactions.markers.stage(
            name,
            item.producer_id,
            item.producer_epoch,
            item.coordinator_epoch,
            partial(_on_written, item, name, response),
            is_commit=item.is_commit,
            transaction_version=item.transaction_version,
        )


def _on_written(item: _Item, name: tuple[str, int], response: GatheredResponse, code: ErrorCode) -> None:
    item.codes[name] = code
    response.finish_part()


def _read_markers(cursor: FrameCursor, version: i64) -> list[_Item] | None:
    by_producer: dict[int, _Item] = {}
    for _ in range(cursor.array_length(True)):
        item = _Item("", int(cursor.int64()), int(cursor.i16()))
        item.is_commit = cursor.i8() != 0
        if item.producer_epoch < 0 or item.producer_id in by_producer or not item.read_topics(cursor):
            return None
        item.coordinator_epoch = int(cursor.i32())
        if version >= WRITE_TXN_MARKERS_TRANSACTION_VERSION_SINCE:
            item.transaction_version = int(cursor.i8())
        cursor.skip_tagged_fields()
        by_producer[item.producer_id] = item
    cursor.skip_tagged_fields()
    return list(by_producer.values())


def _encode_markers(connection: FrameConnection, correlation_id: i64, items: list[_Item]) -> bytes:
    out = flexible_response(correlation_id)
    write_length(out, len(items), True)
    for item in items:
        write_i64_be(out, item.producer_id)
        write_partition_codes(out, item.topics, item.codes, WRITE_TXN_MARKERS, connection.on_error)
        out.append(0)
    out.append(0)
    return finished_frame(out)
