"""Verifies the batches of a segment in small steps, without changing the file. Every call blocks on the disk.

The checksum does not cover a batch's length, magic and base offset, so those are checked against the file and the neighbouring batches.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from odradek.base.errors import CorruptRecords
from odradek.records.batch import batch_body
from odradek.records.header import ATTRIBUTES_POSITION, CURRENT_MAGIC, HEADER_SIZE, LENGTH_END, MAGIC_POSITION, BatchHeader, parse_header
from odradek.records.key_values import NotPlain
from odradek.records.record_survey import RecordSurvey
from odradek.storage.files.filesystem import File
from odradek.storage.segment.scan import size_announced
from odradek.storage.segment.segment import BYTES_LOOKED_AT_MAX, RECORDS_LOOKED_AT_MAX
from odradek.wire.checksum import crc32c

# A step ends with the batch that reaches either limit.
STEP_BYTES: Final = 256 << 10
STEP_BATCHES_MAX: Final = 64
# A corrupt length can span the whole segment, so checksums are computed in blocks.
BLOCK_BYTES: Final = 1 << 20


class Boundary(NamedTuple):
    """A position between two batches, and the offset after the first of them."""

    position: int
    offset: int


@dataclass(slots=True)
class Progress:
    """How far a segment is verified. `corruption` is what is wrong with the batch at `position`."""

    next_offset: int
    position: int = 0
    corruption: str | None = None
    # The offset of the first batch with records that a timestamp lookup can miss.
    low_timestamp_offset: int | None = None
    # The bytes that the latest step has read or decompressed.
    step_bytes: int = 0
    # The base offset of the first intact batch.
    first_offset: int | None = None
    # The start of the latest intact batch, if it follows an offset gap.
    gap: Boundary | None = None
    # That start, if the next batch is out of order: the gap may come from a corrupt base offset.
    suspect: Boundary | None = None
    # Where the corrupt batch ends according to its header, if only its checksum is wrong.
    announced_end: Boundary | None = None


def verify_step(file: File, size: int, end_offset: int, before: Progress, pause: Callable[[], None]) -> Progress:
    """Verify the next batches of a segment of `size` bytes whose offsets are below `end_offset`. `pause` yields to other threads.

    Raises:
        OSError: the file could not be read.
    """
    progress = replace(before, step_bytes=0)
    for _ in range(STEP_BATCHES_MAX):
        if progress.position >= size or progress.step_bytes >= STEP_BYTES:
            break
        try:
            _verify_batch(file, size, end_offset, progress, pause)
        except CorruptRecords as error:
            progress.corruption = str(error)
            break
    return progress


def _verify_batch(file: File, size: int, end_offset: int, progress: Progress, pause: Callable[[], None]) -> None:
    start = progress.position
    head = file.pread(HEADER_SIZE, start)
    batch_size = int(size_announced(head))
    end = start + batch_size
    if min(len(head), batch_size) <= MAGIC_POSITION or end > size:
        raise CorruptRecords("a batch is incomplete or has an invalid length")
    progress.step_bytes += batch_size
    if head[MAGIC_POSITION] < CURRENT_MAGIC:
        stored_crc = int.from_bytes(head[LENGTH_END:MAGIC_POSITION], "big")
        _require_checksum(file, start + MAGIC_POSITION, end, zlib.crc32, stored_crc)
        progress.position = end
        return
    if head[MAGIC_POSITION] > CURRENT_MAGIC or min(len(head), batch_size) < HEADER_SIZE:
        raise CorruptRecords("a batch has an invalid header")
    header = parse_header(head, 0)
    try:
        _require_checksum(file, start + ATTRIBUTES_POSITION, end, crc32c, header.crc)
    except CorruptRecords:
        progress.announced_end = Boundary(end, int(header.next_offset()))
        raise
    if not progress.next_offset <= header.base_offset < end_offset - header.last_offset_delta:
        progress.suspect = progress.gap
        raise CorruptRecords("a batch's offsets are out of order")
    if progress.low_timestamp_offset is None and _hides_timestamps(file, header, progress, pause):
        progress.low_timestamp_offset = int(header.base_offset)
    if progress.first_offset is None:
        progress.first_offset = int(header.base_offset)
    progress.gap = Boundary(start, progress.next_offset) if header.base_offset > progress.next_offset else None
    progress.position = end
    progress.next_offset = int(header.next_offset())


def _require_checksum(file: File, start: int, end: int, update: Callable[[bytes, int], int], stored_crc: int) -> None:
    crc = 0
    for position in range(start, end, BLOCK_BYTES):
        crc = update(file.pread(min(BLOCK_BYTES, end - position), position), crc)
    if crc != stored_crc:
        raise CorruptRecords("a batch fails its checksum")


def _hides_timestamps(file: File, header: BatchHeader, progress: Progress, pause: Callable[[], None]) -> bool:
    """Whether a lookup can miss records of the batch. Lookups decode a batch without a maximum timestamp, unless it is too large."""
    if header.is_log_append_time() or header.is_control() or header.record_count == 0:
        return False
    is_unset = header.is_max_timestamp_unset()
    if header.size > BYTES_LOOKED_AT_MAX:
        return is_unset
    survey = RecordSurvey()
    try:
        body = batch_body(file.pread(header.size, progress.position), 0, header, size_max=BYTES_LOOKED_AT_MAX)
        progress.step_bytes += max(len(body) - header.size, 0)
        survey.start(0, len(body), header.record_count, header.base_timestamp)
        survey.scan_all(body, pause)
    except CorruptRecords, NotPlain:
        # The checksum is correct, so the producer sent these bytes.
        return is_unset
    if is_unset and header.record_count <= RECORDS_LOOKED_AT_MAX:
        return False
    return survey.max_timestamp > header.max_timestamp
