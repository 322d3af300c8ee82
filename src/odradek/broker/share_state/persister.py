"""Reads and writes the state of share partitions at their coordinators, on this node or another (`DefaultStatePersister.java`).

The coordinator is looked up in the metadata. Calls are retried while it moves, loads or cannot be reached; all five RPCs are idempotent.
A write to a local coordinator needs no task and completes in the same turn. Other writes wait in a queue per share partition, where
consecutive updates are merged into one. They need a task only to retry.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Coroutine, Iterable, Mapping
from functools import partial
from typing import Final, final

from odradek.base.backoff import Backoff
from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import RequestRefused
from odradek.broker.coordinators.parts import CoordinatorParts
from odradek.broker.requests.later import Later
from odradek.broker.share_state import rpcs
from odradek.broker.share_state.remote_calls import StateCall, StateWrite
from odradek.broker.share_state.rpcs import Decide, PartitionData, PartitionResult, StateRpc
from odradek.config.broker.node_settings import NODE_ID
from odradek.controller.topic_names import SHARE_GROUP_STATE_TOPIC
from odradek.coordinator.placement import partition_of
from odradek.coordinator.shard import ACCEPTED, Refusal, Response
from odradek.coordinator.share.state import UNSET, ShareKey, SharePartitionState, StateBatch, StateUpdate, coordinator_key, is_requeue
from odradek.metadata.partition_registration import NO_LEADER
from odradek.protocol.messages import (
    delete_share_group_state,
    initialize_share_group_state,
    read_share_group_state,
    read_share_group_state_summary,
)

log = logging.getLogger(__name__)

# No retry starts later than this after the first attempt. It covers a broker failover, and is below a client's request timeout.
RETRY_MS_MAX: Final = 15_000
BACKOFF_MS: Final = Backoff(20, 500)
RETRIED: Final = frozenset(
    {
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NETWORK_EXCEPTION,
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.REQUEST_TIMED_OUT,
    }
)

Written = Callable[[Refusal | None], None]
_Queue = deque[tuple[StateUpdate, Written]]


@final
class StatePersister:
    """The client of the share coordinators. `decide` is `ShareCoordinator.decide` of this node."""

    def __init__(self, parts: CoordinatorParts, decide: Decide) -> None:
        self._parts = parts
        self._decide = decide
        self._node_id = parts.settings[NODE_ID]
        self._queued_writes: dict[ShareKey, _Queue] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_closed = False

    # For the leader of a share partition

    async def read(self, key: ShareKey, leader_epoch: int) -> SharePartitionState:
        """Return the state epoch, start offset and batches, and fence leaders with a lower epoch.

        Raises:
            RequestRefused: the coordinator's error, or COORDINATOR_NOT_AVAILABLE after the retries.
        """
        # Queued writes come from an earlier load. The read ends the fencing of replaced state, so it must not overtake them.
        while key in self._queued_writes:
            await asyncio.sleep(BACKOFF_MS.first / 1000)
        result = (await self._call(rpcs.READ, {key: read_share_group_state.PartitionData(key.partition, leader_epoch)}))[key]
        if refusal := _refusal_of(result):
            raise RequestRefused(refusal.code, refusal.message)
        batches = rpcs.batches_of(result.state_batches)
        return SharePartitionState(result.state_epoch, result.start_offset, batches, gap_summary=result.gap_summary)

    def write(self, key: ShareKey, update: StateUpdate, then: Written) -> None:
        """Persist `update` after the earlier updates of `key`. `then` receives None or the error, possibly before this method returns.

        After a retriable error, the update may or may not have been persisted.
        """

        def on_response(response: Response) -> None:
            if not isinstance(response, Refusal):
                then(None)
            elif response.code is ErrorCode.NOT_COORDINATOR:
                # All pending writes of the shard fail in order, so they keep their order in the queue.
                self._queue_write(key, update, then)
            else:
                then(Refusal(ErrorCode.COORDINATOR_NOT_AVAILABLE) if response.code in RETRIED else response)

        if key in self._queued_writes or self._decide(
            coordinator_key(key), lambda shard, ticket, now: shard.write(ticket, key, update, now), on_response
        ):
            self._queue_write(key, update, then)

    def _queue_write(self, key: ShareKey, update: StateUpdate, then: Written) -> None:
        if self._is_closed:
            then(Refusal(ErrorCode.COORDINATOR_NOT_AVAILABLE))
            return
        queue = self._queued_writes.setdefault(key, deque())
        queue.append((update, then))
        if len(queue) == 1:
            self._write_next(key, queue)

    def _write_next(self, key: ShareKey, queue: _Queue) -> None:
        """Send the leading updates of the queue, where they stay until they have their result."""
        update, count = _merged(queue)
        started_ms = self._parts.clock.monotonic_ms()

        def on_response(refusal: Refusal | None) -> None:
            if refusal is not None and refusal.code in RETRIED:
                self.spawn(self._write_with_retries(key, update, count, started_ms))
            else:
                self._finish_writes(key, count, refusal)

        broker_id = self._remote_coordinator(key)
        if broker_id is None:
            self.spawn(self._write_with_retries(key, update, count, started_ms))
        else:
            self._parts.channels.send(broker_id, StateWrite(key, update, on_response))

    async def _write_with_retries(self, key: ShareKey, update: StateUpdate, count: int, started_ms: int) -> None:
        refusal: Refusal | None = Refusal(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        try:
            elapsed_ms = self._parts.clock.monotonic_ms() - started_ms
            results = await self._call(rpcs.WRITE, {key: rpcs.write_data(key, update)}, elapsed_ms)
            refusal = _refusal_of(results[key])
        finally:
            self._finish_writes(key, count, refusal)

    def _finish_writes(self, key: ShareKey, count: int, refusal: Refusal | None) -> None:
        queue = self._queued_writes.get(key)
        if queue is None:
            # `close` has failed them.
            return
        for _ in range(count):
            # A callback can queue another update, and must not find the queue empty.
            _notify(queue[0][1], refusal)
            queue.popleft()
        if queue:
            self._write_next(key, queue)
        else:
            del self._queued_writes[key]

    def _fail_queued(self, key: ShareKey) -> None:
        for _, then in self._queued_writes.pop(key, ()):
            _notify(then, Refusal(ErrorCode.COORDINATOR_NOT_AVAILABLE))

    # For the group coordinator

    async def initialize(self, start_offsets: Mapping[ShareKey, int], state_epoch: int) -> dict[ShareKey, Refusal]:
        """Reset share partitions to the given start offsets. Return the errors."""
        data_type = initialize_share_group_state.PartitionData
        calls = {key: data_type(key.partition, state_epoch, offset) for key, offset in start_offsets.items()}
        return _refusals_of(await self._call(rpcs.INITIALIZE, calls))

    async def delete(self, keys: Iterable[ShareKey]) -> dict[ShareKey, Refusal]:
        """Delete the state of share partitions. Return the errors."""
        return _refusals_of(await self._call(rpcs.DELETE, {key: delete_share_group_state.PartitionData(key.partition) for key in keys}))

    async def summarize(self, keys: Iterable[ShareKey]) -> dict[ShareKey, SharePartitionState | Refusal]:
        """Return the state of share partitions, without batches."""
        results = await self._call(rpcs.SUMMARIZE, {key: read_share_group_state_summary.PartitionData(key.partition) for key in keys})
        return {
            key: _refusal_of(it)
            or SharePartitionState(it.state_epoch, it.start_offset, (), it.delivery_complete_count, it.leader_epoch, it.gap_summary)
            for key, it in results.items()
        }

    # Routing and retries

    async def _call(self, rpc: StateRpc, calls: Mapping[ShareKey, PartitionData], elapsed_ms: int = 0) -> dict[ShareKey, PartitionResult]:
        """`elapsed_ms` is the time since an earlier attempt started."""
        results: dict[ShareKey, PartitionResult] = {}
        deadline_ms = self._parts.clock.monotonic_ms() + RETRY_MS_MAX - elapsed_ms
        backoff_ms = BACKOFF_MS.first
        while True:
            for key, later in (await rpcs.start_calls(partial(self._call_once, rpc), calls.items())).items():
                results[key] = await later
            calls = {key: data for key, data in calls.items() if results[key].error_code in RETRIED}
            if not calls or self._is_closed or self._parts.clock.monotonic_ms() >= deadline_ms:
                return results | {key: rpc.failure(key, ErrorCode.COORDINATOR_NOT_AVAILABLE) for key in calls}
            await asyncio.sleep(backoff_ms / 1000)
            backoff_ms = BACKOFF_MS.after(backoff_ms)

    def _call_once(self, rpc: StateRpc, key: ShareKey, data: PartitionData) -> Later[PartitionResult]:
        broker_id = self._remote_coordinator(key)
        if broker_id is None:
            # Without a leader, the local coordinator returns a retriable error.
            return rpc.call_locally(self._decide, key, data)
        later: Later[PartitionResult] = Later()
        if rpc is rpcs.WRITE:
            write = StateWrite(key, rpcs.update_of(data), lambda refusal: later.give(rpc.result(key, refusal or ACCEPTED)))
            self._parts.channels.send(broker_id, write)
        else:
            self._parts.channels.send(broker_id, StateCall(rpc, key, data, later.give))
        return later

    def _remote_coordinator(self, key: ShareKey) -> int | None:
        """The broker that stores the state of `key`, or None if that is this broker or there is none."""
        topic = self._parts.metadata.image.topics.by_name.get(SHARE_GROUP_STATE_TOPIC)
        if topic is None or self._is_closed:
            return None
        leader = topic.partitions[partition_of(coordinator_key(key), len(topic.partitions))].leader
        return None if leader in (self._node_id, NO_LEADER) else leader

    def spawn(self, work: Coroutine[None, None, None]) -> None:
        """Run `work` in the background, at most until the node stops."""
        if self._is_closed:
            work.close()
            return
        task = self._parts.tasks.create_task(work, name="share state")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def close(self) -> None:
        """Fail all pending calls."""
        self._is_closed = True
        for task in self._tasks:
            task.cancel()
        for key in list(self._queued_writes):
            self._fail_queued(key)


def _merged(queue: _Queue) -> tuple[StateUpdate, int]:
    """Merge the leading updates that have the same epochs. Return the result and their number."""
    first = queue[0][0]
    if len(queue) == 1 or is_requeue(first):
        return first, 1
    start_offset = complete_count = UNSET
    batches: list[StateBatch] = []
    count = gap_summary = 0
    for update, _ in queue:
        if (update.state_epoch, update.leader_epoch) != (first.state_epoch, first.leader_epoch) or is_requeue(update):
            break
        start_offset = max(start_offset, update.start_offset)
        complete_count = update.delivery_complete_count
        gap_summary = update.gap_summary
        batches += update.batches
        count += 1
    return StateUpdate(first.state_epoch, first.leader_epoch, start_offset, complete_count, batches, gap_summary), count


def _notify(then: Written, refusal: Refusal | None) -> None:
    try:
        then(refusal)
    except Exception:
        # The other writers must still receive their results.
        log.exception("result of a share state write could not be applied")


def _refusal_of(result: PartitionResult) -> Refusal | None:
    return Refusal(error_entry(result.error_code).code, result.error_message) if result.error_code else None


def _refusals_of(results: Mapping[ShareKey, PartitionResult]) -> dict[ShareKey, Refusal]:
    return {key: refusal for key, result in results.items() if (refusal := _refusal_of(result))}
