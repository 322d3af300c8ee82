"""Keeps a consumer within one history of each log.

The consumer collects landmarks as it fetches. A restore closes every connection, and a truncation changes the leader epoch, so a position
is checked once before the first fetch from each `FetchSource`. Records of two histories therefore never follow each other unnoticed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.client.connection.broker_connection import Connection
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.topic_leaders import TopicLeaders
from odradek.client.consumer.core.fetched_part import FetchedPart
from odradek.client.consumer.core.positions import PartitionState, Positions
from odradek.client.history.checking import check_once
from odradek.client.history.core.position import LogPosition
from odradek.records.header import BatchHeader


class FetchSource(NamedTuple):
    """All records that are fetched from one source belong to one history."""

    connection: Connection
    leader_epoch: int
    topic_id: Uuid


@final
class ConsumerHistory:
    """The result of `Consumer.track_history`.

    Polls raise `LogDiverged` for a partition until the application calls this object's `seek`, moves back before the divergence, or gives
    up the partition. `Consumer.seek` keeps the history.
    """

    def __init__(self, positions: Positions, pool: NodePool, leaders: TopicLeaders, wake: Callable[[], None]) -> None:
        self._positions = positions
        self._pool = pool
        self._leaders = leaders
        self._wake = wake
        # Receives the headers of each fetch before its records are delivered, including those of markers and aborted batches.
        self.on_batches: Callable[[TopicPartition, Sequence[BatchHeader]], None] | None = None

    def seek(self, partition: TopicPartition, position: LogPosition) -> None:
        """Continue at a stored position, or at `LogDiverged.resume`. It is checked before any record is delivered."""
        state = self._state(partition)
        state.start_at(position.offset)
        state.history, state.checked_source = position, None
        self._wake()

    def position(self, partition: TopicPartition, offset: int) -> LogPosition:
        """The position to store for an offset up to which this consumer has read. It needs no request."""
        history = self._state(partition).history
        return LogPosition(offset) if history is None else history.at(offset)

    def is_checked(self, partition: TopicPartition) -> bool:
        """Whether what was read is known to be in the log. It is False from the loss of a connection until the next check has passed."""
        state = self._state(partition)
        return state.history is None or (isinstance(state.checked_source, FetchSource) and state.checked_source.connection.is_usable)

    def take_skipped(self, partition: TopicPartition) -> int:
        """Return how many offsets were deleted before this consumer could read them, since the previous call."""
        if (state := self._positions.get(partition)) is None:
            return 0
        count, state.skipped_count = state.skipped_count, 0
        return count

    def take_truncated(self, partition: TopicPartition) -> int:
        """Return how many offsets the log had lost before a position that has only a leader epoch, since the previous call."""
        if (state := self._positions.get(partition)) is None:
            return 0
        count, state.truncated_count = state.truncated_count, 0
        return count

    def leader_epoch(self, partition: TopicPartition) -> int | None:
        """The partition's current leader epoch, if it is known."""
        epoch = self._leaders.leader_epoch(partition)
        return None if epoch < 0 else epoch

    def is_missing(self, topic: str) -> bool:
        """Whether the latest metadata reports that a subscribed topic does not exist."""
        return self._leaders.error_of(topic) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

    def _state(self, partition: TopicPartition) -> PartitionState:
        if (state := self._positions.get(partition)) is None:
            raise Misuse(f"{partition} is not assigned to this consumer")
        return state

    # Called by the fetcher

    def on_fetched(self, state: PartitionState, part: FetchedPart, source: FetchSource) -> None:
        known = state.history or LogPosition(state.fetch_offset, source.topic_id)
        headers = [batch.header for batch in part.left()[1]]
        state.history, state.checked_source = known.with_batches(headers), source
        if self.on_batches is not None:
            self.on_batches(state.partition, headers)

    async def check(self, sources: Mapping[PartitionState, FetchSource]) -> list[TopicPartition]:
        """Check the fetch offsets of these partitions, and return those that have to be retried with new metadata."""
        asked = {state: self.position(state.partition, state.fetch_offset) for state in sources}
        topics = {name: topic for name in sorted({one.partition.topic for one in asked}) if (topic := self._leaders.topic(name))}
        results = await check_once(self._pool, {state.partition: position for state, position in asked.items()}, topics)
        failed = []
        for state, position in asked.items():
            result = results[state.partition]
            if not state.has_position or self.position(state.partition, state.fetch_offset) != position:
                continue
            if isinstance(result, LogPosition):
                state.history, state.checked_source = result, sources[state]
                continue
            state.checked_source = None
            if result.retriable:
                failed.append(state.partition)
            elif state.parts:
                # The application has not seen these records. The next check is for the delivered position.
                state.forget_fetched()
            else:
                state.error = result
        return failed
