"""Applies one leader's Fetch responses to the local replicas, parsing the frames in place.

The leader's bytes are appended unchanged. A log that diverges from the leader's is truncated by leader epoch (KIP-101, KIP-595). A log that
ends before the leader's log start offset restarts there; that takes another request, which the fetcher sends.

mypyc compiles this module.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from librt.strings import read_i32_be, read_i64_be
from mypy_extensions import i64, mypyc_attr

from odradek.base.error_numbers import (
    FETCH_SESSION_ID_NOT_FOUND,
    FETCH_SESSION_TOPIC_ID_ERROR,
    INVALID_FETCH_SESSION_EPOCH,
    OFFSET_MOVED_TO_TIERED_STORAGE,
    OFFSET_OUT_OF_RANGE,
)
from odradek.base.errors import CorruptRecords, ProtocolViolation, StorageFailure
from odradek.broker.quorum.wait_log import Waits
from odradek.broker.replicas.large_writes import LargeWrite, LargeWrites
from odradek.broker.replicas.leader_session import FollowedPartition, LeaderSession
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.replicas.replication_throttle import ReplicationThrottle
from odradek.storage.errors import NoRoom, UnexpectedOffset
from odradek.storage.files.disk_health import SLOW_WRITE_S
from odradek.wire.frame_cursor import FrameCursor

log = logging.getLogger(__name__)

UUID_SIZE: Final = 16
DIVERGING_EPOCH_TAG: Final = 0
NO_EPOCH: Final = -1
# How long a throttled partition pauses after exceeding its rate: one quota window (`replication.quota.window.size.seconds`).
THROTTLED_MS: Final = 1_000
# How long a replica without disk space pauses. It keeps fetching, because a new log start offset lets it delete segments.
NO_SPACE_MS: Final = 1_000
WITHDRAWN_MS: Final = 5_000
# The errors with which a log rejects fetched data.
REFUSALS: Final = (StorageFailure, CorruptRecords, UnexpectedOffset)
# The leader does not know the session or has another epoch for it. The next request opens a new session.
SESSION_ERRORS: Final = frozenset({FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH, FETCH_SESSION_TOPIC_ID_ERROR})


@final
@mypyc_attr(acyclic=True, free_list_len=1)
class FetchedPartition:
    """One partition of a Fetch response. Its records are `frame[start:end]`."""

    __slots__ = ("diverging_end_offset", "diverging_epoch", "end", "error_code", "high_watermark", "index", "log_start_offset", "start")

    def __init__(self, cursor: FrameCursor) -> None:
        self.index = int(cursor.i32())
        self.error_code = cursor.i16()
        self.high_watermark: i64 = read_i64_be(cursor.data, cursor.take(8))
        # The last stable offset, which every replica computes itself.
        cursor.take(8)
        self.log_start_offset: i64 = read_i64_be(cursor.data, cursor.take(8))
        aborted = cursor.unsigned_varint()
        while aborted > 1:
            cursor.take(UUID_SIZE)
            cursor.skip_tagged_fields()
            aborted -= 1
        # The preferred read replica, which only consumers use.
        cursor.take(4)
        size = max(0, cursor.unsigned_varint() - 1)
        self.start = cursor.take(size)
        self.end = self.start + size
        self.diverging_epoch: i64 = NO_EPOCH
        self.diverging_end_offset: i64 = NO_EPOCH
        tags = cursor.unsigned_varint()
        while tags > 0:
            tag = cursor.unsigned_varint()
            position = cursor.take(cursor.unsigned_varint())
            if tag == DIVERGING_EPOCH_TAG:
                self.diverging_epoch = i64(read_i32_be(cursor.data, position))
                self.diverging_end_offset = read_i64_be(cursor.data, position + 4)
            tags -= 1


_Write = tuple[LargeWrite, FollowedPartition, Partition, FetchedPartition]


def _nobody_waits() -> None:
    return


@final
class ReplicaCopier:
    """Applies the responses of `session`. With `large_writes`, large appends are written by a thread."""

    __slots__ = (
        "_detached",
        "_failure_lines",
        "_large_writes",
        "_on_written",
        "_partitions",
        "_session",
        "_throttle",
        "_under_way",
        "_unsynced",
        "moved_to_remote",
        "out_of_range",
    )

    def __init__(
        self,
        session: LeaderSession,
        partitions: PartitionRegistry,
        throttle: ReplicationThrottle,
        large_writes: LargeWrites | None = None,
        on_written: Callable[[], None] = _nobody_waits,
    ) -> None:
        """`on_written` is called when a background write completes, and should call `finish`."""
        self._session = session
        self._throttle = throttle
        self._partitions = partitions
        self._large_writes = large_writes
        self._on_written = on_written
        self._failure_lines = Waits(quiet_s=0)
        self._under_way: list[_Write] = []
        # The partitions of the last response that wait for a round of their journal.
        self._unsynced: list[Partition] = []
        # The writes that the next request does not wait for.
        self._detached: list[_Write] = []
        # Replicas whose fetch offset is outside the leader's log.
        self.out_of_range: list[FollowedPartition] = []
        # Replicas whose fetch offset is only in remote storage, with the leader's log start offset.
        self.moved_to_remote: list[tuple[Partition, int]] = []

    def take(self, frame: bytes, start: i64, end: i64, now_ms: i64) -> None:
        """Apply the response in `frame[start:end]`.

        Raises:
            ProtocolViolation: the response is malformed, or has a top-level error other than a session error.
        """
        cursor = FrameCursor(frame, start, end)
        # Skip the correlation id: only one request is in flight.
        cursor.take(4)
        cursor.skip_tagged_fields()
        # The throttle time.
        cursor.take(4)
        error_code = cursor.i16()
        session_id = cursor.i32()
        if error_code != 0:
            self._session.refused(error_code)
            if error_code not in SESSION_ERRORS:
                raise ProtocolViolation(f"the leader rejected the fetch with error code {error_code}")
            return
        self._session.accepted(session_id)
        if self._detached:
            self.finish(now_ms)
        try:
            self._take_topics(frame, cursor, now_ms)
        finally:
            if self._large_writes is not None and (self._under_way or self._detached):
                self._large_writes.start_all()
                self.finish(now_ms)

    def _take_topics(self, frame: bytes, cursor: FrameCursor, now_ms: i64) -> None:
        topics = cursor.unsigned_varint()
        while topics > 1:
            position = cursor.take(UUID_SIZE)
            topic_id = frame[position : position + UUID_SIZE]
            partitions = cursor.unsigned_varint()
            while partitions > 1:
                fetched = FetchedPartition(cursor)
                self._take_partition(frame, topic_id, fetched, now_ms)
                partitions -= 1
            cursor.skip_tagged_fields()
            topics -= 1

    @property
    def is_writing(self) -> bool:
        """Whether part of the last response is still being written. A request sent now would fetch it again."""
        return bool(self._under_way)

    def is_syncing(self) -> bool:
        """Whether part of the last response is not durable yet. A request sent now would leave those partitions out."""
        unsynced = self._unsynced
        while unsynced:
            held = unsynced[-1].log
            if held.tail.is_sync_pending() and not held.is_offline:
                return True
            unsynced.pop()
        return False

    def finish(self, now_ms: i64) -> None:
        """Process the background writes that have completed."""
        self._under_way = self._finish_completed(self._under_way, now_ms)
        self._detached = self._finish_completed(self._detached, now_ms)

    def detach(self, now_ms: i64) -> None:
        """Take the partitions that are still being written or synced out of the session, so that the others can continue."""
        self._unsynced.clear()
        under_way, self._under_way = self._under_way, []
        for each in under_way:
            self._detach(each, now_ms)

    def _detach(self, write: _Write, now_ms: i64) -> None:
        followed = write[1]
        self._detached.append(write)
        if self._session.find(followed.topic_id, followed.index) is followed:
            self._session.hold(followed, now_ms)

    def _finish_completed(self, writes: list[_Write], now_ms: i64) -> list[_Write]:
        """Returns the writes that are still running."""
        running: list[_Write] = []
        for each in writes:
            write, followed, partition, fetched = each
            if not write.is_over_soon():
                running.append(each)
                continue
            still_followed = self._session.find(followed.topic_id, followed.index)
            if still_followed is followed and partition.leader_epoch == followed.leader_epoch:
                # Otherwise the leader change has already published the written records.
                self._finish(followed, partition, fetched, now_ms)
            elif partition.leader_epoch == followed.leader_epoch and not partition.log.tail.is_writing:
                with suppress(StorageFailure):
                    partition.log.tail.end_write()
        return running

    def _take_partition(self, frame: bytes, topic_id: bytes, fetched: FetchedPartition, now_ms: i64) -> None:
        followed = self._session.find(topic_id, fetched.index)
        partition = None if followed is None else followed.locate(self._partitions)
        if followed is None or partition is None or partition.leader_epoch != followed.leader_epoch:
            # The leader or its epoch has changed, so this result may be stale.
            return
        if partition.log.is_half_cut:
            self._finish_cut(followed, partition, now_ms)
            return
        if fetched.error_code == OFFSET_OUT_OF_RANGE or (fetched.error_code == 0 and partition.starts_after(int(fetched.log_start_offset))):
            self._session.delay(followed, now_ms)
            self.out_of_range.append(followed)
            return
        if fetched.error_code == OFFSET_MOVED_TO_TIERED_STORAGE:
            self.moved_to_remote.append((partition, int(fetched.log_start_offset)))
        if fetched.error_code != 0:
            self._session.delay(followed, now_ms)
            return
        followed.leader_high_watermark = fetched.high_watermark
        if fetched.end == fetched.start:
            self._finish(followed, partition, fetched, now_ms, frame)
            return
        if not partition.admit_write(int(fetched.end - fetched.start)):
            fetched.end = fetched.start
            self._finish(followed, partition, fetched, now_ms, frame)
            self._session.hold(followed, now_ms + (WITHDRAWN_MS if partition.is_withdrawn else NO_SPACE_MS))
            return
        large_writes, disk = self._large_writes, partition.log.location.disk.health
        if large_writes is None or not large_writes.is_for_thread(partition.log, int(fetched.end - fetched.start)):
            started_s = 0.0 if disk is None else disk.now_s()
            self._finish(followed, partition, fetched, now_ms, frame)
            if disk is not None and disk.now_s() - started_s >= SLOW_WRITE_S:
                disk.note_write(started_s)
            return
        try:
            partition.log.append_as_follower(frame, int(fetched.start), int(fetched.end), is_written=False)
            write = large_writes.begin(partition.log, self._on_written)
        except REFUSALS as error:
            self._refused(followed, partition, error, now_ms)
            return
        if disk is not None and disk.slow_streak > 0:
            self._detach((write, followed, partition, fetched), now_ms)
        else:
            self._under_way.append((write, followed, partition, fetched))

    def _finish(
        self, followed: FollowedPartition, partition: Partition, fetched: FetchedPartition, now_ms: i64, frame: bytes | None = None
    ) -> None:
        """Apply a partition's result. Its records are in `frame`, or were written by a thread if `frame` is None."""
        try:
            if frame is None:
                partition.log.write_staged()
                partition.after_fetched(int(fetched.high_watermark), has_grown=True)
            elif fetched.diverging_epoch >= 0:
                self._cut(partition, fetched)
                if partition.log.is_truncating:
                    self._session.hold(followed, now_ms)
                    return
            else:
                partition.append_fetched(frame, int(fetched.start), int(fetched.end), int(fetched.high_watermark))
            if partition.log.log_start_offset < fetched.log_start_offset <= partition.high_watermark:
                partition.delete_records_before(int(fetched.log_start_offset))
        except REFUSALS as error:
            self._refused(followed, partition, error, now_ms)
            return
        self._session.taken(followed, partition)
        if partition.log.tail.is_sync_pending():
            self._await_sync(partition)
        if partition.is_withdrawn:
            # An Apache Kafka leader proposes to add this replica to the ISR after each fetch at its log end.
            self._session.hold(followed, now_ms + WITHDRAWN_MS)
        throttle = self._throttle
        if throttle.is_active:
            throttle.on_copied(partition, int(fetched.end - fetched.start))
            if not throttle.may_fetch(partition, int(fetched.high_watermark)):
                self._session.hold(followed, now_ms + THROTTLED_MS)

    def _await_sync(self, partition: Partition) -> None:
        """Let the next request wait for the partition's sync, unless its disk would delay the other partitions for long."""
        disk = partition.log.location.disk.health
        if disk is None or disk.slow_sync_streak == 0:
            self._unsynced.append(partition)

    def _finish_cut(self, followed: FollowedPartition, partition: Partition, now_ms: i64) -> None:
        """Finish an interrupted truncation, and discard the result, which was fetched from the old log end offset."""
        try:
            partition.log.finish_cut(is_waiting=False)
        except StorageFailure as error:
            self._refused(followed, partition, error, now_ms)
            return
        if partition.log.is_truncating:
            self._session.hold(followed, now_ms)
        self._session.taken(followed, partition)

    def _refused(self, followed: FollowedPartition, partition: Partition, error: Exception, now_ms: i64) -> None:
        self._session.delay(followed, now_ms)
        if not isinstance(error, NoRoom) and self._failure_lines.due(partition.topic_partition, int(now_ms) / 1000) is not None:
            log.error("replication of a partition failed", extra={"partition": str(partition.topic_partition), "reason": str(error)})

    def _cut(self, partition: Partition, fetched: FetchedPartition) -> None:
        """Truncate the log to the offset at which it diverges from the leader's."""
        _, own_end = partition.end_of_epoch(int(fetched.diverging_epoch))
        end_offset = int(fetched.diverging_end_offset) if own_end < 0 else min(own_end, int(fetched.diverging_end_offset))
        log.info(
            "truncated the log to match the leader",
            extra={"partition": str(partition.topic_partition), "from": partition.log.log_end_offset, "to": end_offset},
        )
        before = partition.log.log_end_offset
        if partition.log.truncate_to(end_offset, is_waiting=False):
            partition.last_truncation = (before, end_offset)
