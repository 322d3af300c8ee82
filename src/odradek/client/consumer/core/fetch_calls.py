"""Fetch requests to partition leaders, and their results: record batches and the aborted transactions among them."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from enum import IntEnum
from itertools import groupby
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.offset_calls import AT_LEADER
from odradek.client.connection.core.keyed_call import ApiResult, Ask, Findings
from odradek.client.connection.core.lookups import LeaderLookup
from odradek.protocol.field_versions import FETCH_TOPIC_TOPIC_UNTIL
from odradek.protocol.message import Message
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.records.header import CURRENT_MAGIC, MAGIC_POSITION, batch_size_at, parse_header
from odradek.records.legacy import legacy_header
from odradek.records.visibility import AbortedProducer

# `max.partition.fetch.bytes`: large enough to make the round-trip time negligible.
PARTITION_BYTES_MAX: Final = 8 << 20
# `fetch.max.bytes` of Kafka's consumer.
RESPONSE_BYTES_MAX: Final = 50 << 20
# `fetch.max.wait.ms`: how long a leader may wait for the first record.
WAIT_MS_MAX: Final = 500


class IsolationLevel(IntEnum):
    """The values of `isolation.level`."""

    READ_UNCOMMITTED = 0
    READ_COMMITTED = 1


@final
@dataclass(frozen=True, slots=True)
class FetchedBatches:
    """Complete batches of one partition. The first may start before the requested offset. The next fetch starts at `next_offset`."""

    batches: bytes
    aborted: tuple[AbortedProducer, ...]
    next_offset: int


@final
class RememberedLeaders:
    """Caches partition leaders across fetches. A leader is looked up again after a failed fetch."""

    def __init__(self) -> None:
        self._lookup = LeaderLookup()
        self._node_by_partition: dict[TopicPartition, int] = {}

    def fixed(self, key: TopicPartition) -> int | None:
        # The entry is removed, so the same leader is reused only if it has responded in the meantime.
        return self._node_by_partition.pop(key, None)

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        return self._lookup.asks(keys)

    def read(self, ask: Ask[TopicPartition], response: Message) -> Findings[TopicPartition]:
        return self._lookup.read(ask, response)

    def responded(self, key: TopicPartition, node_id: int) -> None:
        """Cache the leader that returned records for a partition."""
        self._node_by_partition[key] = node_id


@final
class FetchBatches:
    """Fetches batches from a given offset of each partition. A partition that returns no batch is fetched again."""

    def __init__(
        self,
        offsets: Mapping[TopicPartition, int],
        leaders: RememberedLeaders,
        isolation_level: IsolationLevel,
        partition_bytes_max: int = PARTITION_BYTES_MAX,
    ) -> None:
        self.lookup = leaders
        self._offsets = offsets
        self._isolation_level = isolation_level
        self._partition_bytes_max = partition_bytes_max

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        partitions = sorted(keys)
        topics = [
            FetchTopic(
                topic=name,
                partitions=[
                    FetchPartition(partition=one.partition, fetch_offset=self._offsets[one], partition_max_bytes=self._partition_bytes_max)
                    for one in members
                ],
            )
            for name, members in groupby(partitions, key=lambda one: one.topic)
        ]
        request = FetchRequest(
            max_wait_ms=WAIT_MS_MAX, min_bytes=1, max_bytes=RESPONSE_BYTES_MAX, isolation_level=self._isolation_level, topics=topics
        )
        yield Ask(request, FetchResponse, partitions, version_max=FETCH_TOPIC_TOPIC_UNTIL)

    def read(self, node_id: int, ask: Ask[TopicPartition], response: Message) -> ApiResult[TopicPartition, FetchedBatches]:
        assert isinstance(response, FetchResponse)
        api_result: ApiResult[TopicPartition, FetchedBatches] = ApiResult()
        if response.error_code != ErrorCode.NONE:
            for partition in ask.keys:
                api_result.add_error(partition, response.error_code, None, AT_LEADER)
        for topic in response.responses:
            for found in topic.partitions:
                partition = TopicPartition(topic.topic, found.partition_index)
                if found.error_code != ErrorCode.NONE:
                    api_result.add_error(partition, found.error_code, None, AT_LEADER)
                    continue
                batches = bytes(found.records or b"")
                next_offset = offset_behind(batches)
                if next_offset is not None:
                    aborted = tuple(AbortedProducer(one.first_offset, one.producer_id) for one in found.aborted_transactions or ())
                    api_result.done[partition] = FetchedBatches(batches, aborted, next_offset)
                    self.lookup.responded(partition, node_id)
        return api_result


def offset_behind(batches: bytes) -> int | None:
    """The offset after the last complete batch, or None if no batch is complete."""
    last, position, end = -1, 0, len(batches)
    while (size := batch_size_at(batches, position, end)) > 0:
        last, position = position, position + size
    if last < 0:
        return None
    is_current = batches[last + MAGIC_POSITION] == CURRENT_MAGIC
    return (parse_header(batches, last) if is_current else legacy_header(batches, last)).next_offset()
