"""Distinguishes a batch with one corrupt byte from a torn write, so that recovery can keep the batches after it.

A torn batch may be missing on every replica, and would block consumers forever. Recovery also needs a correct header for the producer
state. The difference between the stored and the computed checksum locates a single wrong byte, which is evidence for both. It is not enough
to correct the byte: other damage looks the same by chance, in about 6% of the cases per MiB of the batch.
"""

from __future__ import annotations

from typing import Final

from odradek.records.header import ATTRIBUTES_POSITION, CRC_POSITION, HEADER_SIZE, BatchHeader
from odradek.storage.files.filesystem import File
from odradek.storage.segment.intact_batches import has_valid_checksum, plausible_header
from odradek.wire.checksum import crc32c

BATCH_BYTES_MAX: Final = 2 << 20
SECTOR_BYTES: Final = 512


def rotten_batch_at(file: File, position: int, offset: int) -> bytes | None:
    """The data batch that starts with `offset`, if one byte of its records is wrong and an intact batch follows it.

    The result has a matching checksum, so that a scan replays its header. It must never be stored or served.
    """
    header = plausible_header(file.pread, position, file.size())
    if header is None or header.base_offset != offset or header.is_control() or header.size > BATCH_BYTES_MAX:
        return None
    end = position + int(header.size)
    if not _is_continued(file, header, end) or _has_blank_sector(file, position, end):
        return None
    data = file.pread(end - position, position)
    computed_crc = crc32c(data[ATTRIBUTES_POSITION:])
    wrong_position = _first_suspect_byte(computed_crc ^ int(header.crc), len(data))
    if wrong_position is None or wrong_position < HEADER_SIZE:
        return None
    return data[:CRC_POSITION] + computed_crc.to_bytes(4, "big") + data[ATTRIBUTES_POSITION:]


def _is_continued(file: File, header: BatchHeader, end: int) -> bool:
    """Whether the next batch is intact, and agrees with the fields of `header` that no checksum covers."""
    following = plausible_header(file.pread, end, file.size())
    if following is None or following.base_offset != header.next_offset():
        return False
    return following.partition_leader_epoch >= header.partition_leader_epoch and has_valid_checksum(file.pread, end, following)


def _has_blank_sector(file: File, start: int, end: int) -> bool:
    """Whether a sector of the range is all zeros, as after a power loss."""
    sectors = range(start - start % SECTOR_BYTES, end, SECTOR_BYTES)
    return any(file.pread(SECTOR_BYTES, sector) == bytes(SECTOR_BYTES) for sector in sectors)


def _first_suspect_byte(difference: int, batch_size: int) -> int | None:
    """The lowest position at which one wrong byte changes the checksum by `difference`. This runs the CRC's register backwards."""
    reverse_table = [0] * 256
    for byte in range(256):
        entry = crc32c(bytes([byte])) ^ crc32c(b"\0")
        reverse_table[entry >> 24] = entry << 8 | byte
    suspect = None
    for position in reversed(range(ATTRIBUTES_POSITION, batch_size)):
        difference = (difference << 8) ^ reverse_table[difference >> 24]
        if 0 < difference < 256:
            suspect = position
    return suspect
