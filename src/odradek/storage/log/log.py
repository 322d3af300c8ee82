"""One partition's log: segments, leader epochs, producers, and the offsets that bound what may be read (`UnifiedLog.java`).

Appending has two steps, so that the turns of the loop gather work: `stage` gives a batch its offsets, `write_staged` brings all that was
staged to the file and shows it to readers. The hot part of both is `tail`, which the compiled produce path calls directly.

Invariants: log start <= high watermark <= log end, last stable offset <= high watermark; readers see only what is written;
what is below the recovery point survives a power cut. One owner, no locks: only `FlushWork.run` may happen on another thread.
An error of the disk makes the log go offline: from then on every append raises `StorageFailure`.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import final

from odradek.base.clock import Clock
from odradek.base.errors import StorageFailure
from odradek.base.identifiers import NO_LEADER_EPOCH, NO_OFFSET, NO_TIMESTAMP, TopicPartition, Uuid
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.records.header import BatchHeader, parse_header
from odradek.storage.errors import OffsetOutOfRange, UnexpectedOffset
from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.files.delayed_deletions import DelayedDeletions
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.open_files import OpenFiles
from odradek.storage.log import lookup as log_lookup
from odradek.storage.log.flush_work import FlushWork
from odradek.storage.log.flusher import LogFlusher
from odradek.storage.log.location import LogLocation
from odradek.storage.log.partition_metadata import write_partition_metadata
from odradek.storage.log.replacement import SegmentReplacement
from odradek.storage.log.tail import StagedAppend
from odradek.storage.log.truncation import LogTruncation
from odradek.storage.log.writer import LogWriter
from odradek.storage.producers.entry import ProducerEntry
from odradek.storage.recovery.loader import LoadedLog, load_log
from odradek.storage.recovery.rebuild import ScanListener, nobody_listens
from odradek.storage.segment.log_slice import LogSlice
from odradek.storage.segment.segment import Segment, TimestampAt
from odradek.storage.segment.transaction_index import AbortedTransaction


@final
class Log:
    """The log of one partition. `location` and what `loaded` holds belong to it from now on."""

    __slots__ = (
        "_flusher",
        "_writer",
        "first_dirty_offset",
        "highest_remote_offset",
        "hole_offset",
        "leader_epochs",
        "location",
        "producers",
        "replacement",
        "segments",
        "tail",
        "topic_id",
    )

    def __init__(self, location: LogLocation, configuration: LogConfiguration, loaded: LoadedLog) -> None:
        self.location = location
        self.segments = loaded.segments
        self.leader_epochs = loaded.leader_epochs
        self.producers = loaded.producers
        self.topic_id = loaded.topic_id
        # Where records may be missing since a power cut; None when there is nothing to doubt, or somebody has seen to it.
        self.hole_offset = loaded.hole_offset
        # Up to where a cleaner has compacted the log last; None as long as none has.
        self.first_dirty_offset: int | None = None
        # While a cleaned segment takes the place of others.
        self.replacement: SegmentReplacement | None = None
        # The last offset that the remote store has of this log, -1 while none is known; who copies segments says so. Until then they stay.
        self.highest_remote_offset = -1
        self._writer = LogWriter(location, configuration, loaded)
        self._flusher = LogFlusher(location, loaded.segments, loaded.leader_epochs, self._writer)
        # The compiled produce path stages and writes here, without the log in between.
        self.tail = self._writer.tail
        self.tail.recovery_point = loaded.recovery_point

    @property
    def _truncation(self) -> LogTruncation:
        return LogTruncation(self.location, self.segments, self.leader_epochs, self.producers, self._writer, self._flusher)

    @classmethod
    def open(
        cls,
        filesystem: FileSystem,
        directory: str,
        topic_partition: TopicPartition,
        configuration: LogConfiguration,
        clock: Clock,
        *,
        topic_id: Uuid | None = None,
        recovery_point: int = 0,
        log_start_offset: int = 0,
        was_clean: bool = False,
        open_files: OpenFiles | None = None,
        rng: random.Random | None = None,
        deletions: DelayedDeletions | None = None,
    ) -> Log:
        """The log in `directory`, made if there is none. The offsets are those of the checkpoints, 0 where these know nothing.

        Raises:
            OSError: the disk failed.
        """
        location = LogLocation(
            open_files or OpenFiles(filesystem),
            directory,
            topic_partition,
            clock,
            rng or random.Random(0),
            deletions or DelayedDeletions(filesystem),
        )
        return cls.load(
            location,
            configuration,
            topic_id=topic_id,
            recovery_point=recovery_point,
            log_start_offset=log_start_offset,
            was_clean=was_clean,
        )

    @classmethod
    def load(
        cls,
        location: LogLocation,
        configuration: LogConfiguration,
        *,
        topic_id: Uuid | None = None,
        recovery_point: int = 0,
        log_start_offset: int = 0,
        was_clean: bool = False,
        names: list[str] | None = None,
        on_scanned: ScanListener = nobody_listens,
    ) -> Log:
        """As `open`, in surroundings that several logs share. The rest is as for `load_log`."""
        loaded = load_log(
            location,
            configuration,
            topic_id=topic_id,
            recovery_point=recovery_point,
            log_start_offset=log_start_offset,
            was_clean=was_clean,
            names=names,
            on_scanned=on_scanned,
        )
        opened = cls(location, configuration, loaded)
        if log_start_offset > 0:
            # The checkpoint names the log: segments that a process before this one has removed may come back, too.
            opened._flusher.removals_count = 1
        return opened

    def release_files(self) -> None:
        """Close what is open; it is opened again when touched. An open file would keep the room of a log that is deleted."""
        for segment in self.segments:
            segment.close()

    def settle_in(self, open_files: OpenFiles, rng: random.Random, deletions: DelayedDeletions) -> None:
        """From now on share these with the other logs of the node. No file may be open."""
        if deletions is not self.location.deletions:
            deletions.take_over(self.location.deletions)
        self.location.open_files = open_files
        self.location.rng = rng
        self.location.deletions = deletions
        for segment in self.segments:
            segment.settle_in(open_files)

    @property
    def topic_partition(self) -> TopicPartition:
        return self.location.topic_partition

    @property
    def directory(self) -> str:
        return self.location.directory

    @property
    def log_start_offset(self) -> int:
        return int(self.tail.log_start_offset)

    @property
    def local_log_start_offset(self) -> int:
        """Where the part of the log begins that is on the local disk. What is between the log start and here is in the remote store."""
        return max(self.log_start_offset, self.segments.first.base_offset)

    @property
    def is_log_start_in_names(self) -> bool:
        """Whether the name of the first segment says where the log starts, also after a power cut."""
        is_first = self.log_start_offset == self.segments.first.base_offset and self._flusher.are_removals_durable
        return is_first and not self.configuration.remote_storage_enable

    @property
    def log_end_offset(self) -> int:
        """The offset that the next visible record gets; what is only staged does not count."""
        return int(self.tail.log_end_offset)

    @property
    def recovery_point(self) -> int:
        """What is below survives a power cut; a start after a crash scans from here."""
        return int(self.tail.recovery_point)

    @recovery_point.setter
    def recovery_point(self, offset: int) -> None:
        self.tail.recovery_point = offset

    @property
    def high_watermark(self) -> int:
        return int(self.tail.high_watermark)

    @high_watermark.setter
    def high_watermark(self, offset: int) -> None:
        """Set from a checkpoint or by a leader: brought within the log, and allowed to go back."""
        self.tail.high_watermark = max(self.log_start_offset, min(offset, self.log_end_offset))

    def advance_high_watermark(self, offset: int) -> bool:
        """Move the high watermark forward to `offset`, which the log has; says whether it moved."""
        if not self.tail.advance_high_watermark(offset):
            return False
        # Not only when a reader asks for the last stable offset: a follower has none.
        self.producers.forget_replicated(offset)
        return True

    @property
    def last_stable_offset(self) -> int:
        """Where the oldest undecided transaction begins, the high watermark if there is none below it."""
        high_watermark = self.high_watermark
        first_unstable = self.producers.first_unstable_offset(high_watermark)
        if first_unstable is None or first_unstable >= high_watermark:
            return high_watermark
        return max(first_unstable, self.log_start_offset)

    @property
    def size(self) -> int:
        """Bytes of batches that readers can see."""
        return self.segments.size()

    def size_by_segment(self) -> dict[str, int]:
        """How much of each segment's file is final, by name: what is behind may still be taken back."""
        return {segment.log.path.rpartition("/")[2]: segment.size for segment in self.segments}

    @property
    def truncations_count(self) -> int:
        """How often records were cut off, after which others may stand at their offsets."""
        return self._flusher.truncations_count

    @property
    def is_offline(self) -> bool:
        """Whether the disk has failed, the log was deleted or `is_half_cut`: it takes nothing."""
        return self._writer.is_offline

    @property
    def configuration(self) -> LogConfiguration:
        return self._writer.configuration

    @configuration.setter
    def configuration(self, configuration: LogConfiguration) -> None:
        """Settings changed while running act from the next batch on."""
        self._writer.configuration = configuration

    @property
    def is_refusing(self) -> bool:
        """Whether a write of this turn did not fit: it is not in the log, and until the turn is over nothing else is taken."""
        return self._writer.is_refusing

    def assign_topic_id(self, topic_id: Uuid) -> None:
        """Give a log the topic id that it does not have yet.

        Raises:
            StorageFailure: it could not be written; for want of room (`NoRoom`), or because the disk failed.
        """
        assert self.topic_id in (None, topic_id), f"{self.topic_partition} belongs to another topic"
        if self.topic_id is None:
            try:
                write_partition_metadata(self.location.filesystem, self.directory, topic_id)
            except OSError as error:
                raise self._writer.side_file_failed(error) from error
            self.topic_id = topic_id
            self._writer.has_topic_id = True
            self._writer.names_version += 1

    def stage(self, frame: bytes, start: int, header: BatchHeader, leader_epoch: int, now_ms: int) -> StagedAppend:
        """Take the checked batch at `start` of `frame` for the next write; see `LogTail.stage`.

        Raises:
            StorageFailure: the log is offline.
        """
        return self.tail.stage(frame, start, header, leader_epoch, now_ms)

    def write_staged(self) -> bool:
        """Write everything staged and show it to readers; False if there was nothing.

        Raises:
            StorageFailure: the disk refused; the log is offline.
        """
        return self.tail.write_staged()

    def stage_of_coordinator(self, batch: bytes) -> int:
        """As `stage`, for a transactional batch that begins at `staged_end_offset`; see `LogWriter.stage_of_coordinator`.

        Raises:
            StorageFailure: the log takes nothing now.
        """
        return self._writer.stage_of_coordinator(batch)

    @property
    def staged_end_offset(self) -> int:
        """The offset that the next batch to be staged gets."""
        return int(self.tail.staged_end_offset)

    def append(self, batches: bytes, leader_epoch: int, now_ms: int) -> StagedAppend:
        """Append every batch as a leader, all in one write: from the first one's base offset to the last one's last offset.

        Stops at the first batch that is refused and returns its error; what came before is appended.

        Raises:
            CorruptRecords: `batches` does not consist of whole batches of magic 2.
            StorageFailure: the log is offline.
        """
        return self._writer.append(batches, leader_epoch, now_ms)

    def append_as_follower(self, frame: bytes, start: int = 0, end: int | None = None, *, is_written: bool = True) -> int:
        """Append the batches in `frame[start:end]` with the offsets and epochs they have. The new log end offset.

        An incomplete one at the end is left out. If all are good and not `is_written`, they are staged, and the caller writes them.

        Raises:
            CorruptRecords: a checksum or the structure of a batch is wrong; what came before is appended.
            UnexpectedOffset: a batch begins below the log end offset.
            StorageFailure: the log is offline.
        """
        try:
            return self._writer.append_as_follower(frame, start, end, is_written=is_written)
        except UnexpectedOffset:
            first = parse_header(frame, start)
            log_start_offset = self.log_start_offset
            if self.log_end_offset != log_start_offset or not first.base_offset < log_start_offset <= first.last_offset():
                raise
        # Clients delete records, not batches. Where the leader's log begins within one, this log has to begin with the whole of it.
        self.truncate_fully_and_start_at(int(first.base_offset), log_start_offset)
        return self._writer.append_as_follower(frame, start, end, is_written=is_written)

    def read(
        self, offset: int, bytes_max: int, *, upper_bound: int | None = None, at_least_one: bool = True, never_waits: bool = False
    ) -> LogSlice:
        """Whole batches from the one that holds `offset`, at most `bytes_max` bytes, below `upper_bound` (the log end by default).

        The first batch may begin before `offset`; readers skip. With `at_least_one` it is given however large it is.

        Raises:
            OffsetOutOfRange: `offset` is below the log start or above the log end.
            MovedToRemote: `offset` is below the local log start; only the remote store has it.
            NotInMemory: only with `never_waits`, where the disk would have to be waited for.
            StorageFailure: the disk could not be read.
        """
        log_end_offset = self.log_end_offset
        if offset < self.tail.log_start_offset or offset > log_end_offset:
            raise OffsetOutOfRange(offset, log_start_offset=self.log_start_offset, log_end_offset=log_end_offset)
        upper = log_end_offset if upper_bound is None else min(upper_bound, log_end_offset)
        try:
            return log_lookup.slice_from(
                self.segments, self.tail, offset, bytes_max, upper_bound=upper, at_least_one=at_least_one, never_waits=never_waits
            )
        except OSError as error:
            raise self._writer.side_file_failed(error) from error

    def earliest(self) -> TimestampAt:
        """The log start, with its leader epoch."""
        start = self.log_start_offset
        first = self.leader_epochs.earliest
        return TimestampAt(NO_TIMESTAMP, start, first.epoch if first is not None and first.start_offset <= start else -1)

    def earliest_local(self) -> TimestampAt:
        """The local log start, with its leader epoch."""
        start = self.local_log_start_offset
        return TimestampAt(NO_TIMESTAMP, start, self.leader_epochs.epoch_for_offset(start))

    def latest_remote(self) -> TimestampAt:
        """The last offset that the remote store has, with its leader epoch; -1 for both where it has nothing."""
        offset = self.highest_remote_offset
        return TimestampAt(NO_TIMESTAMP, offset, self.leader_epochs.epoch_for_offset(offset))

    def earliest_pending_upload(self) -> TimestampAt:
        """The first offset that the remote store does not have yet, with its leader epoch.

        While nobody has told this log what the store has, although some of it is only there, that is -1 for both (KIP-1023).
        """
        if self.highest_remote_offset < 0:
            has_all = self.local_log_start_offset == self.log_start_offset
            return self.earliest() if has_all else TimestampAt(NO_TIMESTAMP, NO_OFFSET, NO_LEADER_EPOCH)
        offset = max(self.highest_remote_offset + 1, self.log_start_offset)
        return TimestampAt(NO_TIMESTAMP, offset, self.leader_epochs.epoch_for_offset(offset))

    def offset_for_timestamp(self, timestamp: int) -> TimestampAt | None:
        """The first record that is not earlier than `timestamp`, None if all are.

        Raises:
            StorageFailure: the disk could not be read.
        """
        try:
            return log_lookup.first_at_or_after(self.segments, timestamp, self.log_start_offset)
        except OSError as error:
            raise self._writer.side_file_failed(error) from error

    def offset_of_max_timestamp(self) -> TimestampAt | None:
        """The first record with the greatest timestamp, None in an empty log.

        Raises:
            StorageFailure: the disk could not be read.
        """
        try:
            return log_lookup.first_with_max_timestamp(self.segments)
        except OSError as error:
            raise self._writer.side_file_failed(error) from error

    def aborted_transactions(self, first_offset: int, upper_bound: int, *, never_waits: bool = False) -> list[AbortedTransaction]:
        """The aborted transactions with records from `first_offset` to before `upper_bound`.

        Raises:
            NotInMemory: only with `never_waits`, where the disk would have to be waited for.
            StorageFailure: the disk could not be read.
        """
        try:
            return log_lookup.aborted_transactions(self.segments, first_offset, upper_bound, never_waits=never_waits)
        except OSError as error:
            raise self._writer.side_file_failed(error) from error

    def truncate_to(self, offset: int) -> bool:
        """Cut off everything from `offset` on; False if the log does not reach that far.

        Raises:
            StorageFailure: the disk refused; the log is offline, after `NoRoom` only if it `is_half_cut`.
        """
        self.finish_cut()
        self._forget_cleaning(offset)
        try:
            return self._truncation.truncate_to(offset)
        except OSError as error:
            raise self._writer.side_file_failed(error) from error

    def truncate_fully_and_start_at(self, offset: int, log_start_offset: int | None = None) -> None:
        """Remove every record and begin anew at `offset`.

        Raises:
            StorageFailure: as `truncate_to`.
        """
        self.finish_cut()
        self._forget_cleaning(offset)
        self._truncation.truncate_fully_and_start_at(offset, log_start_offset)

    @property
    def is_half_cut(self) -> bool:
        """Whether a cut has stopped for want of room or descriptors: files, epochs and producers may disagree until `finish_cut`."""
        return self._writer.unfinished_cut is not None

    def finish_cut(self) -> None:
        """Bring a log that `is_half_cut` to the end of that cut, and back into use.

        Raises:
            StorageFailure: as `truncate_to`.
        """
        self._writer.finish_cut()

    def _forget_cleaning(self, offset: int) -> None:
        """What a cleaner knows of the log from `offset` on is not true any more."""
        if self.first_dirty_offset is not None:
            self.first_dirty_offset = min(self.first_dirty_offset, offset)
        if self.replacement is not None and offset < self.log_end_offset:
            self.replacement.give_up()

    def begin_behind_remote(
        self, offset: int, log_start_offset: int, leader_epochs: Sequence[EpochStart], producers: Sequence[ProducerEntry]
    ) -> None:
        """Remove every record and begin anew at `offset`. The remote store has what lies between `log_start_offset` and there.

        `leader_epochs` and `producers` are as the store has them of `offset`.

        Raises:
            StorageFailure: as `truncate_to`.
        """
        self.finish_cut()
        self._forget_cleaning(offset)
        self._truncation.begin_behind_remote(offset, log_start_offset, leader_epochs, producers)

    def delete_records_before(self, offset: int) -> bool:
        """Move the log start to `offset`; whole segments below it go with the next retention. False if it is there already.

        Raises:
            OffsetOutOfRange: `offset` is above the high watermark.
            StorageFailure: the disk refused; the log is offline.
        """
        return self._truncation.delete_records_before(offset)

    def remove_segments(self, segments: list[Segment]) -> None:
        """Take segments and their producer snapshots out of the log; the files go after `file.delete.delay.ms`.

        Raises:
            StorageFailure: the disk refused; the log is offline, or the rest of the segments can be removed another time (`NoRoom`).
        """
        self._truncation.remove_segments(segments)

    def roll(self) -> Segment:
        """Begin a new segment at the log end, unless the active one is empty."""
        self.tail.write_staged()
        self._writer.roll_at(self.log_end_offset)
        return self.segments.active

    def begin_flush(self, up_to: int | None = None, *, spares_last_indexes: bool = False) -> FlushWork | None:
        """What has to be waited for so that everything below `up_to` is durable; None if it is. Then `run`, then `end_flush`.

        `spares_last_indexes` is for a log that is scanned whole after every crash: its indexes are waited for when their segment is left.

        Raises:
            StorageFailure: the log is offline. A disk that has refused once may say yes to the next wait and have lost what was before it.
            NoRoom: what has to be written beside the batches does not fit; the log stands as before.
        """
        return self._flusher.begin(up_to, spares_last_indexes=spares_last_indexes)

    def begin_flush_of_batches(self) -> FlushWork:
        """As `begin_flush`, where there is no room for what lies beside the batches: these are durable then, the recovery point stays.

        Raises:
            StorageFailure: a file could not be opened; for want of descriptors (`NoDescriptors`), or because the disk failed.
        """
        return self._flusher.begin_of_batches()

    def end_flush(self, work: FlushWork) -> None:
        """The work has run: what it covers is durable."""
        self._flusher.end(work)

    def flush(self, up_to: int | None = None) -> None:
        """Make everything below `up_to` durable, waiting for the disk.

        Raises:
            StorageFailure: the disk failed.
        """
        work = self.begin_flush(up_to)
        if work is None:
            return
        try:
            work.run()
        except StorageFailure as failure:
            self.flush_failed(failure)
            raise
        self.end_flush(work)

    def flush_failed(self, failure: StorageFailure | None = None) -> None:
        """`FlushWork.run` has failed: nobody knows what of the unflushed is on the disk, so the log takes nothing more.

        Where only a file could not be opened, the disk has refused nothing, and the next flush waits for all of it.
        """
        self._flusher.failed(failure)

    @property
    def is_at_rest(self) -> bool:
        """Whether nothing has come since it was on the disk with all its names, so that closing it hardly waits."""
        return not self.tail.is_ready and not self._writer.has_new_names

    @property
    def is_flush_due(self) -> bool:
        """Whether `flush.messages` asks for a flush before anybody hears of the last append or reads it."""
        return self.tail.is_flush_due()

    @property
    def has_unflushed_segments(self) -> bool:
        """Whether a segment has been rolled that is not durable yet; the driver flushes up to `segments.active.base_offset`."""
        return self.segments.active.base_offset > self.recovery_point

    def take_producer_snapshot(self, *, sync: bool = True) -> None:
        """Write a producer snapshot at the log end if there is none."""
        self.producers.end_offset = self.log_end_offset
        snapshot = self.producers.take_snapshot(sync=sync)
        if snapshot is not None and self.producers.entries:
            # Of a log without producers nobody misses it.
            self._writer.names_version += 1

    def close(self) -> None:
        """Write a producer snapshot and the last index entries, make everything durable, and let go of the files.

        Raises:
            StorageFailure: the disk refused.
        """
        self.finish_cut()
        self.tail.write_staged()
        try:
            self._writer.cut_torn_tail()
            self.leader_epochs.spare_file(self.log_end_offset)
            self.take_producer_snapshot()
            left = [segment for segment in self.segments if segment.leave()]
            has_unflushed = self.recovery_point < self.log_end_offset
            flushed = self.segments.between(self.recovery_point, self.log_end_offset) if has_unflushed else []
            self.flush()
            for segment in left:
                # The others are on the disk, which takes its time to say so once more.
                if segment not in flushed:
                    segment.sync()
            # Where all records were deleted there was nothing to flush, and still an epoch that begins somewhere else now.
            self.leader_epochs.make_durable()
            self._flusher.sync_leftovers()
            for segment in self.segments:
                segment.close()
        except OSError as error:
            raise self._writer.write_failed(error) from error
        self.tail.is_ready = False

    def parts(self) -> LoadedLog:
        """What it consists of now."""
        return LoadedLog(
            segments=self.segments,
            leader_epochs=self.leader_epochs,
            producers=self.producers,
            topic_id=self.topic_id,
            log_start_offset=self.log_start_offset,
            log_end_offset=self.log_end_offset,
            recovery_point=self.recovery_point,
            hole_offset=self.hole_offset,
            is_settled=not self._writer.has_new_names,
        )

    def go_offline(self) -> None:
        """Take nothing more: the directory has failed, or the log is deleted."""
        self._writer.go_offline()

    def rename_directory(self, directory: str) -> None:
        """Give the log's directory another name; everything stays open."""
        self.location.filesystem.rename(self.directory, directory)
        self.moved_to(directory)

    def moved_to(self, directory: str) -> None:
        """The log's files are in `directory` now."""
        self.location.directory = directory
        self.leader_epochs.moved_to(directory)
        self.producers.moved_to(directory)
        for segment in self.segments:
            segment.moved_to(directory)
