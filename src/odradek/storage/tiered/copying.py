"""Selects the segments to copy to the remote store, and collects their files (`RemoteLogManager.RLMCopyTask`).

A segment is eligible once it is closed, ends at or below the last stable offset, and has reached one of the two copy lags (KIP-1241).
Segments are copied in order, so the store holds a gapless prefix of the log.
"""

from __future__ import annotations

import random
from collections.abc import Mapping
from typing import NamedTuple

from odradek.base.identifiers import NO_TIMESTAMP, NodeId, random_uuid
from odradek.config.topic.log_configuration import AS_LOCAL_RETENTION, LogConfiguration
from odradek.storage.files.checkpoint_file import epoch_checkpoint_text
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import PRODUCER_SNAPSHOT_SUFFIX, offset_name
from odradek.storage.log.log import Log
from odradek.storage.log.segment_times import omitted_timestamp
from odradek.storage.producers.snapshot import encode_snapshot
from odradek.storage.segment.segment import Segment
from odradek.storage.tiered.lineage import epochs_between, with_records
from odradek.storage.tiered.remote_segment import RemoteSegment, new_segment_id
from odradek.storage.tiered.store import IndexType, ReadableFile, SegmentFiles


class Candidate(NamedTuple):
    """A segment that is eligible for copying. `end_offset` is the next segment's base offset."""

    segment: Segment
    end_offset: int


def candidates(log: Log, now_ms: int) -> list[Candidate]:
    """The segments that are not copied yet and are eligible now, oldest first."""
    first_offset = max(log.highest_remote_offset + 1, log.log_start_offset)
    final_offset = log.final_offset
    corrupt = [damage.segment for damage in log.known_damage()]
    found = []
    newer_bytes = log.size
    for segment in log.segments:
        newer_bytes -= segment.size
        following = log.segments.higher(segment.base_offset)
        if following is None or following.base_offset > final_offset:
            break
        if following.base_offset > first_offset:
            if segment in corrupt:
                # The other replicas would delete their intact copies after the upload.
                break
            if not _has_reached_time_lag(log.configuration, segment, now_ms) and not _has_reached_size_lag(log.configuration, newer_bytes):
                break
            found.append(Candidate(segment, following.base_offset))
    return found


def _has_reached_time_lag(configuration: LogConfiguration, segment: Segment, now_ms: int) -> bool:
    """A segment with a future timestamp does not wait, because it would hold back all later segments."""
    lag_ms = configuration.remote_copy_lag_ms
    if lag_ms == AS_LOCAL_RETENTION:
        lag_ms = configuration.effective_local_retention_ms
    if lag_ms <= 0:
        return lag_ms == 0
    latest = segment.max_timestamp().timestamp
    age_ms = now_ms - (latest if latest >= 0 else segment.modified_ms())
    return age_ms < 0 or age_ms >= lag_ms


def _has_reached_size_lag(configuration: LogConfiguration, newer_bytes: int) -> bool:
    lag_bytes = configuration.remote_copy_lag_bytes
    if lag_bytes == AS_LOCAL_RETENTION:
        lag_bytes = configuration.effective_local_retention_bytes
    return 0 <= lag_bytes <= newer_bytes


def only_local_sizes(log: Log) -> list[int]:
    """The size of each segment that is not in the remote store, including the active one."""
    log_end_offset = log.log_end_offset
    return [segment.size for segment in log.segments if log.segments.end_offset_of(segment, log_end_offset) > log.highest_remote_offset + 1]


def describe(log: Log, candidate: Candidate, *, broker_id: NodeId, now_ms: int, rng: random.Random) -> RemoteSegment:
    """Build the metadata of a copy that is about to start."""
    segment, end_offset = candidate
    assert log.topic_id is not None, "a log without a topic id is not copied"
    omitted = omitted_timestamp(log, segment)
    latest = max(segment.max_timestamp().timestamp, NO_TIMESTAMP if omitted is None else omitted)
    return RemoteSegment(
        topic_partition=log.topic_partition,
        topic_id=log.topic_id,
        segment_id=new_segment_id(random_uuid(rng), is_checked=omitted == NO_TIMESTAMP, written_ms=segment.modified_ms()),
        start_offset=segment.base_offset,
        end_offset=end_offset - 1,
        max_timestamp_ms=latest if latest >= 0 else segment.modified_ms(),
        event_timestamp_ms=now_ms,
        broker_id=broker_id,
        size=segment.size,
        leader_epochs=epochs_between(with_records(log.leader_epochs.entries), segment.base_offset, end_offset),
        is_transaction_index_empty=not segment.transaction_index.entries(),
    )


class SegmentSources(NamedTuple):
    """A segment's files, opened on the event loop to be read in a thread. They stay open whatever happens to the log."""

    log: ReadableFile
    indexes: Mapping[IndexType, tuple[ReadableFile, int]]
    producer_snapshot: str | None
    leader_epochs: bytes
    filesystem: FileSystem

    def read(self) -> SegmentFiles:
        """Everything that is copied but the batches, which are read while they are copied.

        Raises:
            OSError: the disk could not be read, or the log start has passed the segment and its snapshot is gone.
        """
        indexes = {index: file.pread(size, 0) for index, (file, size) in self.indexes.items()}
        # No snapshot is written when there are no producers.
        snapshot = encode_snapshot(()) if self.producer_snapshot is None else self.filesystem.read_bytes(self.producer_snapshot)
        return SegmentFiles(self.log, {**indexes, IndexType.PRODUCER_SNAPSHOT: snapshot, IndexType.LEADER_EPOCH: self.leader_epochs})


def open_sources(log: Log, candidate: Candidate) -> SegmentSources:
    """Open the files to copy for a segment.

    Raises:
        OSError: the disk failed, or has no space for buffered index entries.
    """
    segment, end_offset = candidate
    segment.write_indexes()
    indexes = {}
    for index, entries in ((IndexType.OFFSET, segment.offset_index.entries), (IndexType.TIMESTAMP, segment.time_index.entries)):
        indexes[index] = entries.handle.file(create=True), entries.count() * entries.entry_size
    if segment.transaction_index.entries():
        file = segment.transaction_index.handle.file()
        indexes[IndexType.TRANSACTION] = file, file.size()
    has_snapshot = log.producers.has_snapshot_at(end_offset)
    return SegmentSources(
        log=segment.log.file(),
        indexes=indexes,
        producer_snapshot=f"{log.directory}/{offset_name(end_offset)}{PRODUCER_SNAPSHOT_SUFFIX}" if has_snapshot else None,
        leader_epochs=epoch_checkpoint_text(entry for entry in log.leader_epochs.entries if entry.start_offset < end_offset),
        filesystem=log.location.filesystem,
    )
