"""Loads the files of a directory into the parts of a `log.Log` (`LogLoader.java`).

After a clean shutdown, it reads only names, sizes and the end of the last segment. After an unclean one, it scans every segment past the
recovery point, and truncates the log at the first invalid batch that `salvage` does not keep. Leftovers of an interrupted cleaning or
deletion are completed or removed first, so that no offset is in two segments.
"""

from __future__ import annotations

import logging
from contextlib import suppress

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import METADATA_TOPIC_NAME, Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.errors import CorruptIndex, room_can_wait
from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.files.disk_steps import run_in_place
from odradek.storage.files.names import (
    DELETED_SUFFIX,
    LEADER_EPOCH_CHECKPOINT,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    PARTIAL_EPOCHS_MARKER,
    PRODUCER_SNAPSHOT_SUFFIX,
    TIME_INDEX_SUFFIX,
    TRANSACTION_INDEX_SUFFIX,
    offset_name,
    offset_of,
)
from odradek.storage.log.leader_epochs import LeaderEpochs
from odradek.storage.log.location import LogLocation
from odradek.storage.log.partition_metadata import write_partition_metadata
from odradek.storage.producers.states import ProducerStates
from odradek.storage.recovery.leftovers import INDEX_SUFFIXES, settle_leftovers
from odradek.storage.recovery.rebuild import ScanListener, bring_producers, nobody_listens, rebuild_producers, recover_segment
from odradek.storage.recovery.repairs import Repairs
from odradek.storage.recovery.restart_offset import read_restart_offset
from odradek.storage.recovery.salvage import Salvage
from odradek.storage.recovery.topic_identity import agreed_topic_id
from odradek.storage.segment.segment import Segment
from odradek.storage.segment.segments import Segments

log = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True)
class LoadedLog:
    """The mutually consistent parts of a log.

    A power loss can drop one file and keep the next. `hole_offset` is the start of the first such gap, or None; the cleaner can also have
    caused it. If `is_settled`, the whole log and its file names are durable.
    """

    segments: Segments
    leader_epochs: LeaderEpochs
    producers: ProducerStates
    topic_id: Uuid | None
    log_start_offset: int
    log_end_offset: int
    recovery_point: int
    hole_offset: int | None
    is_settled: bool = False


def load_log(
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
) -> LoadedLog:
    """Load the log in `location`, creating it if needed. The offsets come from the checkpoints, and are 0 if those have no entry.

    `first_segment_offset` is the base offset of a segment below which the log had no records, local or remote, at the last checkpoint.
    `names` is the directory's listing, if the caller already has it.

    Raises:
        OSError: the disk failed.
    """
    filesystem = location.filesystem
    repairs = Repairs(location)
    try:
        found = filesystem.list_names(location.directory) if names is None else names
        repairs.find(found)
        names = settle_leftovers(location, found)
        topic_id = agreed_topic_id(location, names, topic_id, was_ever_flushed=recovery_point > log_start_offset)
    except FileNotFoundError:
        if filesystem.is_directory(location.directory):
            raise
        names = []
        filesystem.make_directories(location.directory)
        if topic_id is not None:
            write_partition_metadata(filesystem, location.directory, topic_id)
    salvage = None if location.salvaged is None else Salvage(location, location.salvaged, names)
    loading = _Loading(location, configuration, names, repairs, on_scanned, salvage)
    if was_clean:
        loading.repair_broken_segments()
    else:
        loading.recover(recovery_point, log_start_offset)
    repairs.finish()
    # With another first segment the entry is stale, and may even describe an earlier topic of this name. It must not delete remote records.
    if configuration.remote_storage_enable and first_segment_offset is not None and loading.has_first_segment_at(first_segment_offset):
        log_start_offset = max(log_start_offset, first_segment_offset)
    return loading.finish(topic_id=topic_id, recovery_point=recovery_point, log_start_offset=log_start_offset, was_clean=was_clean)


class _Loading:
    """The state of one log while it is loaded."""

    __slots__ = (
        "_configuration",
        "_empty",
        "_epochs",
        "_had_snapshots",
        "_hole_offset",
        "_incomplete",
        "_loaded_epochs",
        "_location",
        "_on_scanned",
        "_producers",
        "_repairs",
        "_replayed_to",
        "_salvage",
        "_segments",
    )

    def __init__(
        self,
        location: LogLocation,
        configuration: LogConfiguration,
        names: list[str],
        repairs: Repairs,
        on_scanned: ScanListener,
        salvage: Salvage | None,
    ) -> None:
        self._location = location
        self._configuration = configuration
        self._repairs = repairs
        self._on_scanned = on_scanned
        self._salvage = salvage
        self._segments = Segments()
        # Segments that lack or may lack an index, and segments whose files are all empty.
        self._incomplete = set(repairs.due)
        self._empty: set[int] = set()
        # The offset up to which a scan has replayed the producer state; -1 before any scan.
        self._replayed_to = -1
        self._hole_offset: int | None = None
        known = set(names)
        for name in names:
            if name.endswith(LOG_SUFFIX) and (base_offset := offset_of(name)) is not None:
                self._add_segment(base_offset, known)
        snapshots = [offset for name in names if name.endswith(PRODUCER_SNAPSHOT_SUFFIX) and (offset := offset_of(name)) is not None]
        self._had_snapshots = bool(snapshots)
        self._epochs = LeaderEpochs(
            location.filesystem,
            location.directory,
            None if LEADER_EPOCH_CHECKPOINT in known else (),
            has_marker=PARTIAL_EPOCHS_MARKER in known,
        )
        self._epochs.syncs_every_write = configuration.remote_storage_enable
        # If the checkpoint is empty, scans add the epochs of single segments, which must not be mistaken for the whole history.
        self._loaded_epochs = frozenset(self._epochs.entries)
        self._producers = ProducerStates(location.filesystem, location.directory, snapshots, location.producer_id_expiration_ms)

    def _add_segment(self, base_offset: int, known: set[str]) -> None:
        name = offset_name(base_offset)
        size = self._size_of(name + LOG_SUFFIX)
        has_transaction_index = name + TRANSACTION_INDEX_SUFFIX in known
        self._segments.add(
            self._location.existing_segment(base_offset, size, self._configuration, has_transaction_index=has_transaction_index)
        )
        if has_transaction_index and not _is_readable(self._segments.floor(base_offset)):
            self._incomplete.add(base_offset)
        indexes = [suffix for suffix in INDEX_SUFFIXES if name + suffix in known]
        if not size and not any(self._size_of(name + suffix) for suffix in indexes):
            self._empty.add(base_offset)
        elif OFFSET_INDEX_SUFFIX not in indexes or TIME_INDEX_SUFFIX not in indexes:
            self._incomplete.add(base_offset)

    def _size_of(self, name: str) -> int:
        return self._location.filesystem.size(f"{self._location.directory}/{name}")

    def has_first_segment_at(self, offset: int) -> bool:
        return len(self._segments) > 0 and self._segments.first.base_offset == offset

    def repair_broken_segments(self) -> None:
        """Scan only the segments whose indexes are missing, and the last one if its end cannot be read."""
        for segment in self._segments:
            if segment.base_offset in self._incomplete or (segment is self._segments.active and not _has_readable_end(segment)):
                self._repair(segment)

    def recover(self, recovery_point: int, log_start_offset: int) -> None:
        """Scan every segment that can hold records past the recovery point, and earlier ones that lost an index."""
        for segment in self._segments:
            end_offset = self._segments.end_offset_of(segment, 1 << 62)
            if end_offset > recovery_point:
                break
            # The flush that moved the recovery point to a segment's end may have preceded its last index entries, or the sync of a
            # truncation there.
            is_whole = end_offset < recovery_point or (_has_readable_end(segment) and segment.are_indexes_complete())
            if segment.base_offset in self._incomplete or not is_whole:
                self._repair(segment)
            if end_offset == recovery_point:
                self._cut_at_following(segment)
        unflushed = self._segments.between(recovery_point, 1 << 62) if len(self._segments) else []
        scanned_to = unflushed[0].base_offset if unflushed else 0
        if unflushed:
            # A power loss can bring back the checkpoint from before a truncation, so the scan decides the epochs of unflushed batches.
            self._epochs.truncate_from_end(max(recovery_point, scanned_to))
        for index, segment in enumerate(unflushed):
            if segment.base_offset > scanned_to:
                self._pass_over(scanned_to, segment.base_offset, log_start_offset)
            truncated = 0 if segment.base_offset in self._empty else self._recover_from(segment)
            self._cut_at_following(segment)
            scanned_to = segment.last_boundary()[0]
            if truncated or self._has_hole_behind(segment, log_start_offset):
                if self._salvage is not None:
                    for later in unflushed[index + 1 :]:
                        self._salvage.save_segment(later)
                self._remove(unflushed[index + 1 :])
                return

    def finish(self, *, topic_id: Uuid | None, recovery_point: int, log_start_offset: int, was_clean: bool) -> LoadedLog:
        """Reconcile the offsets, and replay the producer state to the log end."""
        segments = self._segments
        if self._configuration.remote_storage_enable and not was_clean and len(segments):
            restart_offset, restart_log_start_offset = read_restart_offset(self._location)
            if segments.first.base_offset >= restart_offset:
                # The checkpoint can be older than a full truncation, which leaves no leader epoch to record the new log start.
                log_start_offset = max(log_start_offset, restart_log_start_offset)
        log_end_offset = segments.active.last_boundary()[0] if len(segments) else log_start_offset
        if log_end_offset < log_start_offset:
            # Files are missing: all remaining records are below the log start.
            self._remove(list(segments))
            self._epochs.clear()
            self._producers.start_empty_at(log_start_offset)
            log_end_offset = log_start_offset
        if not len(segments):
            segments.add(self._location.new_segment(log_start_offset, self._configuration))
        self._epochs.truncate_from_end(log_end_offset)
        # Not at the first local segment: a tiered log needs the epochs of its remote segments.
        self._epochs.truncate_from_start(log_start_offset)
        hole_offset = None if self._hole_offset is None else max(self._hole_offset, log_start_offset)
        starts_late = not was_clean and segments.first.base_offset > max(log_start_offset, recovery_point)
        if starts_late and segments.first.base_offset > read_restart_offset(self._location)[0]:
            # Retention only removes segments that were flushed long ago, so an unflushed start of the log has been lost.
            hole_offset = log_start_offset
        if not self._configuration.remote_storage_enable:
            # A tiered log starts where the checkpoint has it, until it is compared with the remote store (`tiered.reconciliation`).
            log_start_offset = max(log_start_offset, segments.first.base_offset)
        if not self._loaded_epochs and log_start_offset < segments.first.base_offset:
            self._epochs.is_partial = True
        self._fill_in_epochs(log_start_offset, log_end_offset)
        if not self._loaded_epochs.issuperset(self._epochs.entries):
            # The checkpoint is written only now that it is complete: the next start trusts any checkpoint that has entries.
            with room_can_wait():
                self._epochs.write_changes()
        self._producers.remove_snapshots_beyond(log_end_offset)
        self._producers.remove_stray_snapshots(segments.base_offsets)
        now_ms = self._location.clock.now_ms()
        if self._replayed_to == log_end_offset:
            if self._producers.has_snapshot_at(log_end_offset):
                # The crash may have torn this snapshot, while the segment that starts here was still empty and is therefore not scanned.
                self._producers.renew_snapshot()
            self._producers.remove_expired(now_ms)
        else:
            rebuild_producers(
                self._producers,
                segments,
                log_start_offset=log_start_offset,
                log_end_offset=log_end_offset,
                now_ms=now_ms,
                # A snapshot that a truncation left past the log end has been removed by now, but it shows that there were producers.
                was_clean=was_clean and not self._had_snapshots,
            )
        return LoadedLog(
            segments=segments,
            leader_epochs=self._epochs,
            producers=self._producers,
            topic_id=topic_id,
            log_start_offset=log_start_offset,
            log_end_offset=log_end_offset,
            recovery_point=log_end_offset if was_clean else min(recovery_point, log_end_offset),
            hole_offset=hole_offset,
        )

    def _has_hole_behind(self, segment: Segment, log_start_offset: int) -> bool:
        """Whether a power loss dropped the end of a metadata log segment and kept the next one.

        The metadata log has no offset gaps, and its records are meaningless without the earlier ones. Below the log start, which a snapshot
        covers, a power loss may have restored some segments that were being removed. Other logs can have gaps from compaction, so there a
        gap means nothing, and Kafka continues after it.
        """
        if self._location.topic_partition.topic != METADATA_TOPIC_NAME:
            return False
        following = self._segments.higher(segment.base_offset)
        return following is not None and segment.last_boundary()[0] < following.base_offset > log_start_offset

    def _cut_at_following(self, segment: Segment) -> None:
        """Truncate batches whose offsets the next segment also has. They were truncated before that segment was created, and a power loss
        restored them.
        """
        following = self._segments.higher(segment.base_offset)
        if following is not None and segment.last_boundary()[0] > following.base_offset:
            run_in_place(segment.truncate_to(following.base_offset, self._location.clock.now_ms()))

    def _fill_in_epochs(self, log_start_offset: int, log_end_offset: int) -> None:
        """Recover from the batches the epochs that the checkpoint lacks.

        Either the file was lost while it was being replaced, or it was replaced after the log start moved and a crash lost that move. A log
        whose batches have no epochs is left unchanged.
        """
        earliest = self._epochs.earliest
        known_from = log_end_offset if earliest is None or not self._loaded_epochs else earliest.start_offset
        found: list[EpochStart] = []
        if log_start_offset >= known_from:
            return
        with suppress(CorruptRecords):
            for segment in self._segments.between(log_start_offset, known_from):
                for batch in segment.batches(log_start_offset, known_from):
                    epoch = int(batch.header.partition_leader_epoch)
                    if epoch < 0:
                        return
                    if not found or epoch > found[-1].epoch:
                        found.append(EpochStart(epoch, max(log_start_offset, int(batch.header.base_offset))))
        if found:
            self._epochs.fill_in(found)

    def _repair(self, segment: Segment) -> None:
        """Scan a segment that counts as flushed."""
        with self._repairs.of(segment):
            self._recover_from(segment)
        following = self._segments.higher(segment.base_offset)
        if following is not None and self._producers.has_snapshot_at(following.base_offset):
            # Continue from that snapshot. The scan started from an older one, with open transactions whose markers may be compacted away.
            self._replayed_to = -1

    def _recover_from(self, segment: Segment) -> int:
        """Scan one segment, starting from the producer state at its base offset. Returns the number of truncated bytes."""
        if self._replayed_to == segment.base_offset:
            # The next recovery may have to start here.
            self._producers.renew_snapshot()
        else:
            self._bring_producers_to(segment.base_offset)
        truncated = recover_segment(segment, self._configuration, self._producers, self._epochs, self._on_scanned, self._salvage)
        if truncated:
            is_restored = self._salvage is not None and self._salvage.is_restored_from(self._producers.end_offset)
            log.log(
                logging.INFO if is_restored else logging.WARNING,
                "truncated a segment at an incomplete or corrupt batch",
                extra={"path": segment.log.path, "end_offset": self._producers.end_offset, "truncated_bytes": truncated},
            )
        if segment is self._segments.active:
            # The active segment keeps growing. Until it is flushed, the next crash would rebuild its indexes anyway.
            segment.give_back_room()
        else:
            with room_can_wait():
                segment.leave()
        self._replayed_to = self._producers.end_offset
        return truncated

    def _bring_producers_to(self, offset: int) -> None:
        """Replay the producer state from the newest snapshot up to `offset`, which is a segment's base offset."""
        before = Segments()
        for earlier in self._segments:
            if earlier.base_offset < offset:
                before.add(earlier)
        bring_producers(
            self._producers,
            before,
            log_start_offset=self._segments.first.base_offset,
            log_end_offset=offset,
            now_ms=self._location.clock.now_ms(),
        )

    def _pass_over(self, first_offset: int, end_offset: int, log_start_offset: int) -> None:
        """Continue after a gap with the producer state from before it.

        A power loss dropped the records in the gap, but the snapshot after it may have survived. That snapshot includes lost batches, whose
        retries would be acknowledged as duplicates.
        """
        # A gap among deleted records must not make a follower truncate the records after it.
        if self._hole_offset is None and end_offset > log_start_offset:
            self._hole_offset = first_offset
        if self._replayed_to != first_offset:
            self._bring_producers_to(first_offset)
        self._producers.end_offset = end_offset
        self._replayed_to = end_offset

    def _remove(self, segments: list[Segment]) -> None:
        for segment in segments:
            self._segments.remove(segment.base_offset)
            for path in segment.mark(DELETED_SUFFIX):
                self._location.delete_later(path, self._configuration)
            snapshot = self._producers.mark_snapshot_deleted(segment.base_offset)
            if snapshot is not None:
                self._location.delete_later(snapshot, self._configuration)
        if segments:
            # New records are about to reuse these offsets. A power loss must not bring the old segments back next to them.
            self._location.filesystem.fsync_directory(self._location.directory)


def _is_readable(segment: Segment | None) -> bool:
    """Whether the segment's transaction index is valid. Kafka checks each of these few files at every start."""
    assert segment is not None
    try:
        segment.transaction_index.entries()
    except CorruptIndex:
        return False
    return True


def _has_readable_end(segment: Segment) -> bool:
    if not segment.size:
        return True
    try:
        segment.check_indexes()
        return segment.last_boundary()[1] == segment.size
    except CorruptIndex, CorruptRecords:
        return False
