"""The names and bytes of a journal's files, which are plain files in the log directory, because Apache Kafka rejects other folders.

    odradek-journal-ROUND                                  the rounds from that number on, followed by zeros
    odradek-journal-ROUND.TOPIC_ID.PARTITION.OFFSET.cut    empty; voids a log's batches from OFFSET on in the rounds up to ROUND
    odradek-journal-ROUND.corrupt                          a copy of a file with a corrupt round, which stays until an operator removes it

A round is a frame and its entries. An entry has the batches that one log has written since the previous round, as they are in its
segments. All integers are big-endian.

    frame    CRC-32C of the rest of the round (4 bytes), size of the entries (4), round number (8)
    entry    log end offset before the batches (8) and after them (8), size of the batches (4),
             topic id (16), partition (4), size of the topic's name (1), the name, the batches
"""

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from odradek.base.identifiers import TopicPartition, Uuid
from odradek.base.quick_tuple import NamedTuple
from odradek.storage.files.filesystem import File
from odradek.wire.checksum import crc32c

NAME_PREFIX: Final = "odradek-journal-"
CORRUPT_SUFFIX: Final = ".corrupt"
_FILE_NAME: Final = re.compile(rf"{NAME_PREFIX}(\d{{20}})", re.ASCII)
_CUT_NAME: Final = re.compile(rf"{NAME_PREFIX}(\d{{20}})\.([0-9a-f]{{32}})\.(\d+)\.(\d+)\.cut", re.ASCII)

_CHECKSUM: Final = struct.Struct(">I")
_SIZE_AND_NUMBER: Final = struct.Struct(">Iq")
_FRAME_SIZE: Final = _CHECKSUM.size + _SIZE_AND_NUMBER.size
ENTRY_RANGE: Final = struct.Struct(">qqI")
_ENTRY_LOG: Final = struct.Struct(">16siB")


class Cut(NamedTuple):
    """A log was truncated at `offset` after round `last_round` had started. The offset is 0 if the log has left the directory."""

    last_round: int
    topic_id: Uuid
    partition: int
    offset: int

    @property
    def name(self) -> str:
        return f"{file_name(self.last_round)}.{self.topic_id.hex()}.{self.partition}.{self.offset}.cut"


class Entry(NamedTuple):
    """An entry in a journal file. Its batches are the `size` bytes at `position`."""

    round_number: int
    topic_id: Uuid
    topic_partition: TopicPartition
    start_offset: int
    end_offset: int
    position: int
    size: int


def file_name(first_round: int) -> str:
    return f"{NAME_PREFIX}{first_round:020d}"


def parse_file_name(name: str) -> int | None:
    """The number of a journal file's first round, or None for any other name."""
    match = _FILE_NAME.fullmatch(name)
    return None if match is None else int(match[1])


def parse_cut_name(name: str) -> Cut | None:
    match = _CUT_NAME.fullmatch(name)
    if match is None:
        return None
    return Cut(int(match[1]), Uuid(bytes.fromhex(match[2])), int(match[3]), int(match[4]))


def encode_log(topic_id: Uuid, topic_partition: TopicPartition) -> bytes:
    """The part of an entry that identifies its log."""
    topic = topic_partition.topic.encode()
    return _ENTRY_LOG.pack(topic_id, topic_partition.partition, len(topic)) + topic


def encode_round(number: int, parts: Sequence[bytes | memoryview], size: int) -> tuple[bytes, bytes]:
    """The checksum and the other bytes of a round whose entries are `parts`, which have `size` bytes together."""
    checked = b"".join([_SIZE_AND_NUMBER.pack(size, number), *parts])
    return _CHECKSUM.pack(crc32c(checked)), checked


def read_entries(file: File, first_round: int, on_corrupt: Callable[[], None]) -> Iterator[Entry]:
    """The entries of a file's intact rounds.

    A round starts only after the previous one was synced. So a last round that is not intact was torn, and never acknowledged. If an
    intact round follows, it was corrupted later, which `on_corrupt` is told. Only sizes lead to the next round: a search could take the
    bytes of a record for one.

    Raises:
        OSError: the disk failed.
    """
    file_size = file.size()
    position = 0
    lowest_number = first_round
    has_skipped = False
    while position + _FRAME_SIZE <= file_size:
        frame = file.pread(_FRAME_SIZE, position)
        size, number = _SIZE_AND_NUMBER.unpack_from(frame, _CHECKSUM.size)
        if size == 0 or position + _FRAME_SIZE + size > file_size:
            return
        checked_position = position + _CHECKSUM.size
        checked = file.pread(_SIZE_AND_NUMBER.size + size, checked_position)
        position += _FRAME_SIZE + size
        if number < lowest_number or not frame.startswith(_CHECKSUM.pack(crc32c(checked))):
            if has_skipped:
                return
            has_skipped = True
            continue
        if has_skipped:
            has_skipped = False
            on_corrupt()
        yield from _entries_of(number, checked, checked_position)
        lowest_number = number + 1


def _entries_of(round_number: int, checked: bytes, file_position: int) -> Iterator[Entry]:
    position = _SIZE_AND_NUMBER.size
    while position < len(checked):
        start_offset, end_offset, size = ENTRY_RANGE.unpack_from(checked, position)
        position += ENTRY_RANGE.size
        topic_id, partition, topic_size = _ENTRY_LOG.unpack_from(checked, position)
        position += _ENTRY_LOG.size
        topic = checked[position : position + topic_size].decode()
        position += topic_size
        yield Entry(round_number, topic_id, TopicPartition(topic, partition), start_offset, end_offset, file_position + position, size)
        position += size
