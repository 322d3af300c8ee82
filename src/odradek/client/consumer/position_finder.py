"""Finds where a consumer starts to read: at the committed offset, or by `auto.offset.reset`. Also looks offsets up by time.

Committed offsets are always read as stable (KIP-447): a new owner waits for a transaction of the previous owner that is still open.
Each partition gets its position as soon as it is known, so one that is missing or has no leader does not hold up the others.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, ZERO_UUID, TopicPartition
from odradek.client.admin.core.current_offsets import FetchOffsetsAsMember
from odradek.client.admin.core.offset_calls import UNKNOWN_OFFSET, CommittedByPartition, ListOffsets
from odradek.client.connection.core.keyed_call import ApiResult, Ask
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.consumer.core.positions import NO_EPOCH, PartitionState, Positions
from odradek.client.consumer.core.skipped_records import add_skipped, split_note
from odradek.client.consumer.core.truncation import Truncation
from odradek.client.consumer.errors import NoOffset as NoOffset
from odradek.client.consumer.errors import RecordsLost as RecordsLost
from odradek.client.errors import BrokerError, ClientError
from odradek.client.runtime.client_tasks import report_failure
from odradek.config.group.offset_reset import duration_ms
from odradek.protocol.message import Message

log = logging.getLogger("odradek.client")

_BY_DURATION: Final = "by_duration:"
# The pause before a failed lookup is retried.
RETRY_S: Final = 0.1
# A partition may be unknown to the brokers for this long before a poll raises.
UNKNOWN_S_MAX: Final = 5.0
_TOPIC_ERRORS: Final = (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


class _OutOfRange(NamedTuple):
    state: PartitionState
    position: int
    resumed_from: OffsetAndMetadata | None


@final
class PositionFinder:
    """`on_found` is called when a partition gets a position or an error, or needs another lookup."""

    def __init__(
        self,
        positions: Positions,
        requester: Requester,
        group_requester: Requester,
        *,
        group_id: str | None,
        reset: str,
        is_committed_only: bool,
        timeout_s: float,
        on_found: Callable[[], None],
        time_ns: Callable[[], int],
        coordinator_id: Callable[[], int | None] = lambda: None,
        is_tailing: bool = False,
    ) -> None:
        """`coordinator_id` returns the broker at which the consumer is a member, if it is one.

        With `is_tailing`, a partition starts at its end. `reset` then applies only to a position that was deleted.
        """
        # Policies that replace `reset`, by topic.
        self.reset_by_topic: dict[str, str] = {}
        self._coordinator_id = coordinator_id
        self._positions = positions
        self._requester = requester
        self._group_requester = group_requester
        self._group_id = group_id
        self._reset = reset
        self._is_tailing = is_tailing
        self._is_committed_only = is_committed_only
        self._timeout_s = timeout_s
        self._on_found = on_found
        self._time_ns = time_ns
        self._tasks: dict[asyncio.Task[None], None] = {}
        # The lookup that is responsible for each partition. The results of any other lookup are outdated.
        self._lookups: dict[PartitionState, object] = {}
        self._unknown_since_s: dict[TopicPartition, float] = {}
        # The positions that were out of range, until the lookup of the new position has finished.
        self._out_of_range: dict[TopicPartition, _OutOfRange] = {}

    def begin(self) -> None:
        """Start a lookup for the partitions that have neither a position nor a lookup in progress."""
        states = [state for state in self._positions.without_position() if state.error is None and state not in self._lookups]
        if states:
            lookup = object()
            self._lookups |= dict.fromkeys(states, lookup)
            task = asyncio.create_task(self._find(states, lookup), name="positions")
            self._tasks[task] = None
            task.add_done_callback(self._tasks.pop)

    async def close(self) -> None:
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def go_to_committed(self, state: PartitionState) -> None:
        """Drop the position, so that the next poll continues at the committed offset."""
        self._lookups.pop(state, None)
        state.reset(None)
        self._on_found()

    def on_out_of_range(self, partition: TopicPartition) -> None:
        """The position was deleted, or never existed."""
        state = self._positions[partition]
        if state.position is not None and self._reset_policy(partition) != "none":
            self._out_of_range[partition] = _OutOfRange(state, state.position, state.resumed_from)
        self._reset_position(state, f"{partition} no longer has offset {state.position}")

    def on_recreated(self, partition: TopicPartition) -> None:
        """The topic was deleted, and another one has its name. A committed offset cannot be trusted: it may be that of the old topic."""
        state = self._positions[partition]
        log.warning("a topic was recreated; resetting the position", extra={"partition": str(partition), "position": state.position})
        state.high_watermark = state.last_stable_offset = state.start_offset = None
        state.former_topic_ids |= {state.topic_id}
        if self._reset_policy(partition) != "none":
            state.topic_id = ZERO_UUID
        self._reset_position(state, f"the topic of {partition} was deleted and recreated")

    def _reset_position(self, state: PartitionState, reason: str) -> None:
        timestamp = self._reset_timestamp(state.partition, self._time_ns() // 1_000_000)
        if timestamp is None:
            state.error = NoOffset(f"{reason}, and auto.offset.reset is none")
        else:
            self._lookups.pop(state, None)
            state.reset(timestamp)
        self._on_found()

    def on_truncated(self, partition: TopicPartition, truncation: Truncation) -> None:
        """A new leader lacks records that were delivered."""
        state = self._positions[partition]
        if truncation.offset is None:
            self.on_out_of_range(partition)
            return
        if self._reset_policy(partition) == "none":
            state.error = RecordsLost(partition, state.position or 0, truncation.offset)
        else:
            log.warning(
                "records that were read are lost",
                extra={"partition": str(partition), "position": state.position, "next_offset": truncation.offset},
            )
            state.truncated_count += max((state.position or 0) - truncation.offset, 0)
            state.truncate(truncation.offset, truncation.leader_epoch)
        self._on_found()

    async def committed(self, partitions: Collection[TopicPartition]) -> CommittedByPartition:
        """The group's stable offsets of these partitions; empty without a group."""
        if self._group_id is None or not partitions:
            return {}
        # Only these partitions: otherwise an open transaction of any member would delay the response.
        call = FetchOffsetsAsMember(partitions, self._coordinator_id)
        return (await self._group_requester.ask(call, [self._group_id], Deadline.after(self._timeout_s))).single()

    async def offsets_at(self, partitions: Iterable[TopicPartition], timestamp: int) -> dict[TopicPartition, int]:
        """The offset of a timestamp in each partition, or its end offset if no record is that late."""
        found = await self._listed(partitions, timestamp)
        beyond = [partition for partition, offset in found.items() if offset == UNKNOWN_OFFSET]
        return found | (await self._listed(beyond, LATEST_TIMESTAMP) if beyond else {})

    async def _listed(self, partitions: Iterable[TopicPartition], timestamp: int) -> dict[TopicPartition, int]:
        call = ListOffsets(timestamp, isolation_level=int(self._is_committed_only))
        return (await self._requester.ask(call, partitions, Deadline.after(self._timeout_s))).all()

    # One lookup

    async def _find(self, states: Sequence[PartitionState], lookup: object) -> None:
        try:
            try:
                await self._find_committed(states, lookup)
                for timestamp in dict.fromkeys(state.reset_to for state in self._pending(states, lookup)):
                    if timestamp is not None:
                        await self._find_by_time([state for state in self._pending(states, lookup) if state.reset_to == timestamp], lookup)
            except BrokerError as error:
                for state in self._pending(states, lookup):
                    self._fail(state, error)
            except ClientError:
                # The cluster is unreachable. The next poll starts another lookup.
                pass
            except Exception as error:
                failure = report_failure("positions", error)
                for state in self._pending(states, lookup):
                    state.error = failure
            if self._pending(states, lookup) or any(isinstance(state.error, BrokerError) for state in states):
                await asyncio.sleep(RETRY_S)
        finally:
            for state in states:
                if self._lookups.get(state) is lookup:
                    del self._lookups[state]
            self._on_found()

    def _pending(self, states: Iterable[PartitionState], lookup: object) -> list[PartitionState]:
        """The partitions that still wait for this lookup: the application may have moved or lost some."""
        return [
            state
            for state in states
            if self._lookups.get(state) is lookup and self._positions.is_current(state) and not state.has_position and state.error is None
        ]

    async def _find_committed(self, states: Sequence[PartitionState], lookup: object) -> None:
        unknown = [state for state in self._pending(states, lookup) if state.reset_to is None]
        try:
            committed = await self.committed([state.partition for state in unknown])
        except BrokerError as error:
            if error.code not in _TOPIC_ERRORS:
                raise
            await self._isolate_topic_error(unknown, lookup, error)
            return
        now_ms = self._time_ns() // 1_000_000
        for state in self._pending(unknown, lookup):
            if (found := committed.get(state.partition)) is not None:
                state.start_at(found.offset, NO_EPOCH if found.leader_epoch is None else found.leader_epoch)
                metadata, skipped = split_note(found.metadata or "")
                state.resume_from(OffsetAndMetadata(found.offset, metadata))
                # After an aborted transaction, the same gap is found again.
                state.skipped = skipped
            elif state.start_offset is not None:
                state.seek(state.start_offset)
            elif self._is_tailed(state.partition):
                state.reset(LATEST_TIMESTAMP)
            elif (timestamp := self._reset_timestamp(state.partition, now_ms)) is not None:
                state.reset(timestamp)
            else:
                state.error = NoOffset(f"{state.partition} has no committed offset, and auto.offset.reset is none")
        if unknown:
            self._on_found()

    async def _isolate_topic_error(self, states: Sequence[PartitionState], lookup: object, error: BrokerError) -> None:
        """Repeat a failed lookup for each topic, so that the error affects only its own partitions."""
        by_topic: dict[str, list[PartitionState]] = {}
        for state in states:
            by_topic.setdefault(state.partition.topic, []).append(state)
        if len(by_topic) == 1:
            for state in self._pending(states, lookup):
                self._fail(state, error)
            self._on_found()
            return
        for of_topic in by_topic.values():
            await self._find_committed(of_topic, lookup)

    async def _find_by_time(self, states: Sequence[PartitionState], lookup: object) -> None:
        """Look up partitions that have the same `reset_to`."""
        if not states or (timestamp := states[0].reset_to) is None:
            return
        by_partition = {state.partition: state for state in states}

        def take(offsets: dict[TopicPartition, int]) -> None:
            for state in self._pending((by_partition[one] for one in offsets if one in by_partition), lookup):
                self._unknown_since_s.pop(state.partition, None)
                del self._lookups[state]
                if offsets[state.partition] == UNKNOWN_OFFSET:
                    # No record is that late.
                    state.reset(LATEST_TIMESTAMP)
                elif timestamp == EARLIEST_TIMESTAMP and self._tails_from_beyond_end(state, offsets[state.partition]):
                    state.reset(LATEST_TIMESTAMP)
                else:
                    state.start_at(offsets[state.partition])
                    self._report_reset(state, offsets[state.partition])
            if offsets:
                self._on_found()

        call = _ReportingListOffsets(ListOffsets(timestamp, isolation_level=int(self._is_committed_only)), take)
        try:
            refused = (await self._requester.ask(call, by_partition, Deadline.after(self._timeout_s))).refused
        finally:
            # Some broker knows these partitions, even if an isolated one does not.
            for partition in call.lookup.leader_epochs:
                self._unknown_since_s.pop(partition, None)
        for state in self._pending(states, lookup):
            if isinstance(error := refused.get(state.partition), BrokerError):
                self._fail(state, error)

    def _tails_from_beyond_end(self, state: PartitionState, log_start_offset: int) -> bool:
        """A consumer that reads only new records must not read the whole log because its position was past the end."""
        missing = self._out_of_range.get(state.partition)
        return self._is_tailed(state.partition) and missing is not None and missing.state is state and missing.position > log_start_offset

    def _is_tailed(self, partition: TopicPartition) -> bool:
        return self._is_tailing and partition.topic not in self.reset_by_topic

    def _report_reset(self, state: PartitionState, offset: int) -> None:
        """The message has all details, because a program without a logging setup prints nothing else."""
        owner, position, resumed_from = self._out_of_range.pop(state.partition, (None, offset, None))
        if owner is state and position < offset:
            # The finished records that retention has left are still finished.
            state.resumed_from = resumed_from
            state.skipped_count += offset - position
            state.skipped = add_skipped(state.skipped, offset - position, self._time_ns() // 1_000_000)
            log.warning(
                "records were deleted before they were read; skipping offsets %d to %d of %s", position, offset - 1, state.partition
            )
        elif owner is state and position > offset:
            log.warning("the position is past the end of the log; moving from offset %d to %d of %s", position, offset, state.partition)

    def _fail(self, state: PartitionState, error: BrokerError) -> None:
        if error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            # The broker may not have learned of a new partition yet, or may be cut off from the cluster.
            now_s = asyncio.get_running_loop().time()
            self._requester.pool.ask_another()
            if now_s - self._unknown_since_s.setdefault(state.partition, now_s) < UNKNOWN_S_MAX:
                return
            del self._unknown_since_s[state.partition]
            error = BrokerError(error.code, f"the partition {state.partition} does not exist")
        state.error = error

    def _reset_policy(self, partition: TopicPartition) -> str:
        return self.reset_by_topic.get(partition.topic, self._reset)

    def _reset_timestamp(self, partition: TopicPartition, now_ms: int) -> int | None:
        match self._reset_policy(partition):
            case "earliest":
                return EARLIEST_TIMESTAMP
            case "latest":
                return LATEST_TIMESTAMP
            case "none":
                return None
            case text:
                return now_ms - (duration_ms(text.removeprefix(_BY_DURATION)) or 0)


@final
class _ReportingListOffsets:
    """Reports the offsets of each response immediately, while the requester keeps retrying the other partitions."""

    def __init__(self, call: ListOffsets, report: Callable[[dict[TopicPartition, int]], None]) -> None:
        self.lookup = call.lookup
        self._call = call
        self._report = report

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        return self._call.asks(keys)

    def read(self, node_id: int, ask: Ask[TopicPartition], response: Message) -> ApiResult[TopicPartition, int]:
        api_result = self._call.read(node_id, ask, response)
        self._report(api_result.done)
        return api_result
