"""Rebuilds indexes, producer state and leader epochs from the batches.

`recover_segment` reads a whole segment, verifies every checksum, and truncates the file at the first corrupt or incomplete batch that
`salvage` does not keep. `rebuild_producers` reads only headers, from the newest producer snapshot to the log end
(`LogSegment.recover`, `UnifiedLog.rebuildProducerState`).
"""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct
from zlib import crc32

from odradek.base.errors import CorruptRecords
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.records.batch import decode_records
from odradek.records.control import ControlType, EndMarker, control_type_of, end_marker_of
from odradek.records.header import HEADER_SIZE, BatchHeader, parse_header
from odradek.storage.errors import LegacyBatches, room_can_wait
from odradek.storage.files.filesystem import File
from odradek.storage.log.leader_epochs import LeaderEpochs
from odradek.storage.producers.states import CompletedTransaction, ProducerStates
from odradek.storage.recovery.salvage import Salvage
from odradek.storage.segment.scan import SegmentScan, size_announced
from odradek.storage.segment.segment import Segment
from odradek.storage.segment.segments import Segments
from odradek.storage.segment.transaction_index import AbortedTransaction

# The read size: large enough that 1 MB batches are not read twice, and small enough to stay in the CPU cache for the checksum.
RECOVERY_BLOCK_BYTES = 2 << 20

_LEGACY_HEADER = Struct(">qiIB")
# The checksummed bytes start here. The size covers the checksum and everything after it: at least magic, attributes and two lengths.
_LEGACY_CHECKSUM_END = 16
_LEGACY_SIZE_MIN = 14

# Receives the number of newly scanned bytes. An exception from it aborts the recovery and leaves the segment's files unchanged.
ScanListener = Callable[[int], None]


def nobody_listens(scanned_bytes: int) -> None:
    return


def recover_segment(
    segment: Segment,
    configuration: LogConfiguration,
    producers: ProducerStates,
    leader_epochs: LeaderEpochs,
    on_scanned: ScanListener = nobody_listens,
    salvage: Salvage | None = None,
) -> int:
    """Scan a segment, rebuild its indexes, replay its producers and epochs, and truncate invalid data. Returns the truncated bytes.

    `producers` must be at the segment's base offset, and is at its end afterwards. Index entries are buffered, as after an append, until
    the segment is rolled or flushed. The leader epochs change only in memory, because one segment does not hold the whole history.

    Raises:
        LegacyBatches: the data to truncate is a valid batch in a format that this release does not support.
        OSError: the disk failed.
    """
    end = segment.forget_end(0)
    segment.apply_configuration(configuration)
    owner = _SegmentProducers(segment, producers)
    scan = SegmentScan(owner, segment.base_offset, end, producers.entries, leader_epochs.latest_epoch)
    _scan_file(segment.log.file(), scan, on_scanned)
    while salvage is not None and scan.is_over:
        substitute = salvage.keep_corrupt_batch(segment, int(end.size), int(scan.next_offset))
        if substitute is None or not scan.take(substitute):
            break
        scan.is_over = False
        _scan_file(segment.log.file(), scan, on_scanned, int(end.size))
    if is_legacy_batch_at(segment.log.file(), int(end.size)):
        raise LegacyBatches(f"{segment.log.path} has batches older than magic 2 at {int(end.size)}: run `odradek migrate records`")
    if salvage is not None and end.size < segment.log.file().size():
        salvage.save_tail(segment, int(end.size), int(scan.next_offset))
    for epoch, start_offset in scan.epoch_starts:
        leader_epochs.assign(epoch, start_offset)
    # A full disk must not prevent reading. The index is then written by the first flush, and the recovery point stays until then.
    with room_can_wait():
        owner.complete_all()
    end.mark_written()
    producers.end_offset = int(scan.next_offset)
    return segment.cut_at(segment.size)


def is_legacy_batch_at(file: File, position: int) -> bool:
    """Whether a complete batch of magic 0 or 1 is at `position`: offset, size, CRC-32 of the rest, magic (`LegacyRecord.java`)."""
    front = file.pread(_LEGACY_HEADER.size, position)
    if len(front) < _LEGACY_HEADER.size:
        return False
    _, size, checksum, magic = _LEGACY_HEADER.unpack(front)
    if magic not in (0, 1) or not _LEGACY_SIZE_MIN <= size <= file.size() - position - _LEGACY_CHECKSUM_END + 4:
        return False
    return crc32(file.pread(size - 4, position + _LEGACY_CHECKSUM_END)) == int(checksum)


def _scan_file(file: File, scan: SegmentScan, on_scanned: ScanListener, position: int = 0) -> None:
    """Feed the file to the scan in blocks, each of which starts with a batch."""
    size = file.size()
    wanted = RECOVERY_BLOCK_BYTES
    while position < size and not scan.is_over:
        block = file.pread(min(wanted, size - position), position)
        taken = int(scan.take(block))
        on_scanned(taken)
        position += taken
        announced = int(size_announced(block[taken : taken + HEADER_SIZE]))
        if announced > size - position or (not taken and announced <= len(block)):
            # Torn: the rest of this batch never reached the disk.
            return
        wanted = max(RECOVERY_BLOCK_BYTES, announced)


class _SegmentProducers:
    """Tracks transactions during the scan of one segment. Aborted ones are written to its transaction index after the scan."""

    __slots__ = ("_aborted", "_producers", "_segment")

    def __init__(self, segment: Segment, producers: ProducerStates) -> None:
        self._segment = segment
        self._producers = producers
        self._aborted: list[AbortedTransaction] = []

    def begin_transaction(self, producer_id: int, first_offset: int) -> None:
        self._producers.begin_transaction(producer_id, first_offset)

    def note_marker(self, block: bytes, start: int) -> None:
        completed = replay_batch(self._producers, parse_header(block, start), block, start)
        if completed is not None:
            aborted = self._producers.complete(completed)
            if aborted is not None:
                self._aborted.append(aborted)

    def complete_all(self) -> None:
        self._segment.transaction_index.replace_all(self._aborted)


def replay_batch(producers: ProducerStates, header: BatchHeader, data: bytes, start: int) -> CompletedTransaction | None:
    """Replay a batch that is already in the log and is at `start` of `data`. Returns the transaction that it ends, if any."""
    if header.producer_id < 0:
        return None
    if not header.is_control():
        producers.replay_data(header)
        return None
    marker = marker_in(data, start)
    return None if marker is None else producers.end_transaction(header, marker, int(header.base_offset))


def marker_in(data: bytes, start: int) -> EndMarker | None:
    """The marker in the control batch at `start`; None if it ends no transaction, or cannot be read.

    Its checksum has been right, so an unreadable marker is of a kind that this release does not know.
    """
    try:
        record = decode_records(data, start)[0]
        if control_type_of(record.key) not in (ControlType.ABORT, ControlType.COMMIT):
            return None
        return end_marker_of(record)
    except CorruptRecords, IndexError:
        return None


def rebuild_producers(
    producers: ProducerStates, segments: Segments, *, log_start_offset: int, log_end_offset: int, now_ms: int, was_clean: bool = False
) -> None:
    """Replay `producers` from the newest snapshot to `log_end_offset`, and write the snapshots that a later start needs."""
    if was_clean and not producers.snapshot_offsets:
        # A clean stop that left no snapshot had no producer to remember; reading the whole log would only confirm it.
        producers.end_offset = log_end_offset
        return
    producers.remove_snapshots_beyond(log_end_offset)
    bring_producers(producers, segments, log_start_offset=log_start_offset, log_end_offset=log_end_offset, now_ms=now_ms)


def bring_producers(producers: ProducerStates, segments: Segments, *, log_start_offset: int, log_end_offset: int, now_ms: int) -> None:
    """Like `rebuild_producers`, for a log that continues past `log_end_offset`."""
    # Records below the log start are no longer readable, but they can still be a producer's latest batches. Remote-only segments are not
    # read: the snapshot at the local log start has their producers.
    first_offset = segments.first.base_offset if len(segments) else log_start_offset
    producers.return_to(first_offset, log_end_offset, now_ms)
    if producers.end_offset >= log_end_offset:
        return
    last_bases = segments.base_offsets[-2:]
    for segment in segments.between(producers.end_offset, log_end_offset):
        if segment.base_offset in last_bases and segment.base_offset > producers.end_offset:
            producers.end_offset = segment.base_offset
            producers.renew_snapshot()
        _replay_segment(producers, segment, producers.end_offset, log_end_offset)
    producers.end_offset = log_end_offset
    producers.renew_snapshot()


def _replay_segment(producers: ProducerStates, segment: Segment, first_offset: int, upper_bound: int) -> None:
    for found in segment.batches(first_offset, upper_bound):
        header = found.header
        if header.producer_id < 0:
            continue
        data = segment.log.file().pread(int(header.size), found.position) if header.is_control() else b""
        completed = replay_batch(producers, header, data, 0)
        if completed is not None:
            producers.complete(completed)
