"""DeleteRecords (key 21): deletes a partition's records below an offset (KIP-107).

Only the log start offset moves; retention deletes the files later. The new offset is checkpointed before the response is sent, so that the
records stay deleted after a crash. The response also waits for the followers, so that no future leader has the records
(`DelayedDeleteRecords`). Offset -1 means the high watermark. Compact-only topics are rejected because their log holds a table, and internal
topics because the cluster needs them.

Version 2: flexible (KIP-482).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Hashable
from typing import TYPE_CHECKING, Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import StorageFailure
from odradek.base.steps import Steps
from odradek.broker.replicas.log_start_sync import sync_log_starts
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.context import RequestContext
from odradek.broker.requests.slices import Pacer
from odradek.protocol.messages.delete_records import (
    DeleteRecordsPartitionResult,
    DeleteRecordsRequest,
    DeleteRecordsResponse,
    DeleteRecordsTopicResult,
)
from odradek.storage.errors import OffsetOutOfRange

if TYPE_CHECKING:
    from odradek.broker.node import Node

HIGH_WATERMARK: Final = -1
NO_LOW_WATERMARK: Final = -1


def handle(node: Node, request: DeleteRecordsRequest, context: RequestContext) -> DeleteRecordsResponse | Awaitable[DeleteRecordsResponse]:
    """Each partition gets its low watermark, or an error."""
    return node.slices.run(_delete(node, request))


def _delete(node: Node, request: DeleteRecordsRequest) -> Steps[DeleteRecordsResponse | Awaitable[DeleteRecordsResponse]]:
    response = DeleteRecordsResponse()
    deletions: list[_Deletion] = []
    for topic in request.topics:
        result = DeleteRecordsTopicResult(name=topic.name)
        for asked in topic.partitions:
            code, low_watermark = _delete_below(node, topic.name, asked.partition_index, asked.offset)
            outcome = DeleteRecordsPartitionResult(partition_index=asked.partition_index, low_watermark=low_watermark, error_code=code)
            result.partitions.append(outcome)
            partition = node.partitions.get(topic.name, asked.partition_index)
            if code == ErrorCode.NONE and partition is not None:
                offset = partition.log.log_start_offset if asked.offset == HIGH_WATERMARK else asked.offset
                deletions.append(_Deletion(partition, offset, outcome))
            yield
        response.topics.append(result)
    return _when_deleted(node, response, deletions, request.timeout_ms) if deletions else response


@final
class _Deletion:
    """One partition whose deletion below `offset` must reach all live replicas and the ELR."""

    __slots__ = ("_is_over", "offset", "outcome", "partition")

    def __init__(self, partition: Partition, offset: int, outcome: DeleteRecordsPartitionResult) -> None:
        self.partition = partition
        self.offset = offset
        self.outcome = outcome
        self._is_over: asyncio.Future[None] | None = None

    async def wait(self, deadline_ms: int) -> None:
        """Wait for the followers; past the deadline the result is REQUEST_TIMED_OUT."""
        if self.outcome.error_code != ErrorCode.NONE or self.try_complete(self.partition):
            return
        self._is_over = asyncio.get_running_loop().create_future()
        self.partition.park(self, deadline_ms)
        await self._is_over

    def try_complete(self, key: Hashable) -> bool:
        refusal = self.partition.refusal(-1, is_leader_required=True)
        low_watermark = self.partition.low_watermark
        if refusal != ErrorCode.NONE:
            self._end(refusal, NO_LOW_WATERMARK)
        elif low_watermark >= self.offset:
            if self.partition.followers is not None:
                self.partition.followers.in_sync.require_log_start(self.offset)
            self._end(ErrorCode.NONE, low_watermark)
        else:
            return False
        return True

    def expire(self) -> None:
        self._end(ErrorCode.REQUEST_TIMED_OUT, self.outcome.low_watermark)

    def _end(self, code: ErrorCode, low_watermark: int) -> None:
        self.outcome.error_code, self.outcome.low_watermark = code, low_watermark
        if self._is_over is not None and not self._is_over.done():
            self._is_over.set_result(None)


async def _when_deleted(node: Node, response: DeleteRecordsResponse, deletions: list[_Deletion], timeout_ms: int) -> DeleteRecordsResponse:
    """Return the response once neither a crash nor a leader change can restore the deleted records."""
    deadline_ms = node.clock.monotonic_ms() + timeout_ms
    await _make_durable(node, deletions)
    pacer = Pacer(node.slices)
    for deletion in deletions:
        await pacer.pause_if_due()
        await deletion.wait(deadline_ms)
    return response


async def _make_durable(node: Node, deletions: list[_Deletion]) -> None:
    """Checkpoint the log start offsets. Kafka responds first and writes its checkpoint within a minute.

    If the disk is too full for the checkpoint, the records are still deleted and their segments freed, but the result is an error because
    the deletion is not durable yet.
    """
    failed = await sync_log_starts(node.logs, node.pool, (deletion.partition for deletion in deletions))
    for deletion in deletions:
        if deletion.partition in failed:
            deletion.outcome.error_code = ErrorCode.KAFKA_STORAGE_ERROR
            deletion.outcome.low_watermark = NO_LOW_WATERMARK


def _delete_below(node: Node, topic: str, index: int, offset: int) -> tuple[ErrorCode, int]:
    partition = node.partitions.get(topic, index)
    if partition is None:
        return node.partitions.why_absent(topic, index, node.image), NO_LOW_WATERMARK
    refusal = _refusal(partition)
    if refusal == ErrorCode.NONE:
        try:
            if offset < HIGH_WATERMARK:
                return ErrorCode.OFFSET_OUT_OF_RANGE, NO_LOW_WATERMARK
            partition.delete_records_before(partition.high_watermark if offset == HIGH_WATERMARK else offset)
        except OffsetOutOfRange:
            return ErrorCode.OFFSET_OUT_OF_RANGE, NO_LOW_WATERMARK
        except StorageFailure:
            return ErrorCode.KAFKA_STORAGE_ERROR, NO_LOW_WATERMARK
        return ErrorCode.NONE, partition.low_watermark
    return refusal, NO_LOW_WATERMARK


def _refusal(partition: Partition) -> ErrorCode:
    if partition.is_internal:
        return ErrorCode.INVALID_TOPIC_EXCEPTION
    refusal = partition.refusal(-1, is_leader_required=True)
    if refusal != ErrorCode.NONE:
        return refusal
    configuration = partition.log.configuration
    is_only_compacted = configuration.is_compacted and not configuration.is_deleted_by_retention
    return ErrorCode.POLICY_VIOLATION if is_only_compacted or partition.is_read_only else ErrorCode.NONE
