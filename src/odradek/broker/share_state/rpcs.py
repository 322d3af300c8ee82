"""The five RPCs of the share coordinator. They have the same shape: a group id, topics and partitions, and a result for each partition.

The handlers and the persister both use these descriptions, so that a local call and a remote call give the same result.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, cast

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.identifiers import Uuid
from odradek.broker.requests.later import Later
from odradek.coordinator.shard import Moment, Outcome, Payload, Refusal, Response, Ticket
from odradek.coordinator.share.shard import ShareShard
from odradek.coordinator.share.state import ShareKey, SharePartitionState, StateBatch, StateUpdate, coordinator_key
from odradek.protocol.message import Message
from odradek.protocol.messages import delete_share_group_state as delete
from odradek.protocol.messages import initialize_share_group_state as initialize
from odradek.protocol.messages import read_share_group_state as read
from odradek.protocol.messages import read_share_group_state_summary as summary
from odradek.protocol.messages import write_share_group_state as write

# Each RPC has its own generated `PartitionData` and `PartitionResult` classes, which have no common base.
PartitionData = Any
PartitionResult = Any
# The signature of `ShareCoordinator.decide`.
Decide = Callable[[str, Callable[[ShareShard, Ticket, Moment], Outcome], Callable[[Response], None]], ErrorCode]

# A call to the local coordinator takes about 0.1 ms.
CALLS_PER_TURN_MAX: Final = 50


@dataclass(frozen=True, slots=True, eq=False)
class StateRpc:
    """The message classes of one RPC, and the shard operation that serves one of its partitions."""

    request_type: Any
    topic_data_type: Any
    response_type: Any
    topic_result_type: Any
    partition_result_type: Any
    operation: Callable[[ShareShard, Ticket, ShareKey, PartitionData, Moment], Outcome]

    def request(self, group_id: str, partitions: Iterable[tuple[ShareKey, PartitionData]]) -> Message:
        topics = [self.topic_data_type(topic_id, listed) for topic_id, listed in _by_topic(partitions).items()]
        return cast(Message, self.request_type(group_id, topics))

    def failure(self, key: ShareKey, code: ErrorCode, message: str | None = None) -> PartitionResult:
        return self.partition_result_type(key.partition, code, message or error_entry(code).sentence)

    def call_locally(self, decide: Decide, key: ShareKey, data: PartitionData) -> Later[PartitionResult]:
        """Run the operation on this node's coordinator."""
        later: Later[PartitionResult] = Later()
        code = decide(
            coordinator_key(key),
            lambda shard, ticket, now: self.operation(shard, ticket, key, data, now),
            lambda response: later.give(self.result(key, response)),
        )
        if code is not ErrorCode.NONE:
            later.give(self.failure(key, code))
        return later

    async def serve(self, decide: Decide, request: Any) -> Message:
        """Serve a request from another broker. As in Kafka, an empty group id or partition list gets an empty response."""
        is_empty = self is not INITIALIZE and not all(topic.partitions for topic in request.topics)
        if is_empty or not request.group_id:
            return cast(Message, self.response_type())
        requested = [
            (ShareKey(request.group_id, topic.topic_id, data.partition), data) for topic in request.topics for data in topic.partitions
        ]
        calls = await start_calls(partial(self.call_locally, decide), requested)
        results = _by_topic([(key, await later) for key, later in calls.items()])
        return cast(Message, self.response_type([self.topic_result_type(topic_id, listed) for topic_id, listed in results.items()]))

    def result(self, key: ShareKey, response: Response) -> PartitionResult:
        if isinstance(response, Refusal):
            return self.failure(key, response.code, response.message)
        result = self.partition_result_type(key.partition)
        if isinstance(response, Payload):
            state = cast(SharePartitionState, response.value)
            result.state_epoch, result.start_offset = state.state_epoch, state.start_offset
            result.gap_summary = state.gap_summary
            if self is READ:
                result.state_batches = [read.StateBatch(*batch) for batch in state.batches]
            else:
                result.leader_epoch, result.delivery_complete_count = state.leader_epoch, state.delivery_complete_count
        return result


async def start_calls(
    start: Callable[[ShareKey, PartitionData], Later[PartitionResult]], calls: Iterable[tuple[ShareKey, PartitionData]]
) -> dict[ShareKey, Later[PartitionResult]]:
    """Start the calls in order, `CALLS_PER_TURN_MAX` in each turn."""
    started = {}
    for number, (key, data) in enumerate(calls):
        if number and number % CALLS_PER_TURN_MAX == 0:
            await asyncio.sleep(0)
        started[key] = start(key, data)
    return started


def batches_of(listed: Iterable[read.StateBatch | write.StateBatch]) -> tuple[StateBatch, ...]:
    return tuple(StateBatch(it.first_offset, it.last_offset, it.delivery_state, it.delivery_count) for it in listed)


def _by_topic(partitions: Iterable[tuple[ShareKey, object]]) -> Mapping[Uuid, list[object]]:
    by_topic: dict[Uuid, list[object]] = {}
    for key, item in partitions:
        by_topic.setdefault(key.topic_id, []).append(item)
    return by_topic


def update_of(data: write.PartitionData) -> StateUpdate:
    batches = batches_of(data.state_batches)
    return StateUpdate(data.state_epoch, data.leader_epoch, data.start_offset, data.delivery_complete_count, batches, data.gap_summary)


def write_data(key: ShareKey, update: StateUpdate) -> write.PartitionData:
    """The inverse of `update_of`."""
    batches = [write.StateBatch(*batch) for batch in update.batches]
    return write.PartitionData(
        key.partition,
        update.state_epoch,
        update.leader_epoch,
        update.start_offset,
        update.delivery_complete_count,
        batches,
        update.gap_summary,
    )


INITIALIZE: Final = StateRpc(
    initialize.InitializeShareGroupStateRequest,
    initialize.InitializeStateData,
    initialize.InitializeShareGroupStateResponse,
    initialize.InitializeStateResult,
    initialize.PartitionResult,
    lambda shard, ticket, key, data, now: shard.initialize(ticket, key, data.state_epoch, data.start_offset, now),
)
READ: Final = StateRpc(
    read.ReadShareGroupStateRequest,
    read.ReadStateData,
    read.ReadShareGroupStateResponse,
    read.ReadStateResult,
    read.PartitionResult,
    lambda shard, ticket, key, data, now: shard.read(ticket, key, data.leader_epoch, now),
)
WRITE: Final = StateRpc(
    write.WriteShareGroupStateRequest,
    write.WriteStateData,
    write.WriteShareGroupStateResponse,
    write.WriteStateResult,
    write.PartitionResult,
    lambda shard, ticket, key, data, now: shard.write(ticket, key, update_of(data), now),
)
DELETE: Final = StateRpc(
    delete.DeleteShareGroupStateRequest,
    delete.DeleteStateData,
    delete.DeleteShareGroupStateResponse,
    delete.DeleteStateResult,
    delete.PartitionResult,
    lambda shard, ticket, key, data, now: shard.delete(ticket, key),
)
SUMMARIZE: Final = StateRpc(
    summary.ReadShareGroupStateSummaryRequest,
    summary.ReadStateSummaryData,
    summary.ReadShareGroupStateSummaryResponse,
    summary.ReadStateSummaryResult,
    summary.PartitionResult,
    lambda shard, ticket, key, data, now: shard.summarize(ticket, key),
)
