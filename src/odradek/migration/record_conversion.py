"""Rewrites the messages of magic 0 and 1 in a stopped broker's segments as batches of magic 2.

Each message or compressed message set becomes one batch with the same offsets, timestamps, keys, values and codec. Converted and
unconverted replicas therefore have the same batch boundaries, and brokers can be converted one at a time. Other batches are copied.

One rename replaces a segment. Its offset index is absent during that step, so a broker rebuilds it after an interruption. The time index,
the transaction index and the producer snapshots hold no file positions, and stay valid.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from struct import Struct
from typing import Final

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import NO_PRODUCER_ID
from odradek.migration.findings import MigrationFailed
from odradek.migration.format_check import leader_epochs_of, segments_of
from odradek.records.batch import check_crc, decode_records, iterate_batches, known_codec
from odradek.records.builder import NO_PRODUCER_EPOCH, NO_SEQUENCE, assemble_batch
from odradek.records.compression import Codec, compress
from odradek.records.header import CURRENT_MAGIC, LENGTH_END, LOG_APPEND_TIME_FLAG, BatchHeader, parse_header
from odradek.records.record import write_record
from odradek.storage.files.filesystem import File, FileSystem
from odradek.storage.files.names import DELETED_SUFFIX, LOG_SUFFIX, OFFSET_INDEX_SUFFIX, SWAP_SUFFIX, offset_of
from odradek.storage.segment.scan import size_announced

# An index entry stores a position and a relative offset in 31 bits each.
SEGMENT_BYTES_MAX: Final = (1 << 31) - 1
_RELATIVE_OFFSET_MAX: Final = (1 << 31) - 1
_INDEX_ENTRY: Final = Struct(">ii")
_INDEX_INTERVAL_BYTES: Final = 4096
_BLOCK_BYTES: Final = 1 << 20
# Odradek and Apache Kafka both remove such a file at startup.
_UNFINISHED_SUFFIX: Final = ".converting" + DELETED_SUFFIX


@dataclass(frozen=True, slots=True)
class RecordConversion:
    """`copy_attributes` gives its second file the mode and modification time of the first. Retention uses that time for magic 0."""

    filesystem: FileSystem
    copy_attributes: Callable[[str, str], None]
    show_progress: Callable[[str], None] = lambda text: None

    def convert_segment(self, path: str) -> None:
        """Convert a segment in a directory that the caller has locked. Convert the segments of a log in order.

        Raises:
            MigrationFailed: the segment cannot be converted, and is unchanged.
            OSError: the disk failed or is full.
        """
        filesystem = self.filesystem
        directory = posixpath.dirname(path)
        if any(name.endswith(SWAP_SUFFIX) for name in filesystem.list_names(directory)):
            raise MigrationFailed(f"a compaction of {directory} was interrupted", "start the old broker, and stop it gracefully")
        unfinished = path + _UNFINISHED_SUFFIX
        index_path = path.removesuffix(LOG_SUFFIX) + OFFSET_INDEX_SUFFIX
        filesystem.unlink(unfinished)
        try:
            target = filesystem.open(unfinished, create=True)
            # The first call protects the records while they are written, and the second restores the modification time.
            self.copy_attributes(path, unfinished)
            index = self._write_batches(path, target)
            self.copy_attributes(path, unfinished)
            target.fsync()
            filesystem.unlink(index_path)
            filesystem.fsync_directory(directory)
            filesystem.rename(unfinished, path)
        except CorruptRecords as error:
            advice = "after a crash, start the old broker and stop it gracefully; otherwise restore the log from another replica"
            raise MigrationFailed(f"cannot convert {path}: {error}", advice) from error
        finally:
            filesystem.unlink(unfinished)
        filesystem.fsync_directory(directory)
        filesystem.replace(index_path, index, sync=True)

    def _write_batches(self, path: str, target: File) -> bytes:
        """Write the converted segment to `target`, and return its offset index."""
        base_offset = offset_of(posixpath.basename(path)) or 0
        next_offset = base_offset
        index = bytearray()
        pending = bytearray()
        position = indexed_position = 0
        for batch in self._converted_batches(path):
            header = parse_header(batch, 0)
            if header.base_offset < next_offset:
                raise CorruptRecords(f"the batch at offset {header.base_offset} is out of order")
            next_offset = header.next_offset()
            relative_offset = header.last_offset() - base_offset
            if position + len(batch) > SEGMENT_BYTES_MAX or relative_offset > _RELATIVE_OFFSET_MAX:
                raise MigrationFailed(f"{path} would exceed the maximum size of a segment", "copy the topic to a new one, and delete it")
            if position - indexed_position > _INDEX_INTERVAL_BYTES:
                index += _INDEX_ENTRY.pack(relative_offset, position)
                indexed_position = position
            position += len(batch)
            pending += batch
            if len(pending) >= _BLOCK_BYTES:
                target.append(pending)
                pending = bytearray()
                self.show_progress(f"{position:,} bytes written for {path}")
        target.append(pending)
        return bytes(index)

    def _converted_batches(self, path: str) -> Iterator[bytes]:
        """Old messages have no leader epoch, but a Kafka follower rejects a batch without one. Each gets the latest epoch before it."""
        directory = posixpath.dirname(path)
        segments = segments_of(self.filesystem, directory)
        leader_epoch = self._last_leader_epoch(segments[: segments.index(path)])
        later_epochs = sorted(leader_epochs_of(self.filesystem, directory), key=lambda entry: -entry.start_offset)
        for header, batch in _read_batches(self.filesystem.open(path)):
            while later_epochs and later_epochs[-1].start_offset <= header.base_offset:
                leader_epoch = max(leader_epoch, later_epochs.pop().epoch)
            leader_epoch = max(leader_epoch, header.partition_leader_epoch)
            yield batch if header.magic == CURRENT_MAGIC else _converted_message(batch, header, leader_epoch)

    def _last_leader_epoch(self, segments: Sequence[str]) -> int:
        for segment in reversed(segments):
            epochs = (header.partition_leader_epoch for header, _ in _read_batches(self.filesystem.open(segment)))
            if (epoch := max(epochs, default=None)) is not None:
                return max(epoch, 0)
        return 0


def _read_batches(file: File) -> Iterator[tuple[BatchHeader, bytes]]:
    size = file.size()
    position = 0
    while position < size:
        batch_size = size_announced(file.pread(LENGTH_END, position))
        if not LENGTH_END < batch_size <= size - position:
            raise CorruptRecords(f"the batch at byte {position} is invalid or incomplete")
        block = file.pread(max(batch_size, _BLOCK_BYTES), position)
        batches = list(iterate_batches(block))
        if not batches:
            raise CorruptRecords(f"the batch at byte {position} is too short")
        for start, header in batches:
            yield header, block[start : start + header.size]
            position += header.size


def _converted_message(message: bytes, header: BatchHeader, leader_epoch: int) -> bytes:
    # The new checksum must not vouch for corrupt data.
    check_crc(message, 0, header)
    records = decode_records(message)
    if any(earlier.offset >= later.offset for earlier, later in pairwise(records)):
        raise CorruptRecords(f"the message set at offset {header.base_offset} is out of order")
    first = records[0]
    body = bytearray()
    for record in records:
        # Compaction leaves gaps between the offsets.
        write_record(body, record, record.offset - first.offset, record.timestamp - first.timestamp)
    codec = known_codec(header)
    timestamp_flag = header.attributes & LOG_APPEND_TIME_FLAG if header.magic == 1 else 0
    return assemble_batch(
        bytes(body) if codec is Codec.NONE else compress(codec, bytes(body)),
        base_offset=first.offset,
        leader_epoch=leader_epoch,
        attributes=int(codec) | timestamp_flag,
        last_offset_delta=records[-1].offset - first.offset,
        base_timestamp=first.timestamp,
        max_timestamp=max(record.timestamp for record in records),
        producer_id=NO_PRODUCER_ID,
        producer_epoch=NO_PRODUCER_EPOCH,
        base_sequence=NO_SEQUENCE,
        record_count=len(records),
    )
