"""The write operations of one log that are not hot enough for `tail`, which calls them for rare events.

The writer rolls segments, appends several batches as a leader or follower, validates transaction markers, and handles disk errors.

A write that does not fit on the disk is rolled back. Its partial bytes are truncated before anything else is written, and producers, epochs
and index entries are restored (`_take_back`). Only batches need disk space immediately: index entries, aborted transactions and leader
epochs wait in memory, and hold back the recovery point. They also wait while the disk is slow. Any other error takes
the log offline.
"""

from __future__ import annotations

from contextlib import suppress
from typing import final

from odradek.base.clock import now_ms_of
from odradek.base.error_numbers import INVALID_PRODUCER_EPOCH, TRANSACTION_COORDINATOR_FENCED
from odradek.base.errors import CorruptRecords, StorageFailure
from odradek.config.topic.log_configuration import LogConfiguration, TimestampType
from odradek.records.end_marker import read_end_marker
from odradek.records.header import ACCEPTED, BatchHeader, batch_size_at, is_crc_right, parse_header
from odradek.storage.errors import DiskStalled, NoRoom, UnexpectedOffset, is_shortage, room_can_wait, shortage
from odradek.storage.files.disk_steps import DiskSteps, SubmitCall, run_in_background
from odradek.storage.log.location import LogLocation
from odradek.storage.log.tail import LogTail, StagedAppend
from odradek.storage.log.truncation_run import TruncationRun
from odradek.storage.producers.entry import ProducerEntry
from odradek.storage.producers.states import CompletedTransaction
from odradek.storage.recovery.loader import LoadedLog
from odradek.storage.recovery.rebuild import marker_in
from odradek.storage.segment.segment import Segment
from odradek.storage.segment.segment_end import INT32_MAX
from odradek.storage.segment.segments import Segments


@final
class _Unwritten:
    """The producer state changes of batches that are not written yet."""

    __slots__ = ("completed", "kept", "kept_at")

    def __init__(self) -> None:
        self.completed: list[CompletedTransaction] = []
        # Each producer's state before the batches staged from `kept_at` on; None for a new producer.
        self.kept: dict[int, ProducerEntry | None] = {}
        self.kept_at = -1


@final
class LogWriter:
    """Appends to the last of `loaded`'s segments. The log's flushes use `paths_to_sync` and the name versions."""

    __slots__ = (
        "_begun",
        "_configuration",
        "_is_torn",
        "_is_writing_epochs",
        "_leader_epochs",
        "_location",
        "_producers",
        "_segments",
        "_staged",
        "_was_short",
        "durable_names_version",
        "has_topic_id",
        "is_offline",
        "is_refusing",
        "names_version",
        "paths_to_sync",
        "tail",
        "unfinished_cut",
    )

    def __init__(self, location: LogLocation, configuration: LogConfiguration, loaded: LoadedLog) -> None:
        self._location = location
        self._configuration = configuration
        self._segments = loaded.segments
        self._leader_epochs = loaded.leader_epochs
        self._producers = loaded.producers
        # For the staged batches and for the thread's write; None until a batch has a producer id.
        self._staged: _Unwritten | None = None
        self._begun: _Unwritten | None = None
        # A partial batch from a failed write follows the last batch and could not be truncated yet.
        self._is_torn = False
        self._was_short = False
        self._is_writing_epochs = False
        self.is_offline = False
        # A truncation that waits for a thread, or was interrupted. The log is offline until it has succeeded.
        self.unfinished_cut: TruncationRun | None = None
        # Set for the rest of a turn in which a write did not fit, so that no later batch gets offsets that prepared responses already
        # contain.
        self.is_refusing = False
        self.paths_to_sync: tuple[str, ...] = () if loaded.is_settled else _paths_cut_at(loaded.segments, loaded.recovery_point)
        # `names_version` counts file creations, and `durable_names_version` is the latest whose names are durable. An empty segment may
        # have just been created, even if all records are durable.
        is_durable = loaded.is_settled or (loaded.recovery_point >= loaded.log_end_offset and loaded.segments.active.size > 0)
        self.names_version = 0 if is_durable else 1
        self.durable_names_version = 0
        # Whether the log has a partition.metadata file.
        self.has_topic_id = loaded.topic_id is not None
        self.tail = LogTail(self, self._segments.active, self._producers.entries, loaded.log_start_offset, loaded.log_end_offset)
        self.tail.leader_epoch = self._leader_epochs.written_epoch
        self._apply_configuration()

    @property
    def has_new_names(self) -> bool:
        """Whether the log has files whose names a power loss could drop."""
        return self.names_version > self.durable_names_version

    @property
    def configuration(self) -> LogConfiguration:
        return self._configuration

    @configuration.setter
    def configuration(self, configuration: LogConfiguration) -> None:
        self._configuration = configuration
        self._apply_configuration()
        if self.tail.is_ready:
            self._segments.active.apply_configuration(configuration)

    def append(self, batches: bytes, leader_epoch: int, now_ms: int) -> StagedAppend:
        """Append all batches as the leader, in one write. The result spans from the first base offset to the last offset.

        Stops at the first rejected batch and returns its error. The batches before it are appended.

        Raises:
            CorruptRecords: `batches` does not consist of whole batches of magic 2.
            StorageFailure: the log is offline.
        """
        position = 0
        first: StagedAppend | None = None
        staged: StagedAppend | None = None
        while position < len(batches):
            size = _required_size(batches, position)
            staged = self.tail.stage(batches, position, parse_header(batches, position), leader_epoch, now_ms)
            if staged.error_code != ACCEPTED:
                break
            first = first or staged
            position += size
        self.tail.write_staged()
        if staged is None:
            raise CorruptRecords("nothing to append")
        if first is not None and staged.error_code == ACCEPTED:
            staged.base_offset = first.base_offset
        return staged

    def append_as_follower(self, frame: bytes, start: int = 0, end: int | None = None, *, is_written: bool = True) -> int:
        """Append the batches in `frame[start:end]` with their own offsets and epochs. Returns the new log end offset.

        An incomplete batch at the end is ignored. If all are valid and `is_written` is False, they are only staged, and the caller writes
        them.

        Raises:
            CorruptRecords: a batch has a wrong checksum or structure. The batches before it are appended.
            UnexpectedOffset: a batch starts below the log end offset.
            StorageFailure: the log is offline.
        """
        position = start
        if end is None:
            end = len(frame)
        try:
            while (size := batch_size_at(frame, position, end)) != 0:
                if size < 0 or not is_crc_right(frame, position, size):
                    damage = f"corrupt at byte {position - start} of {end - start}"
                    raise CorruptRecords(f"a batch for {self._location.topic_partition} is {damage}")
                self._stage_as_follower(frame, position, parse_header(frame, position))
                position += int(size)
        except Exception:
            self.tail.write_staged()
            raise
        if is_written:
            self.tail.write_staged()
        return int(self.tail.log_end_offset)

    def stage_of_coordinator(self, batch: bytes) -> int:
        """Stage a local coordinator's transactional batch, which already has its offset and epoch. Returns the producer's error code, or 0.

        Only the producer epoch is checked, because a coordinator assigns no sequence numbers.
        """
        header = parse_header(batch, 0)
        entry = self._producers.entries.get(int(header.producer_id))
        if entry is not None and header.producer_epoch < entry.epoch:
            return INVALID_PRODUCER_EPOCH
        self._stage_as_follower(batch, 0, header)
        return ACCEPTED

    def _stage_as_follower(self, batches: bytes, position: int, header: BatchHeader) -> None:
        if not self.tail.is_ready:
            self.prepare_tail()
        offset = int(header.base_offset)
        if offset < self.tail.staged_end_offset:
            raise UnexpectedOffset(
                f"a batch for {self._location.topic_partition} starts at {offset}, but the log ends at {self.tail.staged_end_offset}"
            )
        due = self.tail.end.is_roll_due(
            header.last_offset(),
            header.max_timestamp,
            header.size,
            self.tail.segment_bytes,
            self.tail.segment_ms,
            now_ms_of(self._location.clock),
        )
        if due:
            # A compacted log has offset gaps. They stay inside a segment, because recovery takes a gap between two for lost records.
            overflows_index = header.last_offset() - self.tail.end.base_offset > INT32_MAX
            self.roll_at(offset if overflows_index else int(self.tail.staged_end_offset))
        if header.partition_leader_epoch > self.tail.leader_epoch:
            self.note_leader_epoch(int(header.partition_leader_epoch), offset)
            self.tail.leader_epoch = header.partition_leader_epoch
        if header.producer_id >= 0:
            self._replay_producer(batches, position, header)
        self.tail.stage_as_is(batches, position, header)

    def _replay_producer(self, batches: bytes, position: int, header: BatchHeader) -> None:
        """Apply a replicated batch to its producer's state, as recovery does."""
        self.keep_producer(int(header.producer_id), self._producers.entries.get(int(header.producer_id)))
        if not header.is_control():
            self._producers.replay_data(header)
            return
        marker = read_end_marker(batches, position, header) or marker_in(batches, position)
        completed = None if marker is None else self._producers.end_transaction(header, marker, int(header.base_offset))
        if completed is not None:
            self._unwritten().completed.append(completed)
            self.tail.is_owner_waiting = True

    def attach_active(self, log_end_offset: int) -> None:
        """Resume appending at `log_end_offset` in the last segment after a truncation."""
        active = self._segments.active
        active.prepare_appends(self._configuration)
        self.tail.attach(active, log_end_offset)
        self.tail.leader_epoch = self._leader_epochs.written_epoch
        self.tail.high_watermark = min(int(self.tail.high_watermark), log_end_offset)
        self._staged = None

    # The `tail.TailOwner` protocol

    def prepare_tail(self) -> None:
        if self.is_offline:
            raise StorageFailure(f"the log of {self._location.topic_partition} is offline after a disk error")
        if self.is_refusing:
            raise NoRoom(f"there was no disk space for the log of {self._location.topic_partition}")
        try:
            self._location.disk.require_checkpoints()
            self.cut_torn_tail()
            self._segments.active.prepare_appends(self._configuration)
        except OSError as error:
            raise self.write_failed(error) from error
        self.tail.end.mark_written()
        self.tail.is_ready = True

    def roll_at(self, base_offset: int) -> None:
        self.tail.write_staged()
        old = self._segments.active
        base_offset = max(base_offset, int(self.tail.log_end_offset))
        if old.base_offset == base_offset:
            return
        try:
            self.cut_torn_tail()
            new = self._location.new_segment(base_offset, self._configuration)
            self._leave(old, base_offset)
        except OSError as error:
            raise self.write_failed(error) from error
        self.names_version += 1
        self._segments.add(new)
        new.prepare_appends(self._configuration)
        self.tail.attach(new, int(self.tail.log_end_offset))

    def _leave(self, segment: Segment, end_offset: int) -> None:
        """Write a rolled segment's indexes and producer snapshot. What does not fit waits for the next flush, or is not needed."""
        with room_can_wait():
            segment.leave()
        if self.tail.recovery_point >= end_offset:
            # All batches are already durable, so the next flush starts after this segment. But its last time index entry is new, and a
            # power loss could restore bytes that were truncated from its end.
            self.paths_to_sync += tuple(segment.paths())
        self._producers.end_offset = end_offset
        with room_can_wait():
            snapshot = self._producers.take_snapshot(sync=False)
            if snapshot is not None:
                self.paths_to_sync += (snapshot,)

    def note_leader_epoch(self, leader_epoch: int, start_offset: int) -> None:
        if leader_epoch < 0:
            return
        self._leader_epochs.assign(leader_epoch, start_offset)
        if not self._location.disk.is_slow:
            self.write_epochs_soon()

    @property
    def submit_call(self) -> SubmitCall | None:
        """Runs calls in the directory's threads, if it has any."""
        backlog = self.tail.backlog
        return None if backlog is None else backlog.directory.submit_call

    def write_epochs_soon(self) -> None:
        """Like `write_epochs`, but a thread writes a tiered log's checkpoint. What changes meanwhile waits for the next flush."""
        submit = self.submit_call
        if submit is None or not self._leader_epochs.syncs_every_write:
            self.write_epochs()
        elif not self._is_writing_epochs:
            run_in_background(self.epoch_steps(), submit)

    def epoch_steps(self) -> DiskSteps:
        """Like `write_epochs`. A failure shows only in the state of the log."""
        if self.is_offline:
            return
        self._is_writing_epochs = True
        try:
            # The log can be deleted meanwhile.
            with room_can_wait(), suppress(FileNotFoundError):
                yield from self._leader_epochs.write_steps()
        except OSError as error:
            self.fail(error)
        finally:
            self._is_writing_epochs = False

    def write_epochs(self) -> None:
        """Write the leader epoch checkpoint. On a full disk, the next append or flush does it.

        Raises:
            StorageFailure: the disk failed; the log is offline.
        """
        try:
            with room_can_wait():
                self._leader_epochs.write_changes()
        except OSError as error:
            raise self.write_failed(error) from error

    def keep_producer(self, producer_id: int, entry: ProducerEntry | None) -> None:
        staged = self._unwritten()
        if staged.kept_at != self.tail.write_end_offset():
            staged.kept.clear()
            staged.kept_at = int(self.tail.write_end_offset())
        if producer_id not in staged.kept:
            staged.kept[producer_id] = None if entry is None else entry.copy()

    def load_earlier_batches(self, entry: ProducerEntry, first_sequence: int) -> None:
        search = self._producers.earlier_batches
        if search is None:
            return
        try:
            search.load(entry, first_sequence, self._producers.entries, self._segments)
        except OSError as error:
            raise self.side_file_failed(error) from error

    def _unwritten(self) -> _Unwritten:
        if self._staged is None:
            self._staged = _Unwritten()
        return self._staged

    def note_transactional(self, entry: ProducerEntry, first_offset: int) -> None:
        self._producers.begin_transaction(int(entry.producer_id), first_offset)

    def stage_marker(self, frame: bytes, start: int, header: BatchHeader, offset: int) -> int:
        marker = read_end_marker(frame, start, header) or marker_in(frame, start)
        if marker is None:
            return ACCEPTED
        entry = self._producers.entries.get(int(header.producer_id))
        if entry is not None and header.producer_epoch < entry.epoch:
            return INVALID_PRODUCER_EPOCH
        if entry is not None and marker.coordinator_epoch < entry.coordinator_epoch:
            return TRANSACTION_COORDINATOR_FENCED
        self.keep_producer(int(header.producer_id), entry)
        completed = self._producers.end_transaction(header, marker, offset)
        if completed is not None:
            self._unwritten().completed.append(completed)
        return ACCEPTED

    def after_write(self) -> None:
        self._complete(self._staged)

    def write_begins(self) -> None:
        self._begun, self._staged = self._staged, None

    def write_ended(self) -> None:
        begun, self._begun = self._begun, None
        self._complete(begun)

    def _complete(self, written: _Unwritten | None) -> None:
        """After a successful write, complete the transactions that it ended."""
        if self._was_short:
            self._was_short = False
            self._location.disk.on_room()
        if written is None:
            return
        completed, written.completed = written.completed, []
        try:
            for transaction in completed:
                aborted = self._producers.complete(transaction)
                if aborted is not None:
                    with room_can_wait():
                        self._segments.active.transaction_index.append(aborted)
        except OSError as error:
            raise self.write_failed(error) from error

    def write_indexes(self) -> None:
        if self._location.disk.is_slow:
            return
        try:
            with room_can_wait():
                self.tail.end.write_indexes()
        except OSError as error:
            raise self.write_failed(error) from error

    # Disk errors

    def write_failed(self, error: OSError) -> StorageFailure:
        if not is_shortage(error):
            return self.fail(error)
        self._is_torn = self._is_torn or self.tail.has_unwritten
        self._take_back()
        try:
            self.cut_torn_tail()
        except OSError as cut_error:
            if not is_shortage(cut_error):
                return self.fail(cut_error)
        self._was_short = self.tail.is_owner_waiting = True
        self.is_refusing = self._location.disk.on_shortage(error, self.accept_again)
        self.tail.is_ready = False
        return shortage(self._location.topic_partition, self._location.directory, error)

    def side_file_failed(self, error: OSError) -> StorageFailure:
        """Handle a failed write or rename of a file other than the batches. Staged batches are kept. Returns the exception to raise."""
        if is_shortage(error):
            return shortage(self._location.topic_partition, self._location.directory, error)
        return self.fail(error)

    def accept_again(self) -> None:
        """Accept writes again at the end of the turn in which one did not fit."""
        self.is_refusing = False

    def fail(self, error: OSError) -> StorageFailure:
        """Take the log offline after a disk failure, which leaves unflushed data in an unknown state. Returns the exception to raise."""
        self.go_offline()
        self._location.disk.on_failure(error)
        return StorageFailure(f"the log of {self._location.topic_partition} in {self._location.directory} failed: {error}")

    def go_offline(self) -> None:
        """Reject further writes and drop unwritten batches."""
        self.is_offline = True
        self.unfinished_cut = None
        self.tail.is_ready = False
        self._take_back()

    def cut_torn_tail(self) -> None:
        """Truncate the remains of a write that did not fit. Nothing may be staged.

        Raises:
            OSError: the truncation failed; nothing may be written.
        """
        if self._is_torn:
            if self.tail.has_stuck_write():
                raise DiskStalled(self._location.directory)
            self._segments.active.cut_at(int(self.tail.end.written_size))
            self._is_torn = False

    def _take_back(self) -> None:
        """Roll back all unwritten batches."""
        tail = self.tail
        if not tail.has_unwritten:
            return
        log_end_offset = int(tail.log_end_offset)
        kept = {**_kept_from(self._staged, int(tail.write_end_offset())), **_kept_from(self._begun, log_end_offset)}
        tail.drop_staged()
        tail.is_owner_waiting = False
        self._staged = self._begun = None
        self._producers.take_back(kept, log_end_offset)
        # Keep an epoch that starts at the log end: its leader may have opened it without a record.
        self._leader_epochs.truncate_from_end(log_end_offset + 1)
        tail.leader_epoch = self._leader_epochs.written_epoch

    def apply_write_caching(self) -> None:
        """Let the tail's writes wait for the journal, unless the topic opts out or nothing runs the journal's rounds."""
        tail = self.tail
        backlog = tail.backlog
        was_synced = tail.is_synced
        tail.is_synced = backlog is not None and backlog.directory.on_waiting is not None and not self._configuration.is_write_cached
        if backlog is None or tail.is_synced == was_synced:
            return
        tail.advance_durable_end(min(tail.recovery_point, tail.log_end_offset))
        # The bytes that the backlog has kept will not reach the log end, once cached writes follow them.
        if tail.is_sync_pending() or backlog.parts is not None:
            backlog.request_segment_sync()

    def _apply_configuration(self) -> None:
        configuration = self._configuration
        self.tail.is_log_append_time = configuration.message_timestamp_type == TimestampType.LOG_APPEND_TIME
        self.tail.segment_bytes = configuration.segment_bytes
        self.tail.segment_ms = configuration.segment_ms
        self.apply_write_caching()
        if configuration.is_compacted and configuration.max_compaction_lag_ms > 0:
            self.tail.segment_ms = min(configuration.segment_ms, configuration.max_compaction_lag_ms)


def _kept_from(unwritten: _Unwritten | None, offset: int) -> dict[int, ProducerEntry | None]:
    """The previous states of the producers that the batches from `offset` on have changed."""
    return unwritten.kept if unwritten is not None and unwritten.kept_at == offset else {}


def _paths_cut_at(segments: Segments, recovery_point: int) -> tuple[str, ...]:
    """The files of the segment that ends at the recovery point. An earlier process may have truncated it there, and no flush covers it."""
    before = segments.floor(recovery_point - 1) if recovery_point in segments.base_offsets else None
    return () if before is None else tuple(before.paths())


def _required_size(batches: bytes, position: int) -> int:
    size = int(batch_size_at(batches, position, len(batches)))
    if size <= 0:
        raise CorruptRecords(f"incomplete batch at byte {position} of {len(batches)}")
    return size
