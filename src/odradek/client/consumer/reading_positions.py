"""The consumer's methods for positions and offsets: querying, seeking, pausing and committing."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Coroutine, Iterable
from typing import TYPE_CHECKING, Any, TypeVar

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.client.arguments import Offsets, as_offsets, as_partition, as_partitions, check_timestamp
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.consumer.committing import OffsetCommitter
from odradek.client.consumer.core.offsets import OffsetAndMetadata, as_offset
from odradek.client.consumer.core.positions import NO_EPOCH, PartitionState, Positions
from odradek.client.consumer.core.skipped_records import split_note
from odradek.client.consumer.errors import CommitFailed
from odradek.client.consumer.fetcher import Fetcher
from odradek.client.consumer.position_finder import RETRY_S, PositionFinder
from odradek.client.consumer.record_delivery import RecordDelivery
from odradek.client.errors import BrokerError, OperationTimedOut
from odradek.client.history.consumer_history import ConsumerHistory
from odradek.config.group.offset_reset import OffsetResetStrategy

if TYPE_CHECKING:
    from odradek.client.processing.run import ProcessingRun

Result = TypeVar("Result")


class ReadingPositions(ABC):
    """A part of `Consumer`. Rebalance callbacks and other tasks may call all of these methods."""

    _group_id: str | None
    _positions: Positions
    _finder: PositionFinder
    _fetcher: Fetcher
    _delivery: RecordDelivery
    _committer: OffsetCommitter
    _requester: Requester
    _timeout_s: float
    _is_committed_only: bool
    _run: ProcessingRun | None

    @abstractmethod
    async def _request(self, work: Coroutine[Any, Any, Result]) -> Result:
        """Run `work`, which needs a broker. Raise Misuse if the consumer is not started, or is closed before `work` is done."""

    # Pausing

    def pause(self, partitions: Iterable[TopicPartition]) -> None:
        """Deliver no records of these partitions until `resume`. They stay assigned; one that is revoked is no longer paused.

        >>> consumer.pause([TopicPartition("orders", 0)])
        """
        for partition in as_partitions(partitions):
            self._set_paused(self._state(partition), is_paused=True)
        # Their buffered records no longer hold back fetches for other partitions.
        self._fetcher.wake()

    def resume(self, partitions: Iterable[TopicPartition]) -> None:
        """Deliver records of paused partitions again.

        >>> consumer.resume([TopicPartition("orders", 0)])
        """
        for partition in as_partitions(partitions):
            self._set_paused(self._state(partition), is_paused=False)
        self._fetcher.wake()
        self._fetcher.arrived.set()

    def _set_paused(self, state: PartitionState, *, is_paused: bool) -> None:
        state.is_paused = is_paused
        if self._run is not None:
            self._run.set_paused(state, is_paused=is_paused)

    def paused(self) -> frozenset[TopicPartition]:
        """The partitions that are paused.

        >>> consumer.pause([TopicPartition("orders", 0)])
        >>> consumer.paused()
        frozenset({TopicPartition(topic='orders', partition=0)})
        """
        return frozenset(partition for partition, state in self._positions.items() if state.is_paused)

    # Seeking

    def seek(self, partition: TopicPartition, offset: int | OffsetAndMetadata) -> None:
        """Continue at the record with this offset, or at the first one after it. A leader epoch enables the check for truncation.

        >>> consumer.seek(TopicPartition("orders", 0), 2)
        >>> (await consumer.get()).value
        b'milk'
        """
        target = as_offset(offset)
        state = self._state(partition)
        self._before_seek(state)
        state.start_at(target.offset, NO_EPOCH if target.leader_epoch is None else target.leader_epoch)
        self._fetcher.wake()

    async def seek_to_beginning(self, partitions: Iterable[TopicPartition] | None = None) -> None:
        """Continue at the first record of these partitions, or of all.

        >>> await consumer.seek_to_beginning()
        """
        await self._seek_by_time(partitions, EARLIEST_TIMESTAMP)

    async def seek_to_end(self, partitions: Iterable[TopicPartition] | None = None) -> None:
        """Read only records that are written from now on.

        >>> await consumer.seek_to_end()
        """
        await self._seek_by_time(partitions, LATEST_TIMESTAMP)

    async def seek_to_time(self, timestamp_ms: int, partitions: Iterable[TopicPartition] | None = None) -> None:
        """Continue at the first record with this timestamp or a later one, or at the end if there is none.

        >>> await consumer.seek_to_time(1_767_225_600_000)
        """
        check_timestamp(timestamp_ms)
        await self._seek_by_time(partitions, timestamp_ms)

    async def seek_to_committed(self, partitions: Iterable[TopicPartition] | None = None) -> None:
        """Continue at the committed offsets, for example after an aborted transaction. The next poll looks them up.

        A partition without a committed offset returns to where this consumer started to read it, or to the latest `seek`.

        >>> await consumer.commit({TopicPartition("orders", 0): 1})
        >>> await consumer.seek_to_committed()
        >>> (await consumer.get()).value
        b'coffee'
        """
        for state in self._positions.states() if partitions is None else [self._state(one) for one in as_partitions(partitions)]:
            self._before_seek(state)
            self._finder.go_to_committed(state)

    def set_offset_reset(self, topic: str, policy: str) -> None:
        """Replace `auto.offset.reset` for one topic. Raises Misuse if `policy` is not a value of that setting.

        >>> consumer.set_offset_reset("orders", "latest")
        """
        if OffsetResetStrategy(is_none_allowed=True).complaint("auto.offset.reset", policy) is not None:
            raise Misuse(f"{policy!r} is not an offset reset policy: use earliest, latest, none or by_duration:DURATION")
        self._finder.reset_by_topic[topic] = policy

    def set_fetch_wait(self, wait_ms: int) -> None:
        """Replace `fetch.max.wait.ms` for later fetches. Raises Misuse if `wait_ms` is not a value of that setting.

        >>> consumer.set_fetch_wait(2_000)
        """
        if not 0 <= wait_ms < 1 << 31:
            raise Misuse(f"{wait_ms} is not a valid fetch.max.wait.ms")
        self._fetcher.set_wait(wait_ms)

    def track_history(self) -> ConsumerHistory:
        """From now on, a poll raises `LogDiverged` if a log was rewound or replaced, even if it has grown past the position again.

        Use the result to store positions outside Kafka, and to continue at them.

        >>> history = consumer.track_history()
        >>> record = await consumer.get()
        >>> position = history.position(TopicPartition("orders", 0), record.offset + 1)
        >>> history.seek(TopicPartition("orders", 0), position)
        """
        return self._fetcher.track_history()

    async def _seek_by_time(self, partitions: Iterable[TopicPartition] | None, timestamp: int) -> None:
        states = [self._state(partition) for partition in as_partitions(partitions or ()) or self._positions]
        offsets = await self._request(self._finder.offsets_at([state.partition for state in states], timestamp))
        for state in states:
            if self._positions.is_current(state):
                self._before_seek(state)
                state.start_at(offsets[state.partition])
        self._fetcher.wake()

    def _before_seek(self, state: PartitionState) -> None:
        if self._run is not None:
            self._run.discard_backlog(state)

    # Querying

    async def offsets_at(self, timestamp_ms: int, partitions: Iterable[TopicPartition] | None = None) -> dict[TopicPartition, int]:
        """The first offset with this timestamp or a later one in each partition, or its end offset if there is none.

        >>> await consumer.offsets_at(1_767_225_600_000)
        {TopicPartition(topic='orders', partition=0): 0}
        """
        check_timestamp(timestamp_ms)
        wanted = list(self._positions) if partitions is None else as_partitions(partitions)
        return await self._request(self._finder.offsets_at(wanted, timestamp_ms))

    async def partition_count(self, topic: str) -> int:
        """The number of partitions of a topic.

        Raises:
            BrokerError: there is no such topic.

        >>> await consumer.partition_count("orders")
        1
        """
        cluster = await self._request(self._requester.cluster([topic], Deadline.after(self._timeout_s)))
        described = cluster.topics.get(topic)
        if described is None or described.error_code != ErrorCode.NONE:
            raise BrokerError(
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if described is None else described.error_code, f"topic {topic} does not exist"
            )
        return len(described.partitions)

    async def position(self, partition: TopicPartition) -> int:
        """The offset of the next record. Waits for the lookup if the partition has no position yet.

        >>> await consumer.position(TopicPartition("orders", 0))
        0
        """
        position = self._reported_position(self._state(partition))
        return position if position is not None else await self._request(self._find_position(partition))

    def _reported_position(self, state: PartitionState) -> int | None:
        return state.position if self._run is None else self._run.log_ends.finished_position(state)

    async def _find_position(self, partition: TopicPartition) -> int:
        deadline = Deadline.after(self._timeout_s)
        while (position := self._reported_position(state := self._state(partition))) is None:
            if (error := state.error) is not None:
                state.error = None
                raise error
            if deadline.remaining_s() == 0:
                raise OperationTimedOut(f"the position of {partition} was not found within {self._timeout_s:.3g} s")
            self._finder.begin()
            await asyncio.sleep(RETRY_S / 10)
        return position

    def positions(self) -> dict[TopicPartition, int]:
        """The offset of the next record of each partition whose position is known. It never passes a record that was not received.

        While `process` runs, it is the offset of the first unfinished record.

        >>> record = await consumer.get()
        >>> consumer.positions()
        {TopicPartition(topic='orders', partition=0): 1}
        """
        positions = {partition: self._reported_position(state) for partition, state in self._positions.items()}
        return {partition: position for partition, position in positions.items() if position is not None}

    def lag(self) -> dict[TopicPartition, int]:
        """The number of offsets between the position and the end of each partition, as of the latest fetch.

        The end is the high watermark, or with `isolation.level=read_committed` the last stable offset.
        While `process` runs, the lag includes the unfinished records.

        >>> record = await consumer.get()
        >>> consumer.lag()
        {TopicPartition(topic='orders', partition=0): 2}
        """
        if self._run is not None:
            return self._run.log_ends.lag()
        found = {}
        for partition, state in self._positions.items():
            end = state.last_stable_offset if self._is_committed_only else state.high_watermark
            if end is not None and (position := state.position) is not None:
                found[partition] = max(end - position, 0)
        return found

    # Committing

    @property
    def is_auto_committing(self) -> bool:
        """Whether this consumer commits automatically: `enable.auto.commit` is on, and there is a `group.id`.

        >>> consumer.is_auto_committing
        False
        """
        return self._committer.interval_s is not None

    def offsets_to_commit(self) -> dict[TopicPartition, OffsetAndMetadata]:
        """The positions with their leader epochs: what `commit()` sends, and what `send_offsets_to_transaction` should get.

        >>> record = await consumer.get()
        >>> consumer.offsets_to_commit()
        {TopicPartition(topic='orders', partition=0): OffsetAndMetadata(offset=1, metadata='', leader_epoch=0)}
        """
        return self._committer.with_notes(self._committer.offsets())

    async def commit(self, offsets: Offsets | None = None) -> None:
        """Commit the offsets of the next records to read; by default the positions, which cover every record that was received.

        A record, or a list of records, commits the offset after the last one of each partition. That also covers all earlier records.

        Raises:
            CommitFailed: the partitions have moved to other members, which read the records again.
            ClientError: the commit was rejected for another reason, or timed out.

        >>> record = await consumer.get()
        >>> await consumer.commit()
        >>> await consumer.commit(record)
        >>> await consumer.commit({TopicPartition("orders", 0): OffsetAndMetadata(1, "checkpoint 7")})
        """
        if self._group_id is None:
            raise Misuse("this consumer has no group.id")
        if offsets is not None and self._committer.finished_offsets is not None:
            raise Misuse("`process` commits the finished records itself, and these offsets could pass unfinished ones; call `commit()`")
        if offsets is None:
            self._delivery.confirm()
            given = self._committer.offsets()
        else:
            given = {partition: self._with_epoch(partition, offset) for partition, offset in as_offsets(offsets).items()}
        if given:
            try:
                await self._request(self._committer.commit(given))
            except CommitFailed:
                # The next call for records has to be a full poll, which drops the partitions that were lost.
                self._delivery.window.fresh_until_s = 0.0
                raise

    def _with_epoch(self, partition: TopicPartition, offset: OffsetAndMetadata) -> OffsetAndMetadata:
        state = self._positions.get(partition)
        if offset.leader_epoch is None and state is not None and state.position == offset.offset and state.leader_epoch != NO_EPOCH:
            return OffsetAndMetadata(offset.offset, offset.metadata, state.leader_epoch)
        return offset

    async def committed(self, partitions: Iterable[TopicPartition] | None = None) -> dict[TopicPartition, int]:
        """The group's committed offsets of these partitions, or of the assigned ones. Waits for transactions that are committing them.

        >>> await consumer.commit({TopicPartition("orders", 0): 2})
        >>> await consumer.committed()
        {TopicPartition(topic='orders', partition=0): 2}
        """
        return {partition: found.offset for partition, found in (await self.committed_offsets(partitions)).items()}

    async def committed_offsets(self, partitions: Iterable[TopicPartition] | None = None) -> dict[TopicPartition, OffsetAndMetadata]:
        """Like `committed`, with the metadata and the leader epoch of each offset.

        >>> await consumer.commit({TopicPartition("orders", 0): OffsetAndMetadata(2, "checkpoint 7")})
        >>> await consumer.committed_offsets()
        {TopicPartition(topic='orders', partition=0): OffsetAndMetadata(offset=2, metadata='checkpoint 7', leader_epoch=None)}
        """
        wanted = dict.fromkeys(self._positions if partitions is None else as_partitions(partitions))
        found = await self._request(self._finder.committed(wanted))
        offsets = {}
        for partition in wanted:
            if (committed := found.get(partition)) is not None:
                metadata, _ = split_note(committed.metadata)
                offsets[partition] = OffsetAndMetadata(committed.offset, metadata, committed.leader_epoch)
        return offsets

    def _state(self, partition: TopicPartition) -> PartitionState:
        partition = as_partition(partition)
        state = self._positions.get(partition)
        if state is None:
            raise Misuse(f"{partition} is not assigned to this consumer")
        return state
