"""A fast collector of offset commit records for coordinator loading, which may read a million of them. Compiled by mypyc.

It parses the common case in place: a non-transactional commit in the version that Kafka 4.1 and later write. The generated codec handles
all other records, and a test checks that both agree. The collector allocates only what the coordinator keeps. It finds the entry for a
group and topic by the key without its last four bytes, shares names and topic ids between partitions, and frees superseded commits
immediately.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, final

from librt.strings import read_i16_be, read_i32_be, read_i64_be
from mypy_extensions import i64

from odradek.base.compiled_constants import ZERO_UUID
from odradek.base.errors import ProtocolViolation
from odradek.base.identifiers import Uuid
from odradek.coordinator.group.offsets.committed_offset import CommittedOffset
from odradek.coordinator.latest_records import LatestRecords
from odradek.protocol.internal_records.group import OffsetCommitKey
from odradek.records.key_values import KeyValue, RecordCursor

# `coordinator.group.records.OFFSET_COMMIT` and its version, as native integers for mypyc.
OFFSET_COMMIT_TYPE: Final[i64] = 1
PLAIN_VERSION: Final[i64] = 4
TYPE_SIZE: Final[i64] = 2
# Type, two empty strings, partition.
KEY_SIZE_MIN: Final[i64] = 10
PARTITION_SIZE: Final[i64] = 4
# Value layout: version, offset, leader epoch, metadata length plus one, metadata.
OFFSET_POSITION: Final[i64] = 2
LEADER_EPOCH_POSITION: Final[i64] = 10
METADATA_SIZE_POSITION: Final[i64] = 14
METADATA_POSITION: Final[i64] = 15
# Longer metadata needs a multi-byte length.
METADATA_SIZE_MAX: Final[i64] = 0x7E
TIMESTAMP_SIZE: Final[i64] = 8
# One tagged field, number 0, of 16 bytes.
TOPIC_ID_TAG: Final = b"\x01\x00\x10"
UUID_SIZE: Final[i64] = 16
NO_EXPIRY: Final[i64] = -1


@final
class CommittedEntry:
    """A group's committed offsets for one topic, by partition."""

    __slots__ = ("by_partition", "group_id", "topic")

    def __init__(self, group_id: str, topic: str) -> None:
        self.group_id = group_id
        self.topic = topic
        self.by_partition: dict[int, CommittedOffset] = {}

    def earliest_behind(self, record_offset: i64) -> CommittedOffset | None:
        """Return the first commit after `record_offset` in the log."""
        earliest: CommittedOffset | None = None
        for committed in self.by_partition.values():
            if committed.record_offset > record_offset and (earliest is None or committed.record_offset < earliest.record_offset):
                earliest = committed
        return earliest


@final
class PlainCommits:
    """A `Gatherer` for one partition. It retains every group and topic that it has read, so drop it after loading."""

    __slots__ = ("_entries", "_has_others_of_commits", "_others", "_topic_ids")

    def __init__(self) -> None:
        # By key prefix, which identifies the group and topic.
        self._entries: dict[bytes, CommittedEntry] = {}
        self._topic_ids: dict[bytes, Uuid] = {}
        self._others = LatestRecords()
        # Whether `_others` may contain a record with an offset commit key.
        self._has_others_of_commits = False

    @property
    def entries(self) -> Iterable[CommittedEntry]:
        return self._entries.values()

    def others(self) -> Iterable[KeyValue]:
        """Return the latest other record for each key, in offset order."""
        return self._others.others()

    def take_batch(self, data: bytes, begin: i64, end: i64, record_count: i64, base_offset: i64, first_offset: i64) -> None:
        """See `Gatherer.take_batch`."""
        cursor = RecordCursor(data, begin, end, record_count, base_offset)
        while cursor.advance():
            if cursor.offset < first_offset:
                continue
            is_whole = cursor.key_begin >= 0 and cursor.value_begin >= 0
            if not is_whole or not self._take_commit(
                data, cursor.key_begin, cursor.key_end, cursor.value_begin, cursor.value_end, cursor.offset
            ):
                self._leave((cursor.offset, cursor.key(), cursor.value()))

    def take(self, record: KeyValue) -> None:
        offset, key, value = record
        if key is None or value is None:
            self._leave(record)
            return
        key_size: i64 = len(key)
        both = key + value
        if not self._take_commit(both, 0, key_size, key_size, len(both), offset):
            self._leave(record)

    def entry_of(self, key: bytes) -> CommittedEntry | None:
        """Return the entry for an offset commit key, if any."""
        return self._entries.get(key[: len(key) - PARTITION_SIZE])

    def _take_commit(self, data: bytes, key_begin: i64, key_end: i64, value_begin: i64, value_end: i64, record_offset: i64) -> bool:
        """Collect the record if it is a commit in the common form. Return whether it was collected."""
        if not _is_of_commit(data, key_begin, key_end):
            return False
        committed = self._read_commit(data, value_begin, value_end, record_offset)
        if committed is None:
            return False
        partition_position = key_end - PARTITION_SIZE
        prefix = data[key_begin:partition_position]
        entry = self._entries.get(prefix)
        if entry is None:
            entry = _read_entry(data[key_begin:key_end])
            if entry is None:
                return False
            self._entries[prefix] = entry
        entry.by_partition[i64(read_i32_be(data, partition_position))] = committed
        if self._has_others_of_commits:
            self._others.forget(data[key_begin:key_end])
        return True

    def _leave(self, record: KeyValue) -> None:
        """Keep the record for normal replay. If it has an offset commit key, drop the commit that it supersedes."""
        key = record[1]
        if key is not None and _is_of_commit(key, 0, len(key)):
            self._has_others_of_commits = True
            entry = self.entry_of(key)
            if entry is not None:
                entry.by_partition.pop(i64(read_i32_be(key, len(key) - PARTITION_SIZE)), None)
        self._others.take(record)

    def _read_commit(self, data: bytes, begin: i64, end: i64, record_offset: i64) -> CommittedOffset | None:
        """Parse a commit value. Return None if it is not in the common form."""
        metadata_position = begin + METADATA_POSITION
        if end < metadata_position or read_i16_be(data, begin) != PLAIN_VERSION:
            return None
        metadata_size: i64 = data[begin + METADATA_SIZE_POSITION] - 1
        metadata_end = metadata_position + metadata_size
        tags_position = metadata_end + TIMESTAMP_SIZE
        if metadata_size < 0 or metadata_size > METADATA_SIZE_MAX or tags_position >= end:
            return None
        metadata = ""
        if metadata_size > 0:
            try:
                metadata = data[metadata_position:metadata_end].decode()
            except UnicodeDecodeError:
                return None
        topic_id = ZERO_UUID
        if data[tags_position] == 0:
            if end != tags_position + 1:
                return None
        else:
            id_position = tags_position + len(TOPIC_ID_TAG)
            if end != id_position + UUID_SIZE or data[tags_position:id_position] != TOPIC_ID_TAG:
                return None
            read = Uuid(data[id_position:end])
            topic_id = self._topic_ids.setdefault(read, read)
        return CommittedOffset(
            read_i64_be(data, begin + OFFSET_POSITION),
            i64(read_i32_be(data, begin + LEADER_EPOCH_POSITION)),
            metadata,
            read_i64_be(data, metadata_end),
            NO_EXPIRY,
            topic_id,
            record_offset,
        )


def _is_of_commit(data: bytes, key_begin: i64, key_end: i64) -> bool:
    return key_end - key_begin >= KEY_SIZE_MIN and read_i16_be(data, key_begin) == OFFSET_COMMIT_TYPE


def _read_entry(key: bytes) -> CommittedEntry | None:
    """Create the entry for `key`. Return None if the key is malformed; normal replay then reports the error."""
    try:
        decoded, end = OffsetCommitKey.decode(key, TYPE_SIZE, 0)
    except ProtocolViolation:
        return None
    return CommittedEntry(decoded.group, decoded.topic) if end == len(key) else None
