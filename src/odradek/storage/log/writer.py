"""The writing end of one log: whatever changes where it ends, and is not hot enough for `tail`.

Rolls segments, appends several batches at once as a leader or a follower, checks transactions' markers, and knows what to do when the disk
refuses. It is what the tail calls when something rare happens.

A write that did not fit is as if it had never been asked for: what part of it reached the file is cut off before anything else is written,
and producers, epochs and index entries are as before its batches (`_take_back`). Beside the batches nothing needs room at once: index
entries, aborted transactions and leader epochs wait in memory, and the recovery point with them. Any other error takes the log offline.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import final

from odradek.base.error_numbers import INVALID_PRODUCER_EPOCH, TRANSACTION_COORDINATOR_FENCED
from odradek.base.errors import CorruptRecords, StorageFailure
from odradek.config.topic.log_configuration import LogConfiguration, TimestampType
from odradek.records.end_marker import read_end_marker
from odradek.records.header import ACCEPTED, BatchHeader, batch_size_at, is_crc_right, parse_header
from odradek.storage.errors import NoRoom, UnexpectedOffset, is_shortage, room_can_wait, shortage
from odradek.storage.log.location import LogLocation
from odradek.storage.log.tail import LogTail, StagedAppend
from odradek.storage.producers.entry import ProducerEntry
from odradek.storage.producers.states import CompletedTransaction
from odradek.storage.recovery.loader import LoadedLog
from odradek.storage.recovery.rebuild import marker_in, replay_batch
from odradek.storage.segment.segment import Segment
from odradek.storage.segment.segment_end import INT32_MAX
from odradek.storage.segment.segments import Segments


@final
class _Unwritten:
    """What batches that are not written yet have done to producers."""

    __slots__ = ("completed", "kept", "kept_at")

    def __init__(self) -> None:
        self.completed: list[CompletedTransaction] = []
        # Producers, None for new ones, as they were before the batches that were staged from `kept_at` on.
        self.kept: dict[int, ProducerEntry | None] = {}
        self.kept_at = -1


@final
class LogWriter:
    """Appends to the last of `loaded`'s segments. `paths_to_sync` and the versions of names are for the log's flushes."""

    __slots__ = (
        "_begun",
        "_configuration",
        "_is_torn",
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
        # Of what is staged, and of what a thread writes; None until there is a batch of a producer.
        self._staged: _Unwritten | None = None
        self._begun: _Unwritten | None = None
        # Behind the last batch there is part of one that did not fit, which could not be cut off yet.
        self._is_torn = False
        self._was_short = False
        self.is_offline = False
        # What takes the log from half of a cut to its end. Until that has been done the log is offline, but not for good.
        self.unfinished_cut: Callable[[], None] | None = None
        # Until the turn in which a write did not fit is over: a later batch must not get the offsets that its responses name already.
        self.is_refusing = False
        self.paths_to_sync: tuple[str, ...] = () if loaded.is_settled else _paths_cut_at(loaded.segments, loaded.recovery_point)
        # How often the log got new files, and up to which of these their names are on the disk for good.
        # An empty segment may have been made just now, behind whatever is durable.
        is_durable = loaded.is_settled or (loaded.recovery_point >= loaded.log_end_offset and loaded.segments.active.size > 0)
        self.names_version = 0 if is_durable else 1
        self.durable_names_version = 0
        # Whether partition.metadata is one of the files.
        self.has_topic_id = loaded.topic_id is not None
        self.tail = LogTail(self, self._segments.active, self._producers.entries, loaded.log_start_offset, loaded.log_end_offset)
        self.tail.leader_epoch = self._leader_epochs.written_epoch
        self._apply_configuration()

    @property
    def has_new_names(self) -> bool:
        """Whether the log has files whose names a power cut could take away."""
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
        """Append every batch as a leader, all in one write: from the first one's base offset to the last one's last offset.

        Stops at the first batch that is refused and returns its error; what came before is appended.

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
        """Append the batches in `frame[start:end]` with the offsets and epochs they have. The new log end offset.

        An incomplete one at the end is left out. If all are good and not `is_written`, they are staged, and the caller writes them.

        Raises:
            CorruptRecords: a checksum or the structure of a batch is wrong; what came before is appended.
            UnexpectedOffset: a batch begins below the log end offset.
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
        """Take a transactional batch that a coordinator of this node made, with offset and epoch on it; the error of its producer, or 0.

        Only the producer's epoch is checked: a coordinator numbers nothing.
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
            self._location.clock.now_ms(),
        )
        if due:
            # A compacted log has offset gaps. They stay inside a segment, because recovery takes a gap between two for lost records.
            overflows_index = header.last_offset() - self.tail.end.base_offset > INT32_MAX
            self.roll_at(offset if overflows_index else int(self.tail.staged_end_offset))
        if header.partition_leader_epoch > self.tail.leader_epoch:
            self.note_leader_epoch(int(header.partition_leader_epoch), offset)
            self.tail.leader_epoch = header.partition_leader_epoch
        if header.producer_id >= 0:
            self.keep_producer(int(header.producer_id), self._producers.entries.get(int(header.producer_id)))
        completed = replay_batch(self._producers, header, batches, position)
        if completed is not None:
            self._unwritten().completed.append(completed)
            self.tail.is_owner_waiting = True
        self.tail.stage_as_is(batches, position, header)

    def cut(self, steps: Callable[[], None]) -> None:
        """Take the `steps` of a cut, which can be repeated from the first wherever they have failed. Nothing may be staged.

        Raises:
            StorageFailure: the disk refused, and the log is offline; after `NoRoom` until `finish_cut`.
        """
        try:
            steps()
        except OSError as error:
            if not is_shortage(error):
                raise self.fail(error) from error
            self.go_offline()
            self.unfinished_cut = steps
            raise self.side_file_failed(error) from error

    def finish_cut(self) -> None:
        """As `Log.finish_cut`."""
        steps, self.unfinished_cut = self.unfinished_cut, None
        if steps is not None:
            self.is_offline = False
            self.cut(steps)

    def attach_active(self, log_end_offset: int) -> None:
        """Go on at `log_end_offset` in the last segment, after the log was cut."""
        active = self._segments.active
        active.prepare_appends(self._configuration)
        self.tail.attach(active, log_end_offset)
        self.tail.leader_epoch = self._leader_epochs.written_epoch
        self.tail.high_watermark = min(int(self.tail.high_watermark), log_end_offset)
        self._staged = None

    # What the tail asks for (`tail.TailOwner`).

    def prepare_tail(self) -> None:
        if self.is_offline:
            raise StorageFailure(f"the log of {self._location.topic_partition} is offline after a disk error")
        if self.is_refusing:
            raise NoRoom(f"there was no disk space for the log of {self._location.topic_partition}")
        try:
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
            new = self._location.new_segment(base_offset, self._configuration)
            self._leave(old, base_offset)
        except OSError as error:
            raise self.write_failed(error) from error
        self.names_version += 1
        self._segments.add(new)
        new.prepare_appends(self._configuration)
        self.tail.attach(new, int(self.tail.log_end_offset))

    def _leave(self, segment: Segment, end_offset: int) -> None:
        """Bring what belongs to a segment beside its batches to the disk. What does not fit waits for the next flush, or was not needed."""
        with room_can_wait():
            segment.leave()
        if self.tail.recovery_point >= end_offset:
            # All batches are durable already, so the next flush begins behind them. The last entry of the time index is new, and what was
            # cut off behind them would come back with a power cut.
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
        self.write_epochs()

    def write_epochs(self) -> None:
        """Bring the leader epochs to their file; without room for them they wait for the next append or flush.

        Raises:
            StorageFailure: the disk refused; the log is offline.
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
        """A write has ended well; the transactions that it has ended are over."""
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
        try:
            with room_can_wait():
                self.tail.end.write_indexes()
        except OSError as error:
            raise self.write_failed(error) from error

    # When the disk refuses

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
        """Something else than batches could not be written or renamed. What is staged stays. Returns what to raise."""
        if is_shortage(error):
            return shortage(self._location.topic_partition, self._location.directory, error)
        return self.fail(error)

    def accept_again(self) -> None:
        """The turn in which a write did not fit is over."""
        self.is_refusing = False

    def fail(self, error: OSError) -> StorageFailure:
        """The disk is broken; nothing more is taken, and nobody can say what of the unflushed is in the file. Returns what to raise."""
        self.go_offline()
        self._location.disk.on_failure(error)
        return StorageFailure(f"the log of {self._location.topic_partition} in {self._location.directory} failed: {error}")

    def go_offline(self) -> None:
        """Take nothing more; what is not written is dropped."""
        self.is_offline = True
        self.unfinished_cut = None
        self.tail.is_ready = False
        self._take_back()

    def cut_torn_tail(self) -> None:
        """Cut off what is left of a write that did not fit. Nothing may be staged.

        Raises:
            OSError: it could not be cut; nothing may be written.
        """
        if self._is_torn:
            self._segments.active.cut_at(int(self.tail.end.written_size))
            self._is_torn = False

    def _take_back(self) -> None:
        """Be as before everything that is not written."""
        tail = self.tail
        if not tail.has_unwritten:
            return
        log_end_offset = int(tail.log_end_offset)
        kept = {**_kept_from(self._staged, int(tail.write_end_offset())), **_kept_from(self._begun, log_end_offset)}
        tail.drop_staged()
        tail.is_owner_waiting = False
        self._staged = self._begun = None
        self._producers.take_back(kept, log_end_offset)
        # An epoch that begins at the end of the log may have been opened by its leader without a record.
        self._leader_epochs.truncate_from_end(log_end_offset + 1)
        tail.leader_epoch = self._leader_epochs.written_epoch

    def _apply_configuration(self) -> None:
        configuration = self._configuration
        self.tail.is_log_append_time = configuration.message_timestamp_type == TimestampType.LOG_APPEND_TIME
        self.tail.segment_bytes = configuration.segment_bytes
        self.tail.segment_ms = configuration.segment_ms
        self.tail.flush_messages = configuration.flush_messages
        if configuration.is_compacted and configuration.max_compaction_lag_ms > 0:
            self.tail.segment_ms = min(configuration.segment_ms, configuration.max_compaction_lag_ms)


def _kept_from(unwritten: _Unwritten | None, offset: int) -> dict[int, ProducerEntry | None]:
    """The producers as they were before the batches from `offset` on, as far as these have changed them."""
    return unwritten.kept if unwritten is not None and unwritten.kept_at == offset else {}


def _paths_cut_at(segments: Segments, recovery_point: int) -> tuple[str, ...]:
    """The files of the segment that ends where the log is durable: an earlier process may have cut it there, and no flush waits for it."""
    before = segments.floor(recovery_point - 1) if recovery_point in segments.base_offsets else None
    return () if before is None else tuple(before.paths())


def _required_size(batches: bytes, position: int) -> int:
    size = int(batch_size_at(batches, position, len(batches)))
    if size <= 0:
        raise CorruptRecords(f"incomplete batch at byte {position} of {len(batches)}")
    return size
