"""One partition's remote segments, by leader epoch (`RemoteLogMetadataCache`, KIP-405).

`__remote_log_metadata` is the source of truth, and only `replay` of its records changes this state. A record with an invalid state
transition is dropped, as in Kafka, because rereading the topic from the start repeats records.

Segments are looked up by leader epoch and offset together. After an unclean election, two leaders may have copied different records with
the same offsets, and only the epoch identifies those of the log. Each epoch keeps its readable segments in order. Segments that another
copy covers, or that are being copied or deleted, are kept aside so that expiration finds and removes them.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Collection
from typing import NamedTuple

from odradek.base.identifiers import Uuid
from odradek.protocol.internal_records.storage import (
    RemoteLogSegmentMetadataRecord,
    RemoteLogSegmentMetadataUpdateRecord,
    RemotePartitionDeleteMetadataRecord,
)
from odradek.storage.tiered.remote_segment import TRANSITIONS, RemoteSegment, SegmentState, segment_of

RemoteLogRecord = RemoteLogSegmentMetadataRecord | RemoteLogSegmentMetadataUpdateRecord | RemotePartitionDeleteMetadataRecord


class RemoteLog:
    """The segments of one partition that are in the remote store, or are being copied or deleted."""

    __slots__ = ("_deleted", "_epochs", "_segments")

    def __init__(self) -> None:
        self._segments: dict[Uuid, RemoteSegment] = {}
        self._epochs: dict[int, _EpochSegments] = {}
        # The offsets of copied segments whose deletion is recorded, as sorted, disjoint (start, exclusive end) ranges.
        self._deleted: list[tuple[int, int]] = []

    def has_segment(self, segment_id: Uuid) -> bool:
        """Whether the segment is known, in any state before its deletion is finished."""
        return segment_id in self._segments

    def segment(self, segment_id: Uuid) -> RemoteSegment | None:
        """The segment, in any state before its deletion is finished."""
        return self._segments.get(segment_id)

    def segment_at(self, leader_epoch: int, offset: int) -> RemoteSegment | None:
        """The segment that can be read and holds `offset` as it was written in `leader_epoch`."""
        epoch = self._epochs.get(leader_epoch)
        found = epoch.floor(offset) if epoch is not None else None
        if found is None:
            return None
        segment = self._segments[found]
        return segment if offset <= segment.end_offset_of(leader_epoch) else None

    def next_segment_with_aborted(self, leader_epoch: int, offset: int) -> RemoteSegment | None:
        """The first segment from the one that holds `offset` on, within `leader_epoch`, whose transaction index has entries."""
        segment = self.segment_at(leader_epoch, offset)
        while segment is not None and segment.is_transaction_index_empty:
            segment = self.segment_at(leader_epoch, segment.end_offset + 1)
        return segment

    def highest_offset(self, leader_epoch: int) -> int | None:
        """The greatest offset of `leader_epoch` that was ever copied, also when it has expired since; None if there was none."""
        epoch = self._epochs.get(leader_epoch)
        return epoch.highest_offset if epoch is not None else None

    def leader_epochs(self) -> list[int]:
        """Every epoch that has or had a segment, in ascending order."""
        return sorted(self._epochs)

    def skip_deleted(self, offset: int) -> int:
        """The first offset from `offset` on that was not in a copied segment whose deletion is recorded."""
        return next((end for start, end in self._deleted if start <= offset < end), offset)

    def segments(self, leader_epoch: int | None = None) -> list[RemoteSegment]:
        """The segments whose deletion has not finished, in any state, sorted by start offset; for one epoch or for all."""
        found: Collection[RemoteSegment] = self._segments.values()
        if leader_epoch is not None:
            epoch = self._epochs.get(leader_epoch)
            found = [self._segments[segment_id] for segment_id in epoch.all_ids()] if epoch is not None else ()
        return sorted(found, key=_start_of)

    @property
    def start_offset(self) -> int | None:
        """The lowest offset that can be read from the store, in whichever epoch; None if nothing can."""
        return min((segment.start_offset for segment in self._readable()), default=None)

    @property
    def size(self) -> int:
        """Bytes of the batches whose copy is complete."""
        return sum(segment.size for segment in self._readable())

    def replay(self, record: RemoteLogRecord, batch_epoch: int = 0) -> bool:
        """Apply a record of `__remote_log_metadata`, given its batch's leader epoch. Returns False if its state transition is invalid.

        Raises:
            ValueError: the record has an unknown state.
        """
        if isinstance(record, RemotePartitionDeleteMetadataRecord):
            # Kafka defines it and writes none: the segments of a deleted partition are deleted one by one.
            return True
        if isinstance(record, RemoteLogSegmentMetadataRecord):
            segment = segment_of(record, batch_epoch)
            known = self._segments.get(segment.segment_id)
            if segment.state is not SegmentState.COPY_STARTED:
                return False
        else:
            known = self._segments.get(record.remote_log_segment_id.id)
            if known is None:
                return False
            segment = known.updated(record)
        if segment.state not in TRANSITIONS[known.state if known is not None else None]:
            return False
        if known is not None and known.state is SegmentState.COPY_FINISHED and segment.state is SegmentState.DELETE_STARTED:
            self._note_deleted(segment.start_offset, segment.end_offset + 1)
        self._apply(segment)
        return True

    def _note_deleted(self, start: int, end: int) -> None:
        apart: list[tuple[int, int]] = []
        for other_start, other_end in self._deleted:
            if other_end < start or other_start > end:
                apart.append((other_start, other_end))
            else:
                start, end = min(start, other_start), max(end, other_end)
        apart.append((start, end))
        self._deleted = sorted(apart)

    def _readable(self) -> list[RemoteSegment]:
        return [segment for segment in self._segments.values() if segment.state is SegmentState.COPY_FINISHED]

    def _apply(self, segment: RemoteSegment) -> None:
        for leader_epoch, start_offset in segment.leader_epochs.items():
            epoch = self._epochs.setdefault(leader_epoch, _EpochSegments())
            match segment.state:
                case SegmentState.COPY_FINISHED:
                    epoch.refer(segment.segment_id, start_offset, segment.end_offset_of(leader_epoch))
                case SegmentState.DELETE_FINISHED:
                    epoch.forget(segment.segment_id, start_offset)
                case _:
                    epoch.set_aside(segment.segment_id, start_offset)
        if segment.state is SegmentState.DELETE_FINISHED:
            del self._segments[segment.segment_id]
        else:
            self._segments[segment.segment_id] = segment


class _Extent(NamedTuple):
    """The offset range of one leader epoch in a segment; both ends are inclusive."""

    start_offset: int
    end_offset: int
    segment_id: Uuid


class _EpochSegments:
    """The segments of one leader epoch (`RemoteLogLeaderEpochState`): the readable ones by first offset, and all others."""

    __slots__ = ("_aside", "_extents", "highest_offset")

    def __init__(self) -> None:
        self._extents: list[_Extent] = []
        self._aside: dict[Uuid, None] = {}
        self.highest_offset: int | None = None

    def floor(self, offset: int) -> Uuid | None:
        index = bisect_right(self._extents, offset, key=_start_of)
        return self._extents[index - 1].segment_id if index else None

    def all_ids(self) -> list[Uuid]:
        return [*(extent.segment_id for extent in self._extents), *self._aside]

    def refer(self, segment_id: Uuid, start_offset: int, end_offset: int) -> None:
        """Let readers find the segment from now on.

        A new leader may copy the same records with other segment boundaries, and the old leader may finish its copy later. An extent that
        lies within another is set aside, because `floor` would return it for the offsets after its end. (In Apache Kafka it hides them.)
        """
        self.forget(segment_id, start_offset)
        extents = self._extents
        while extents and extents[-1].start_offset >= start_offset and (self.highest_offset or 0) <= end_offset:
            self._aside[extents.pop().segment_id] = None
        index = bisect_right(extents, start_offset, key=_start_of)
        if index and extents[index - 1].end_offset >= end_offset:
            self._aside[segment_id] = None
        else:
            index = bisect_left(extents, start_offset, key=_start_of)
            while index < len(extents) and extents[index].end_offset <= end_offset:
                self._aside[extents.pop(index).segment_id] = None
            extents.insert(index, _Extent(start_offset, end_offset, segment_id))
        self.highest_offset = end_offset if self.highest_offset is None else max(self.highest_offset, end_offset)

    def set_aside(self, segment_id: Uuid, start_offset: int) -> None:
        """Hide the segment from readers."""
        self.forget(segment_id, start_offset)
        self._aside[segment_id] = None

    def forget(self, segment_id: Uuid, start_offset: int) -> None:
        """Every record of a replay calls this, so it must not scan the extents."""
        if segment_id in self._aside:
            del self._aside[segment_id]
            return
        extents = self._extents
        for index in range(bisect_left(extents, start_offset, key=_start_of), bisect_right(extents, start_offset, key=_start_of)):
            if extents[index].segment_id == segment_id:
                del extents[index]
                return


def _start_of(place: RemoteSegment | _Extent) -> int:
    return place.start_offset
