"""Removes records from a log: from its end to match the leader, from its start for DeleteRecords, or as whole segments."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import final

from odradek.base.errors import StorageFailure
from odradek.storage.errors import NoRoom, OffsetOutOfRange, room_can_wait
from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.files.disk_steps import DiskCall, DiskSteps
from odradek.storage.files.names import DELETED_SUFFIX
from odradek.storage.log.flusher import LogFlusher
from odradek.storage.log.leader_epochs import LeaderEpochs
from odradek.storage.log.location import LogLocation
from odradek.storage.log.truncation_run import TruncationRun
from odradek.storage.log.writer import LogWriter
from odradek.storage.producers.entry import ProducerEntry
from odradek.storage.producers.states import ProducerStates
from odradek.storage.recovery.rebuild import rebuild_producers
from odradek.storage.recovery.restart_offset import write_restart_offset
from odradek.storage.segment.segment import Segment
from odradek.storage.segment.segments import Segments


@final
class LogTruncation:
    """The truncations of one log. `Log` has the same methods and creates one of these for each call."""

    __slots__ = ("_flusher", "_leader_epochs", "_location", "_producers", "_segments", "_tail", "_writer")

    def __init__(
        self,
        location: LogLocation,
        segments: Segments,
        leader_epochs: LeaderEpochs,
        producers: ProducerStates,
        writer: LogWriter,
        flusher: LogFlusher,
    ) -> None:
        self._location = location
        self._segments = segments
        self._leader_epochs = leader_epochs
        self._producers = producers
        self._writer = writer
        self._tail = writer.tail
        self._flusher = flusher

    def truncate_to(self, offset: int, *, is_waiting: bool) -> bool:
        """As `Log.truncate_to`."""
        assert offset >= 0
        tail = self._tail
        tail.write_staged()
        log_end_offset = int(tail.log_end_offset)
        if offset >= log_end_offset:
            self._leader_epochs.truncate_from_end(log_end_offset)
            if self._leader_epochs.syncs_every_write:
                # Recovery drops the epochs past the recovery point, so the file need not be replaced before the next append.
                self._writer.write_epochs_soon()
            else:
                self._leader_epochs.write_changes()
            # An epoch without records was removed, and must be recorded again with its first batch.
            tail.leader_epoch = self._leader_epochs.written_epoch
            return False
        if self._segments.first.base_offset > offset:
            self.truncate_fully_and_start_at(offset, None, is_waiting=is_waiting)
        else:
            self._run(partial(self._cut_end, offset), is_waiting=is_waiting)
        return True

    def run_offline(self, make_steps: Callable[[], DiskSteps]) -> None:
        """As `Log.run_offline`."""
        self._tail.write_staged()
        self._run(make_steps, is_waiting=False)

    def _run(self, make_steps: Callable[[], DiskSteps], *, is_waiting: bool) -> None:
        self._drive(TruncationRun(self._location, self._writer, make_steps), is_waiting=is_waiting)

    def finish_cut(self, *, is_waiting: bool) -> None:
        """As `Log.finish_cut`."""
        run = self._writer.unfinished_cut
        if run is not None:
            self._drive(run, is_waiting=is_waiting)

    def _drive(self, run: TruncationRun, *, is_waiting: bool) -> None:
        submit = None if is_waiting else self._writer.submit_call
        if submit is None:
            run.finish()
        else:
            run.start(submit)

    def _cut_end(self, offset: int) -> DiskSteps:
        tail = self._tail
        yield from self._void_journal_from(offset)
        yield from self._take_recovery_point_back(offset)
        self._remove([segment for segment in self._segments if segment.base_offset > offset])
        # Otherwise a power loss could restore the segments under another leader's epochs, after their offsets have been reused.
        yield self._sync_of_names()
        yield from self._segments.active.truncate_to(offset, self._location.clock.now_ms())
        self._leader_epochs.truncate_from_end(offset)
        yield from self._leader_epochs.write_steps()
        yield from self._set_log_start(min(offset, int(tail.log_start_offset)))
        self._writer.attach_active(offset)
        has_later_snapshots = self._has_snapshots_after(offset)
        rebuild_producers(
            self._producers,
            self._segments,
            log_start_offset=int(tail.log_start_offset),
            log_end_offset=offset,
            now_ms=self._location.clock.now_ms(),
        )
        if has_later_snapshots:
            yield self._sync_of_names()
        if tail.recovery_point < offset and self._segments.active.last_boundary()[0] < offset:
            # A roll would now leave a gap between two segments.
            yield from self.accept_gaps()

    def accept_gaps(self) -> DiskSteps:
        """As `Log.accept_gaps`."""
        with suppress(NoRoom):
            work = self._flusher.begin(None, spares_last_indexes=False, holds_files=True)
            if work is not None:
                try:
                    yield work.run
                except StorageFailure as failure:
                    self._flusher.failed(failure)
                    raise
                self._flusher.end(work)
            yield from self._location.disk.on_flushed_cut()

    def _sync_of_names(self) -> DiskCall:
        return partial(self._location.filesystem.fsync_directory, self._location.directory)

    def _void_journal_from(self, offset: int) -> DiskSteps:
        """Also voids the flushes in progress."""
        self._tail.is_truncated = True
        self._flusher.truncations_count += 1
        backlog = self._tail.backlog
        if backlog is not None:
            yield from backlog.before_truncation(offset)

    def _has_snapshots_after(self, offset: int) -> bool:
        """The removal of such producer snapshots must be durable. If a power loss restored one, it could be applied to other records."""
        return any(snapshot_offset > offset for snapshot_offset in self._producers.snapshot_offsets)

    def truncate_fully_and_start_at(self, offset: int, log_start_offset: int | None, *, is_waiting: bool) -> None:
        """As `Log.truncate_fully_and_start_at`."""
        self._tail.write_staged()
        self._run(partial(self._cut_all, offset, log_start_offset), is_waiting=is_waiting)

    def _cut_all(self, offset: int, log_start_offset: int | None, producers: Sequence[ProducerEntry] = ()) -> DiskSteps:
        tail = self._tail
        yield from self._void_journal_from(0)
        yield from self._take_recovery_point_back(offset)
        yield from write_restart_offset(self._location, offset, offset if log_start_offset is None else log_start_offset)
        # The segments stay listed until the new one exists, because checkpoints and metrics expect one while a thread syncs.
        former = list(self._segments)
        self._flusher.removals_count += 1
        for segment in former:
            self._release(segment, segment.mark(DELETED_SUFFIX))
        yield self._sync_of_names()
        # The snapshot comes before the segment, so that no recovery finds the log at `offset` without its open transactions.
        has_later_snapshots = self._has_snapshots_after(offset)
        self._producers.start_with(producers, offset)
        if producers:
            yield from self._save_producers()
        if has_later_snapshots:
            yield self._sync_of_names()
        first = self._location.new_segment(offset, self._writer.configuration)
        for segment in former:
            self._segments.remove(segment.base_offset)
        self._segments.add(first)
        self._writer.names_version += 1
        self._leader_epochs.clear()
        yield from self._leader_epochs.write_steps()
        yield from self._set_log_start(offset if log_start_offset is None else log_start_offset)
        self._writer.attach_active(offset)
        tail.high_watermark = max(offset, int(tail.log_start_offset))

    def _save_producers(self) -> DiskSteps:
        """Recovery finds the producers of remote records only in this snapshot, and no flush covers it."""
        with room_can_wait():
            path = self._producers.take_snapshot(sync=False)
            if path is not None:
                yield partial(self._location.filesystem.fsync, path)
                yield self._sync_of_names()

    def _set_log_start(self, offset: int) -> DiskSteps:
        is_lowered = offset < self._tail.log_start_offset
        self._tail.log_start_offset = offset
        if is_lowered:
            yield from self._location.disk.on_start_lowered()

    def _take_recovery_point_back(self, offset: int) -> DiskSteps:
        """Call this before truncating, so that a recovery in between scans too much rather than too little."""
        if offset < self._tail.recovery_point:
            self._tail.recovery_point = offset
            yield from self._location.disk.on_flushed_cut()

    def begin_behind_remote(
        self, offset: int, log_start_offset: int, leader_epochs: Sequence[EpochStart], producers: Sequence[ProducerEntry]
    ) -> None:
        """As `Log.begin_behind_remote`."""
        self._tail.write_staged()
        self._run(partial(self._begin_with, offset, log_start_offset, leader_epochs, producers), is_waiting=False)

    def _begin_with(
        self, offset: int, log_start_offset: int, leader_epochs: Sequence[EpochStart], producers: Sequence[ProducerEntry]
    ) -> DiskSteps:
        yield from self._cut_all(offset, log_start_offset, producers)
        for entry in leader_epochs:
            if entry.start_offset < offset:
                self._leader_epochs.assign(entry.epoch, entry.start_offset)
        self._leader_epochs.truncate_from_start(log_start_offset)
        # The leader that copied the segment may have lost its older epochs.
        self._leader_epochs.is_partial = log_start_offset < offset and self._leader_epochs.starts_after(log_start_offset)
        yield from self._leader_epochs.write_steps()
        self._tail.leader_epoch = self._leader_epochs.written_epoch

    def delete_records_before(self, offset: int) -> bool:
        """As `Log.delete_records_before`."""
        tail = self._tail
        log_start_offset, high_watermark = int(tail.log_start_offset), int(tail.high_watermark)
        if offset > high_watermark:
            raise OffsetOutOfRange(offset, log_start_offset=log_start_offset, log_end_offset=high_watermark)
        if offset <= log_start_offset:
            return False
        # Unlike in Kafka, the recovery point stays: nothing has been synced, not even the names of the log's files.
        tail.log_start_offset = offset
        self._producers.log_start_moved(offset)
        # The file is not written yet. It may list extra epochs, but must not lack any if a crash loses the new log start.
        self._leader_epochs.truncate_from_start(offset)
        return True

    def remove_segments(self, segments: list[Segment]) -> None:
        """As `Log.remove_segments`."""
        try:
            self._remove(segments)
        except OSError as error:
            raise self._writer.side_file_failed(error) from error

    def _remove(self, segments: list[Segment]) -> None:
        self._flusher.removals_count += 1
        for segment in segments:
            paths = segment.mark(DELETED_SUFFIX)
            self._segments.remove(segment.base_offset)
            self._release(segment, paths)

    def _release(self, segment: Segment, marked_paths: list[str]) -> None:
        """Schedule the deletion of a marked segment's files and of its producer snapshot."""
        for path in marked_paths:
            self._location.delete_later(path, self._writer.configuration)
        # An open file would keep its disk space. Readers in progress hold their own reference to it.
        segment.close()
        snapshot = self._producers.mark_snapshot_deleted(segment.base_offset)
        if snapshot is not None:
            self._location.delete_later(snapshot, self._writer.configuration)
