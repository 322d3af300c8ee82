"""One partition's log: opening, appending, truncating, flushing and closing (`UnifiedLog.java`). Reads are in `readable_log`.

Appending has two steps, so that one turn of the event loop can batch its writes. `stage` assigns a batch its offsets, and `write_staged`
writes all staged batches and makes them visible. The compiled produce path calls both on `tail` directly.

Everything below the recovery point survives a power loss, and so does what a journal has (`use_journal`). The log belongs to the event
loop and has no locks; only `FlushWork.run` runs on another thread. Background work needs a lease from `owner`. A disk error takes
the log offline, and appends then raise `StorageFailure`.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from typing import final

from odradek.base.clock import Clock
from odradek.base.errors import StorageFailure
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.records.header import BatchHeader, parse_header
from odradek.storage.errors import LogBusy, UnexpectedOffset
from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.files.delayed_deletions import DelayedDeletions
from odradek.storage.files.disk_steps import DiskSteps
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.open_files import OpenFiles
from odradek.storage.journal.backlog import LogBacklog
from odradek.storage.log.flush_work import FlushWork
from odradek.storage.log.flusher import LogFlusher
from odradek.storage.log.location import LogLocation
from odradek.storage.log.owner import LogOwner, Revocation
from odradek.storage.log.partition_metadata import write_partition_metadata
from odradek.storage.log.readable_log import ReadableLog
from odradek.storage.log.tail import StagedAppend
from odradek.storage.log.truncation import LogTruncation
from odradek.storage.log.unset_timestamps import UnsetTimestamps
from odradek.storage.producers.entry import ProducerEntry
from odradek.storage.recovery.loader import LoadedLog, load_log
from odradek.storage.recovery.rebuild import ScanListener, nobody_listens
from odradek.storage.segment.segment import Segment


@final
class Log(ReadableLog):
    """The log of one partition."""

    __slots__ = ("_flusher", "first_dirty_offset", "hole_offset", "owner", "repeats_cleaning_until", "topic_id", "unset_timestamps")

    def __init__(self, location: LogLocation, configuration: LogConfiguration, loaded: LoadedLog) -> None:
        super().__init__(location, configuration, loaded)
        self.topic_id = loaded.topic_id
        # The first offset at which a power loss may have dropped records. None if there is no doubt, or it has been dealt with.
        self.hole_offset = loaded.hole_offset
        # Where the last cleaning ended. None if the log was never cleaned.
        self.first_dirty_offset: int | None = None
        # The end of the clean range while it is compacted again to remove its tombstones, and otherwise -1.
        self.repeats_cleaning_until = -1
        # None until a timestamp lookup scans the log.
        self.unset_timestamps: UnsetTimestamps | None = None
        self.owner = LogOwner()
        self._flusher = LogFlusher(location, loaded.segments, loaded.leader_epochs, self._writer)
        self.leader_epochs.syncs_every_write = configuration.remote_storage_enable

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
        """Open the log in `directory`, creating it if needed. The offsets come from the checkpoints, and are 0 if those have no entry.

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
        first_segment_offset: int | None = None,
        was_clean: bool = False,
        names: list[str] | None = None,
        on_scanned: ScanListener = nobody_listens,
    ) -> Log:
        """Like `open`, but with resources that several logs share. See `load_log` for the other arguments."""
        loaded = load_log(
            location,
            configuration,
            topic_id=topic_id,
            recovery_point=recovery_point,
            log_start_offset=log_start_offset,
            first_segment_offset=first_segment_offset,
            was_clean=was_clean,
            names=names,
            on_scanned=on_scanned,
        )
        opened = cls(location, configuration, loaded)
        if log_start_offset > 0:
            # Segments that an earlier process removed can still come back after a power loss, so the checkpoint must keep this log.
            opened._flusher.removals_count = 1
        return opened

    def release_files(self) -> None:
        """Close all files; they reopen on demand. An open file would keep holding the disk space of a deleted log."""
        for segment in self.segments:
            segment.close()

    def settle_in(self, open_files: OpenFiles, rng: random.Random, deletions: DelayedDeletions) -> None:
        """Share these resources with the node's other logs from now on. No file may be open."""
        if deletions is not self.location.deletions:
            deletions.take_over(self.location.deletions)
        self.location.open_files = open_files
        self.location.rng = rng
        self.location.deletions = deletions
        for segment in self.segments:
            segment.settle_in(open_files)

    @property
    def is_log_start_in_names(self) -> bool:
        """Whether the name of the first segment gives the log start offset, even after a power loss."""
        is_first = self.log_start_offset == self.segments.first.base_offset and self._flusher.are_removals_durable
        return is_first and not self.configuration.remote_storage_enable

    @property
    def is_time_index_complete(self) -> bool:
        """Whether `offset_for_timestamp` and `offset_of_max_timestamp` are known to cover every batch."""
        return self.tail.unchecked_offset >= self.tail.log_end_offset

    @property
    def is_offline(self) -> bool:
        """Whether the log rejects writes because its disk failed, it was deleted, or it `is_half_cut`."""
        return self._writer.is_offline

    @property
    def configuration(self) -> LogConfiguration:
        return self._writer.configuration

    @configuration.setter
    def configuration(self, configuration: LogConfiguration) -> None:
        """Apply changed settings from the next batch on."""
        self._writer.configuration = configuration
        self.leader_epochs.syncs_every_write = configuration.remote_storage_enable
        if not configuration.is_compacted:
            self.owner.preempt_cleaning()
        if not configuration.remote_storage_enable:
            # The remote segments are about to be deleted. If tiering is enabled again, local retention must not rely on them.
            self.highest_remote_offset = -1

    @property
    def is_refusing(self) -> bool:
        """Whether a write in this turn ran out of disk space. It was rolled back, and the log rejects writes until the turn ends."""
        return self._writer.is_refusing

    def assign_topic_id(self, topic_id: Uuid) -> None:
        """Record the topic id of a log that has none yet.

        Raises:
            StorageFailure: the disk is full (`NoRoom`) or has failed.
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
        """Stage the validated batch at `start` of `frame` for the next write; see `LogTail.stage`.

        Raises:
            StorageFailure: the log is offline.
        """
        return self.tail.stage(frame, start, header, leader_epoch, now_ms)

    def write_staged(self) -> bool:
        """Write all staged batches and make them visible. Returns False if nothing was staged.

        Raises:
            StorageFailure: the write failed; the log is offline.
        """
        return self.tail.write_staged()

    def stage_of_coordinator(self, batch: bytes) -> int:
        """Like `stage`, for a transactional batch that starts at `staged_end_offset`; see `LogWriter.stage_of_coordinator`.

        Raises:
            StorageFailure: the log currently rejects writes.
        """
        return self._writer.stage_of_coordinator(batch)

    @property
    def staged_end_offset(self) -> int:
        """The offset that the next batch to be staged gets."""
        return int(self.tail.staged_end_offset)

    def append(self, batches: bytes, leader_epoch: int, now_ms: int) -> StagedAppend:
        """Append batches as the leader, in one write. The result spans from the first base offset to the last offset.

        Stops at the first rejected batch and returns its error. The batches before it are appended.

        Raises:
            CorruptRecords: `batches` does not consist of whole batches of magic 2.
            StorageFailure: the log is offline.
        """
        return self._writer.append(batches, leader_epoch, now_ms)

    def append_as_follower(self, frame: bytes, start: int = 0, end: int | None = None, *, is_written: bool = True) -> int:
        """Append the batches in `frame[start:end]` with their own offsets and epochs. Returns the new log end offset.

        An incomplete batch at the end is ignored. If all batches are valid and `is_written` is False, they are only staged.

        Raises:
            CorruptRecords: a checksum or the structure of a batch is wrong; what came before is appended.
            UnexpectedOffset: a batch starts below the log end offset.
            StorageFailure: the log is offline.
        """
        try:
            return self._writer.append_as_follower(frame, start, end, is_written=is_written)
        except UnexpectedOffset:
            first = parse_header(frame, start)
            log_start_offset = self.log_start_offset
            if self.log_end_offset != log_start_offset or not first.base_offset < log_start_offset <= first.last_offset():
                raise
        # DeleteRecords can move the leader's log start into the middle of a batch. This log must then start with that whole batch.
        self.truncate_fully_and_start_at(int(first.base_offset), log_start_offset)
        return self._writer.append_as_follower(frame, start, end, is_written=is_written)

    def truncate_to(self, offset: int, *, is_waiting: bool = True) -> bool:
        """Remove all records from `offset` on. Returns False if the log ends at or before `offset`.

        Without `is_waiting`, the directory's threads wait for the disk, and the log `is_truncating` until they have finished.

        If `offset` is only in the remote store, the log restarts at its log start offset, and the follower rebuilds its state from the
        leader. Apache Kafka moves the log start to `offset`, and deletes the remote segments below it once this replica leads.

        Raises:
            StorageFailure: the disk failed; the log is offline, after `NoRoom` only if it `is_half_cut`.
        """
        self.finish_cut()
        if self.configuration.remote_storage_enable and offset < self.segments.first.base_offset:
            offset = min(offset, self.log_start_offset)
        for damage in self.known_damage():
            if damage.first_offset == offset:
                # A search for this offset would read the corrupt header.
                damage.segment.remember(offset, damage.position)
        self._prepare_truncation(offset, removes_records=offset < self.staged_end_offset)
        try:
            return self._truncation.truncate_to(offset, is_waiting=is_waiting)
        except OSError as error:
            raise self._writer.side_file_failed(error) from error

    def accept_gaps(self) -> None:
        """Flush the log and checkpoint its recovery point, so that the next recovery does not take its present gaps for lost records.

        The log is offline meanwhile (`run_offline`). On a full disk, the regular flush and checkpoint do it later.

        Raises:
            StorageFailure: the disk failed.
        """
        self.run_offline(self._truncation.accept_gaps)

    def run_offline(self, make_steps: Callable[[], DiskSteps]) -> None:
        """Run steps like those of a truncation: the log `is_truncating` until the directory's threads have finished their calls.

        Raises:
            StorageFailure: as `truncate_to`.
        """
        self.finish_cut()
        self._truncation.run_offline(make_steps)

    def require_idle(self) -> None:
        """Raises LogBusy if the log `is_truncating`."""
        if self.is_truncating:
            raise LogBusy(f"a thread is working on the log of {self.topic_partition}")

    def truncate_fully_and_start_at(self, offset: int, log_start_offset: int | None = None, *, is_waiting: bool = True) -> None:
        """Remove all records and restart the log at `offset`. `is_waiting` is as in `truncate_to`.

        Raises:
            StorageFailure: as `truncate_to`.
        """
        self._prepare_truncation(offset, removes_records=True)
        self._truncation.truncate_fully_and_start_at(offset, log_start_offset, is_waiting=is_waiting)

    @property
    def is_half_cut(self) -> bool:
        """Whether the log `is_truncating`, or a truncation lacked disk space or descriptors. Files, epochs and producers may disagree."""
        return self._writer.unfinished_cut is not None

    @property
    def is_truncating(self) -> bool:
        """Whether a truncation waits for a thread, after which it continues automatically."""
        run = self._writer.unfinished_cut
        return run is not None and run.is_in_thread

    def finish_cut(self, *, is_waiting: bool = True) -> None:
        """Complete an unfinished truncation and bring the log back online. `is_waiting` is as in `truncate_to`.

        Raises:
            StorageFailure: as `truncate_to`.
        """
        if self.is_half_cut:
            self._truncation.finish_cut(is_waiting=is_waiting)

    def _prepare_truncation(self, offset: int, *, removes_records: bool) -> None:
        """Complete an interrupted truncation, stop background work, and forget that the log was clean from `offset` on."""
        self.finish_cut()
        if self.first_dirty_offset is not None:
            self.first_dirty_offset = min(self.first_dirty_offset, offset)
        self.repeats_cleaning_until = min(self.repeats_cleaning_until, offset)
        if removes_records:
            self.unset_timestamps = None
            # Other records will get these offsets, and local retention must not take them for copied.
            self.highest_remote_offset = min(self.highest_remote_offset, offset - 1)
            try:
                self.owner.revoke_all(Revocation.TRUNCATED)
            except OSError as error:
                raise self._writer.side_file_failed(error) from error
            for damage in self.damage:
                if damage.readable_offset > offset:
                    self.forget_damage(damage)
                    # The start of the range may remain.
                    self.suspect(damage.first_offset)

    def begin_behind_remote(
        self, offset: int, log_start_offset: int, leader_epochs: Sequence[EpochStart], producers: Sequence[ProducerEntry]
    ) -> None:
        """Remove all records and restart the local log at `offset`. The remote store has the offsets from `log_start_offset` up to it.

        `leader_epochs` and `producers` are the state at `offset`, as read from the store. The call does not wait for the disk.

        Raises:
            StorageFailure: as `truncate_to`.
        """
        self._prepare_truncation(offset, removes_records=True)
        self._truncation.begin_behind_remote(offset, log_start_offset, leader_epochs, producers)

    def delete_records_before(self, offset: int) -> bool:
        """Advance the log start to `offset`. Retention deletes the segments below it. Returns False if it was already there.

        Raises:
            OffsetOutOfRange: `offset` is above the high watermark.
            StorageFailure: the disk failed; the log is offline.
        """
        return self._truncation.delete_records_before(offset)

    def remove_segments(self, segments: list[Segment]) -> None:
        """Remove segments and their producer snapshots from the log. The files are deleted after `file.delete.delay.ms`.

        Raises:
            StorageFailure: the disk failed; the log is offline, or the rest of the segments can be removed another time (`NoRoom`).
        """
        if self.configuration.remote_storage_enable:
            # If the log start has passed segments that were never copied, the first epoch's start is the durable record of that.
            self._writer.write_epochs()
        self._truncation.remove_segments(segments)

    def restore_leader_epochs(self, earlier: Sequence[EpochStart]) -> None:
        """Prepend epochs that were recovered from the remote store, if any, and bring the checkpoint up to date.

        Raises:
            StorageFailure: the disk failed; the log is offline.
        """
        if earlier:
            self.leader_epochs.fill_in(earlier)
        self.leader_epochs.is_partial &= self.leader_epochs.starts_after(self.log_start_offset)
        self._writer.write_epochs_soon()

    def epoch_steps(self) -> DiskSteps:
        """Bring the leader epoch checkpoint up to date, so that `remove_segments` need not sync it."""
        return self._writer.epoch_steps()

    def roll(self) -> Segment:
        """Start a new segment at the log end, unless the active one is empty."""
        self.tail.write_staged()
        self._writer.roll_at(self.log_end_offset)
        return self.segments.active

    def begin_flush(self, up_to: int | None = None, *, spares_last_indexes: bool = False, holds_files: bool = True) -> FlushWork | None:
        """Prepare the fsyncs that make everything below `up_to` durable, or return None if it is. Call `run` and `end_flush` next.

        `spares_last_indexes` is for a log that is fully scanned after every crash: an index is then synced only when its segment is rolled.
        A caller that collects the work of many logs passes `holds_files=False`, so that the work keeps no file open while it waits.

        Raises:
            StorageFailure: the log is offline. After one failed fsync, a later one may succeed although data was lost.
            NoRoom: the indexes or epochs do not fit on the disk. The log is unchanged.
        """
        return self._flusher.begin(up_to, spares_last_indexes=spares_last_indexes, holds_files=holds_files)

    def begin_flush_of_batches(self, *, holds_files: bool = True) -> FlushWork:
        """Like `begin_flush`, but only the batches become durable, and the recovery point stays. It needs no disk space.

        Raises:
            StorageFailure: a file could not be opened, because too many are open (`NoDescriptors`) or the disk failed.
        """
        return self._flusher.begin_of_batches(holds_files=holds_files)

    def end_flush(self, work: FlushWork) -> None:
        """Record that `work` has run, so what it covers is durable."""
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
        """Take the log offline after `FlushWork.run` failed, because unflushed data may be lost.

        The log stays online if a file merely could not be opened. The next flush then covers the same data.
        """
        self._flusher.failed(failure)

    @property
    def is_at_rest(self) -> bool:
        """Whether the log and its file names are durable and unchanged, so that closing it barely waits for the disk."""
        return not self.tail.is_ready and not self._writer.has_new_names and self.leader_epochs.is_settled(self.log_end_offset)

    def use_journal(self, backlog: LogBacklog[Log] | None) -> None:
        """Pass the writes to `backlog` from now on. Its next round syncs what is not durable yet."""
        self.tail.backlog = backlog
        self.tail.is_synced = False
        self._writer.apply_write_caching()

    @property
    def has_unflushed_segments(self) -> bool:
        """Whether a segment has been rolled that is not durable yet; the driver flushes up to `segments.active.base_offset`."""
        return self.segments.active.base_offset > self.recovery_point

    def take_producer_snapshot(self, *, sync: bool = True) -> None:
        """Write a producer snapshot at the log end if there is none."""
        self.producers.end_offset = self.log_end_offset
        snapshot = self.producers.take_snapshot(sync=sync)
        if snapshot is not None and self.producers.entries:
            # An empty snapshot need not be durable.
            self._writer.names_version += 1

    def write_for_close(self) -> None:
        """Write everything that `close` would write, but sync nothing.

        The caller then syncs the whole file system and calls `note_all_durable` and `close`. If the sync fails, it must call neither.

        Raises:
            StorageFailure: the disk failed, or the log is offline.
        """
        self.finish_cut()
        if self.is_offline:
            raise StorageFailure(f"the log of {self.topic_partition} is offline")
        self.tail.write_staged()
        try:
            self._writer.cut_torn_tail()
            self.leader_epochs.spare_file(self.log_end_offset)
            self.take_producer_snapshot(sync=False)
            for segment in self.segments:
                segment.leave()
            self._flusher.write_unflushed()
            self.release_files()
        except OSError as error:
            raise self._writer.write_failed(error) from error

    def note_all_durable(self) -> None:
        """Record that the file system was synced after `write_for_close`."""
        self._flusher.note_all_durable()

    def close(self) -> None:
        """Write a producer snapshot and the last index entries, make everything durable, and close the files.

        Raises:
            StorageFailure: the disk failed.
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
                # The flush has covered the other segments, and a second fsync would cost time.
                if segment not in flushed:
                    segment.sync()
            # If all records were deleted there was nothing to flush, but the first epoch's start offset has changed.
            self.leader_epochs.make_durable()
            self._flusher.sync_leftovers()
            for segment in self.segments:
                segment.close()
        except OSError as error:
            raise self._writer.write_failed(error) from error
        self.tail.is_ready = False

    def parts(self) -> LoadedLog:
        """The log's current state, in the form that the loader returns."""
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
        """Reject all further writes and stop background work, because the directory has failed or the log is deleted."""
        self.owner.revoke_all(Revocation.OFFLINE)
        self._writer.go_offline()

    def rename_directory(self, directory: str) -> None:
        """Rename the directory of a log that is being deleted or set aside. Background work stops, and open files stay open."""
        self.owner.revoke_all(Revocation.OFFLINE)
        self.location.filesystem.rename(self.directory, directory)
        self.moved_to(directory)

    def moved_to(self, directory: str) -> None:
        """The log's files are in `directory` now."""
        self.location.directory = directory
        self.leader_epochs.moved_to(directory)
        self.producers.moved_to(directory)
        for segment in self.segments:
            segment.moved_to(directory)
