"""Locates a batch that cannot be decoded, so that the error names it and the offset after it."""

from __future__ import annotations

from contextlib import suppress
from typing import final

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.records.batch import check_crc, decode_records, iterate_batches


@final
class MalformedBatch(CorruptRecords):
    """The batch of `partition` that starts at `offset` cannot be read. `next_offset` follows it, or is None if its end is unreadable."""

    def __init__(self, partition: TopicPartition, offset: int, next_offset: int | None, reason: str) -> None:
        if next_offset is None:
            remedy = "To skip it, find the next intact batch with `odradek log dump`, and `seek` to its offset"
        else:
            remedy = (
                f"To skip its records, `seek` to offset {next_offset}, or stop the group and run `odradek group reset-offsets GROUP "
                f"--topic {partition.topic}:{partition.partition} --to-offset {next_offset}`"
            )
        super().__init__(f"the record batch at offset {offset} of {partition} cannot be read: {reason}. {remedy}")
        self.partition = partition
        self.offset = offset
        self.next_offset = next_offset
        self.reason = reason


def locate_malformed(partition: TopicPartition, fetched: bytes | memoryview, offset: int, error: CorruptRecords) -> MalformedBatch:
    """Find the first batch from `offset` on that cannot be read. This decodes the batches again, so call it only after `error`."""
    data, start, end = bytes(fetched), offset, None
    try:
        for position, header in iterate_batches(data):
            if header.next_offset() > offset:
                start, end = header.base_offset, header.next_offset()
                check_crc(data, position, header)
                list(decode_records(data, position))
                start, end = end, None
    except CorruptRecords:
        return MalformedBatch(partition, start, end, str(error))
    return MalformedBatch(partition, offset, None, str(error))


def intact_prefix(fetched: bytes | memoryview) -> bytes:
    """The batches before the first one whose boundaries cannot be determined."""
    data, size = bytes(fetched), 0
    with suppress(CorruptRecords):
        for position, header in iterate_batches(data):
            size = position + header.size
    return data[:size]
