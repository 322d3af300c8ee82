"""Queries a broker for the last leader epoch and the start and end offsets of its leaderless replicas.

Apache Kafka 4.3 has no request for this (KIP-966 proposes GetReplicaLogInfo), so the query uses two that every broker serves on a follower:

- ListOffsets with the debugging replica id returns the log start and end offsets.
- A Fetch past the log end returns the end offset of its `last_fetched_epoch` as the diverging epoch (KIP-595). A binary search over the
  epochs finds the lowest one that reaches the log end, which is the epoch of the last record. No records are transferred.

Both carry the current leader epoch, so a broker responds only after it has learned that the partition is leaderless and stopped appending.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import DEBUGGING_REPLICA_ID, EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, NO_LEADER_EPOCH
from odradek.base.quick_dataclass import dataclass
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.controller.unclean_recovery import LogEnd, LogQuery
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic

REQUEST_TIMEOUT_S: Final = 5.0
PARTITIONS_PER_REQUEST_MAX: Final = 1_000
_PAST_ANY_LOG_END: Final = 1 << 62


@dataclass(slots=True)
class _EpochSearch:
    """The epochs from `low` up to but excluding `high` are still to be checked. `found` is the best epoch so far."""

    end_offset: int
    low: int
    high: int
    found: int = NO_LEADER_EPOCH

    @property
    def middle(self) -> int:
        return (self.low + self.high) // 2

    def narrow(self, epoch: int, epoch_end_offset: int, log_start_offset: int) -> None:
        """Apply the response for `middle`. `epoch` is -1 if the log has no epoch that high."""
        if epoch == NO_LEADER_EPOCH:
            self.high = self.middle
        elif log_start_offset >= self.end_offset:
            # The log has no records, so an epoch that a leader has opened in it does not count.
            self.high = self.low
        elif epoch_end_offset >= self.end_offset:
            self.found, self.high = epoch, self.middle
        else:
            self.low = self.middle + 1


async def query_log_ends(brokers: BrokerPeers, broker_id: int, queries: Sequence[LogQuery]) -> dict[LogQuery, LogEnd]:
    """Return the log ends that the broker reports. A partition for which it returns an error is omitted.

    Raises:
        OSError, ProtocolViolation: as `BrokerPeers.request`.
    """
    ends: dict[LogQuery, LogEnd] = {}
    for start in range(0, len(queries), PARTITIONS_PER_REQUEST_MAX):
        chunk = queries[start : start + PARTITIONS_PER_REQUEST_MAX]
        offsets = await _offsets(brokers, broker_id, chunk, LATEST_TIMESTAMP)
        start_offsets = await _offsets(brokers, broker_id, list(offsets), EARLIEST_TIMESTAMP) if offsets else {}
        searches = {query: _EpochSearch(offsets[query], 0, query.leader_epoch + 1) for query in start_offsets}
        while searches:
            searches = await _narrow(brokers, broker_id, searches)
            for query, search in searches.items():
                if search.low == search.high:
                    # A log that has lost its first segments in a power loss reports its true start as its end.
                    ends[query] = LogEnd(search.found, search.end_offset, min(start_offsets[query], search.end_offset))
            searches = {query: search for query, search in searches.items() if search.low < search.high}
    return ends


async def _offsets(brokers: BrokerPeers, broker_id: int, queries: Sequence[LogQuery], timestamp: int) -> dict[LogQuery, int]:
    request = ListOffsetsRequest(replica_id=DEBUGGING_REPLICA_ID)
    for of_topic in _by_topic(queries):
        partitions = [
            ListOffsetsPartition(partition_index=query.partition, current_leader_epoch=query.leader_epoch, timestamp=timestamp)
            for query in of_topic
        ]
        request.topics.append(ListOffsetsTopic(name=of_topic[0].topic, partitions=partitions))
    response = await brokers.request(broker_id, ListOffsetsRequest, lambda _: request, ListOffsetsResponse, REQUEST_TIMEOUT_S)
    offsets = {
        (topic.name, partition.partition_index): partition.offset
        for topic in response.topics
        for partition in topic.partitions
        if partition.error_code == ErrorCode.NONE
    }
    return {query: offsets[query.topic, query.partition] for query in queries if (query.topic, query.partition) in offsets}


async def _narrow(brokers: BrokerPeers, broker_id: int, searches: dict[LogQuery, _EpochSearch]) -> dict[LogQuery, _EpochSearch]:
    """Advance every search by one step, and return those that did not fail."""
    request = FetchRequest(max_wait_ms=0, min_bytes=0)
    for of_topic in _by_topic(searches):
        partitions = [
            FetchPartition(
                partition=query.partition,
                current_leader_epoch=query.leader_epoch,
                fetch_offset=_PAST_ANY_LOG_END,
                last_fetched_epoch=searches[query].middle,
            )
            for query in of_topic
        ]
        request.topics.append(FetchTopic(topic_id=of_topic[0].topic_id, partitions=partitions))
    response = await brokers.request(broker_id, FetchRequest, lambda _: request, FetchResponse, REQUEST_TIMEOUT_S)
    results = {(topic.topic_id, partition.partition_index): partition for topic in response.responses for partition in topic.partitions}
    continued = {}
    for query, search in searches.items():
        result = results.get((query.topic_id, query.partition))
        if result is not None and result.error_code in (ErrorCode.NONE, ErrorCode.OFFSET_OUT_OF_RANGE):
            search.narrow(result.diverging_epoch.epoch, result.diverging_epoch.end_offset, result.log_start_offset)
            continued[query] = search
    return continued


def _by_topic(queries: Iterable[LogQuery]) -> Iterable[list[LogQuery]]:
    by_topic: dict[str, list[LogQuery]] = {}
    for query in queries:
        by_topic.setdefault(query.topic, []).append(query)
    return by_topic.values()
