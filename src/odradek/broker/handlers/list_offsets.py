"""ListOffsets (key 2): looks up a partition's offset for a timestamp, or its earliest or latest offset.

Negative timestamps are special. -1 is the high watermark for a consumer (the last stable offset with read_committed), and the log end
offset for a replica. -4, -5 and -6 concern tiered storage; without it, -5 and -6 find nothing. Other timestamps are looked up in the log,
ignoring records that a consumer cannot read yet. If the log starts in remote storage, threads search it there; after the request's timeout,
or `remote.list.offsets.request.timeout.ms`, the result is REQUEST_TIMED_OUT.

As in Kafka, -3 finds the largest timestamp in the local segments. `fetch.offsets_path` serves most requests for -1 and -2.

A new leader may not know how much of its log is committed. Until its high watermark reaches the start of its leader epoch, consumers get a
retriable error (KIP-207).

Version 2: the request has an isolation level.
Version 4: the request can carry the client's current leader epoch, and the response has the offset's leader epoch.
Version 5: the retriable error is OFFSET_NOT_AVAILABLE instead of LEADER_NOT_AVAILABLE.
Version 6: flexible (KIP-482).
Version 7: -3 is the offset with the largest timestamp.
Version 8: -4 is the leader's local log start offset.
Version 9: -5 is the last offset in tiered storage.
Version 10: the request has a timeout, for tiered storage.
Version 11: -6 is the first offset that is not in tiered storage yet.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError, OversizedRecord, StorageFailure
from odradek.base.identifiers import (
    CONSUMER_REPLICA_ID,
    DEBUGGING_REPLICA_ID,
    EARLIEST_LOCAL_TIMESTAMP,
    EARLIEST_PENDING_UPLOAD_TIMESTAMP,
    EARLIEST_TIMESTAMP,
    LATEST_TIERED_TIMESTAMP,
    LATEST_TIMESTAMP,
    MAX_TIMESTAMP,
    NO_LEADER_EPOCH,
    NO_OFFSET,
    NO_TIMESTAMP,
)
from odradek.base.steps import Steps
from odradek.broker.fetch import local_times
from odradek.broker.fetch.plan import READ_COMMITTED
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.context import RequestContext
from odradek.broker.requests.slices import Pacer
from odradek.config.broker.remote_settings import REMOTE_LIST_OFFSETS_REQUEST_TIMEOUT_MS
from odradek.protocol.field_versions import LIST_OFFSETS_LEADER_EPOCH_SINCE
from odradek.protocol.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsPartitionResponse,
    ListOffsetsRequest,
    ListOffsetsResponse,
    ListOffsetsTopicResponse,
)
from odradek.storage.log.log import Log
from odradek.storage.segment.segment import TimestampAt

if TYPE_CHECKING:
    from odradek.broker.node import Node

log = logging.getLogger(__name__)

# The first request version that supports each special timestamp.
VERSION_MIN_BY_NAME: Final[Mapping[int, int]] = MappingProxyType(
    {
        LATEST_TIMESTAMP: 1,
        EARLIEST_TIMESTAMP: 1,
        MAX_TIMESTAMP: 7,
        EARLIEST_LOCAL_TIMESTAMP: 8,
        LATEST_TIERED_TIMESTAMP: 9,
        EARLIEST_PENDING_UPLOAD_TIMESTAMP: 11,
    }
)
OFFSET_NOT_AVAILABLE_VERSION_MIN: Final = 5

NOWHERE: Final = TimestampAt(NO_TIMESTAMP, NO_OFFSET, NO_LEADER_EPOCH)


@dataclass(frozen=True, slots=True)
class _Search:
    """A timestamp lookup that needs remote storage or a scan. `outcome` is filled in when it completes."""

    partition: Partition
    timestamp: int
    outcome: ListOffsetsPartitionResponse


def handle(node: Node, request: ListOffsetsRequest, context: RequestContext) -> ListOffsetsResponse | Awaitable[ListOffsetsResponse]:
    """Return an offset or an error for each partition."""
    return node.slices.run(_look_up(node, request, context))


def _look_up(
    node: Node, request: ListOffsetsRequest, context: RequestContext
) -> Steps[ListOffsetsResponse | Awaitable[ListOffsetsResponse]]:
    asked: Counter[tuple[str, int]] = Counter()
    for topic in request.topics:
        asked.update((topic.name, partition.partition_index) for partition in topic.partitions)
        yield
    response = ListOffsetsResponse()
    searches: list[_Search] = []
    for topic in request.topics:
        partitions = []
        # As in Kafka, a duplicate partition gets a single error.
        for question in {question.partition_index: question for question in topic.partitions}.values():
            if asked[topic.name, question.partition_index] > 1:
                found: TimestampAt | ErrorCode | Partition = ErrorCode.INVALID_REQUEST
            elif question.timestamp < 0 and context.api_version < VERSION_MIN_BY_NAME.get(question.timestamp, 1 << 15):
                found = ErrorCode.UNSUPPORTED_VERSION
            else:
                found = _find(node, topic.name, question, request)
            if isinstance(found, Partition):
                outcome = _response(question.partition_index, ErrorCode.REQUEST_TIMED_OUT, context.api_version)
                searches.append(_Search(found, question.timestamp, outcome))
            else:
                outcome = _response(question.partition_index, found, context.api_version)
            partitions.append(outcome)
            yield
        response.topics.append(ListOffsetsTopicResponse(name=topic.name, partitions=partitions))
    return _when_found(node, request, response, searches, context.api_version) if searches else response


def _find(node: Node, topic: str, question: ListOffsetsPartition, request: ListOffsetsRequest) -> TimestampAt | ErrorCode | Partition:
    """Look up the offset. Returns the partition itself if the lookup needs threads."""
    partition = node.partitions.get(topic, question.partition_index)
    if partition is None:
        return node.partitions.why_absent(topic, question.partition_index, node.image)
    refusal = partition.refusal(question.current_leader_epoch, is_leader_required=request.replica_id != DEBUGGING_REPLICA_ID)
    if refusal != ErrorCode.NONE:
        return refusal
    held = partition.log
    try:
        if question.timestamp == LATEST_TIMESTAMP:
            return _latest(partition, request)
        named = _offset_with_name(held, question.timestamp)
        if named is not None:
            return named
        if not held.is_time_index_complete:
            return partition
        if question.timestamp == MAX_TIMESTAMP:
            return _if_visible(partition, held.offset_of_max_timestamp(), request)
        if node.remote_times is not None and held.log_start_offset < held.local_log_start_offset:
            return partition
        return _if_visible(partition, held.offset_for_timestamp(question.timestamp), request)
    except StorageFailure:
        return ErrorCode.KAFKA_STORAGE_ERROR
    except OversizedRecord as error:
        _report_failure(partition, error)
        return ErrorCode.INVALID_RECORD


def _latest(partition: Partition, request: ListOffsetsRequest) -> TimestampAt | ErrorCode:
    if request.replica_id == CONSUMER_REPLICA_ID and not partition.is_end_known:
        return ErrorCode.OFFSET_NOT_AVAILABLE
    if request.replica_id == DEBUGGING_REPLICA_ID and partition.log.hole_offset is not None:
        # Unclean recovery compares this offset across replicas. Records after a gap that a power loss has left must not count.
        return TimestampAt(NO_TIMESTAMP, partition.log.hole_offset, partition.leader_epoch)
    return TimestampAt(NO_TIMESTAMP, _end(partition, request), partition.leader_epoch)


def _offset_with_name(held: Log, name: int) -> TimestampAt | None:
    """Resolve a special timestamp whose result is the same for all readers. Returns None for any other timestamp."""
    if name == EARLIEST_TIMESTAMP:
        return held.earliest()
    is_tiered = held.configuration.remote_storage_enable
    if name == EARLIEST_LOCAL_TIMESTAMP:
        return held.earliest_local() if is_tiered else held.earliest()
    if name == LATEST_TIERED_TIMESTAMP:
        return held.latest_remote() if is_tiered else NOWHERE
    if name == EARLIEST_PENDING_UPLOAD_TIMESTAMP:
        return held.earliest_pending_upload() if is_tiered else NOWHERE
    return None


def _if_visible(partition: Partition, found: TimestampAt | None, request: ListOffsetsRequest) -> TimestampAt | ErrorCode:
    """Return `found` if the client may read that offset, and otherwise an error or an empty result."""
    if found is not None and found.offset < _end(partition, request):
        return found
    if request.replica_id == CONSUMER_REPLICA_ID and not partition.is_end_known:
        return ErrorCode.OFFSET_NOT_AVAILABLE
    return NOWHERE


def _end(partition: Partition, request: ListOffsetsRequest) -> int:
    """Return the end offset that is visible to the client."""
    if request.replica_id != CONSUMER_REPLICA_ID:
        return partition.log.log_end_offset
    return partition.consumer_end(request.isolation_level == READ_COMMITTED)


async def _when_found(
    node: Node, request: ListOffsetsRequest, response: ListOffsetsResponse, searches: Sequence[_Search], version: int
) -> ListOffsetsResponse:
    """Return the response once the lookups have completed or timed out."""
    timeout_ms = request.timeout_ms if request.timeout_ms > 0 else node.configuration[REMOTE_LIST_OFFSETS_REQUEST_TIMEOUT_MS]
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_ms / 1000):
            pacer = Pacer(node.slices)
            await asyncio.gather(*(_search(node, request, search, version, pacer) for search in searches))
    return response


async def _search(node: Node, request: ListOffsetsRequest, search: _Search, version: int, pacer: Pacer) -> None:
    await pacer.pause_if_due()
    times, partition = node.remote_times, search.partition
    found: TimestampAt | ErrorCode
    is_leader_required = request.replica_id != DEBUGGING_REPLICA_ID
    # The partition may have been closed since an earlier slice found it.
    refusal = partition.refusal(-1, is_leader_required=is_leader_required)
    if refusal != ErrorCode.NONE:
        _fill(search.outcome, refusal, version)
        return
    try:
        if search.timestamp == MAX_TIMESTAMP:
            record = await local_times.first_with_max_timestamp(partition.log, node.pool)
        elif times is None:
            record = await local_times.first_at_or_after(partition.log, search.timestamp, node.pool)
        else:
            record = await times.first_at_or_after(partition, search.timestamp, node.pool)
        refusal = partition.refusal(-1, is_leader_required=is_leader_required)
        found = _if_visible(partition, record, request) if refusal == ErrorCode.NONE else refusal
    except StorageFailure:
        found = ErrorCode.KAFKA_STORAGE_ERROR
    except OdradekError as error:
        _report_failure(partition, error)
        found = ErrorCode.INVALID_RECORD if isinstance(error, OversizedRecord) else ErrorCode.UNKNOWN_SERVER_ERROR
    _fill(search.outcome, found, version)


def _report_failure(partition: Partition, error: OdradekError) -> None:
    log.warning("timestamp lookup failed", extra={"partition": str(partition.topic_partition), "reason": str(error)})


def _response(index: int, found: TimestampAt | ErrorCode, version: int) -> ListOffsetsPartitionResponse:
    response = ListOffsetsPartitionResponse(partition_index=index)
    _fill(response, found, version)
    return response


def _fill(response: ListOffsetsPartitionResponse, found: TimestampAt | ErrorCode, version: int) -> None:
    if isinstance(found, ErrorCode):
        if found == ErrorCode.OFFSET_NOT_AVAILABLE and version < OFFSET_NOT_AVAILABLE_VERSION_MIN:
            found = ErrorCode.LEADER_NOT_AVAILABLE
        response.error_code = found
        return
    response.error_code, response.timestamp, response.offset = ErrorCode.NONE, found.timestamp, found.offset
    if version >= LIST_OFFSETS_LEADER_EPOCH_SINCE:
        response.leader_epoch = found.leader_epoch
