"""Lookups in remote segments: a slice to send, a timestamp, and aborted transactions. The calls block and run in threads.

A remote segment uses the same `Segment` class as a local one, with different files: pieces of batches from the store, and indexes from the
cache. Results therefore do not depend on where a segment is stored.

A single owner can keep an opened segment, and read its cached parts without blocking.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple, final

from odradek.base.errors import CorruptRecords
from odradek.config.bounds import RECORD_SIZE_MAX
from odradek.storage.errors import NotInMemory
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.open_files import OpenFiles
from odradek.storage.files.page_cache import ColdPages
from odradek.storage.log.readable_log import INLINE_VERIFIED_BYTES_MAX
from odradek.storage.log.verified_offsets import verify_range
from odradek.storage.segment.log_slice import EMPTY_FILE, LogSlice
from odradek.storage.segment.segment import Segment, TimestampAt
from odradek.storage.segment.transaction_index import AbortedTransaction
from odradek.storage.tiered.reading.index_cache import RemoteIndexCache
from odradek.storage.tiered.reading.log_parts import RemotePart
from odradek.storage.tiered.reading.pieces import READ_AHEAD_BYTES, SegmentPieces
from odradek.storage.tiered.reading.read_only_file import HeldRange, ReadOnlyFile
from odradek.storage.tiered.remote_segment import RemoteSegment
from odradek.storage.tiered.store import IndexType


class FoundTransactions(NamedTuple):
    """Aborted transactions in the order of their markers. Unless `is_complete`, local segments may have more."""

    aborted: list[AbortedTransaction]
    is_complete: bool


@final
class _RemoteBatches(ReadOnlyFile):
    """The log file of a remote segment."""

    __slots__ = ("_pieces", "_segment")

    def __init__(self, pieces: SegmentPieces, segment: RemoteSegment) -> None:
        self._pieces = pieces
        self._segment = segment

    def size(self) -> int:
        return self._segment.size

    def pread(self, size: int, position: int) -> bytes:
        return self._pieces.hold(self._segment, position, position + size).pread(size, 0)

    def pread_cached(self, size: int, position: int) -> bytes | None:
        held = self._pieces.hold_cached(self._segment, position, position + size)
        return None if held is None else held.pread(size, 0)


@final
class RemoteReader:
    """Reads segments of one store."""

    __slots__ = ("_indexes", "_open_files", "_pieces")

    def __init__(self, pieces: SegmentPieces, indexes: RemoteIndexCache, filesystem: FileSystem) -> None:
        self._pieces = pieces
        self._indexes = indexes
        # `Segment` requires one, but no file is ever opened through it.
        self._open_files = OpenFiles(filesystem)

    def open(self, remote: RemoteSegment) -> Segment:
        """Open a segment for `read`.

        Raises:
            StoreError: its index could not be read from the store.
        """
        segment = self._segment(remote)
        segment.log.adopt(_RemoteBatches(self._pieces, remote))
        segment.offset_index.entries.handle.adopt(self._indexes.open(remote, IndexType.OFFSET))
        return segment

    def read(
        self,
        segment: Segment,
        part: RemotePart,
        offset: int,
        bytes_max: int,
        *,
        upper_bound: int,
        at_least_one: bool,
        following: RemoteSegment | None = None,
        never_waits: bool = False,
    ) -> LogSlice:
        """Like `Log.read`, within one part of the log whose segment is open. `following` is the segment that will be read next.

        If the slice is empty, a `next_offset` past `offset` means that there is no data; otherwise no batch fits.

        Raises:
            NotInMemory: `never_waits` is set, and the read would wait for the store or the disk, or a thread should verify it.
            StoreError: a read from the store failed.
            CorruptRecords: the store returned invalid batches.
        """
        end_offset = min(part.upper_bound, upper_bound)
        upper: tuple[int, int] = (segment.size, end_offset)
        if end_offset <= part.segment.end_offset:
            position = segment.position_of(end_offset, never_waits)
            if position is not None:
                upper = (position, end_offset)
        found = segment.read(offset, bytes_max, upper, at_least_one=at_least_one, never_waits=never_waits)
        if found is None:
            return LogSlice(EMPTY_FILE, 0, 0, part.upper_bound)
        end = found.position + found.size
        if following is not None and segment.size - end < READ_AHEAD_BYTES:
            self._pieces.expect(following)
        if not found.size:
            return found
        if not never_waits:
            return _intact_part(self._pieces.hold(part.segment, found.position, end), found, offset, part)
        held = self._pieces.hold_cached(part.segment, found.position, end) if found.size <= INLINE_VERIFIED_BYTES_MAX else None
        if held is None:
            raise NotInMemory(ColdPages(found.file, found.position, found.size))
        return _intact_part(held, found, offset, part)

    def first_at_or_after(
        self, parts: Iterable[RemotePart], timestamp: int, log_start_offset: int, record_bytes_max: int = RECORD_SIZE_MAX
    ) -> TimestampAt | None:
        """The first record in `parts` that is not earlier than `timestamp`.

        Raises:
            StoreError: a read from the store failed.
            CorruptRecords: the store returned invalid batches.
            OversizedRecord: the batch to search has a record that exceeds `record_bytes_max`.
        """
        for part in parts:
            if part.segment.max_timestamp_ms < timestamp:
                continue
            segment = self.open(part.segment)
            segment.time_index.entries.handle.adopt(self._indexes.open(part.segment, IndexType.TIMESTAMP))
            found = segment.find_timestamp(timestamp, log_start_offset, record_bytes_max, decodes_unset=True)
            if found is not None and found.offset < part.upper_bound:
                return found
        return None

    def aborted_transactions(self, segments: Sequence[RemoteSegment], first_offset: int, upper_bound: int) -> FoundTransactions:
        """The aborted transactions with records in [`first_offset`, `upper_bound`), from the indexes of `segments`.

        Raises:
            StoreError: an index could not be read from the store.
            CorruptIndex: the store returned an invalid index.
        """
        found: list[AbortedTransaction] = []
        for remote in segments:
            segment = self._segment(remote)
            segment.transaction_index.handle.adopt(self._indexes.open(remote, IndexType.TRANSACTION))
            more, is_complete = segment.transaction_index.collect(first_offset, upper_bound)
            found.extend(more)
            if is_complete:
                return FoundTransactions(found, is_complete=True)
        return FoundTransactions(found, is_complete=False)

    def _segment(self, remote: RemoteSegment) -> Segment:
        return Segment(self._open_files, "remote", remote.start_offset, remote.size, created_ms=0, jitter_ms=0, is_new=False)


def _intact_part(held: HeldRange, found: LogSlice, offset: int, part: RemotePart) -> LogSlice:
    """The batches before the first corrupt one. Raises CorruptRecords if there are none."""
    intact = verify_range(held, 0, found.size, offset, part.segment.end_offset + 1)
    if intact.size == 0:
        raise CorruptRecords(f"the batch at offset {offset} of the remote segment {part.segment} is corrupt")
    return LogSlice(held, 0, intact.size, found.next_offset if intact.size == found.size else intact.next_offset)
