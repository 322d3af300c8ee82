"""The fetched batches of one partition. They are decoded lazily, one whole batch at a time.

This module is compiled by mypyc and also runs interpreted. Batches that the fast path cannot decode fall back to `odradek.records.batch`,
which also reports what is wrong with them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Final, cast, final

from mypy_extensions import i64

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.consumer_record import ConsumerRecord as ConsumerRecord
from odradek.records.batch import BatchAt, batch_body, check_crc, decode_records, iterate_batches
from odradek.records.header import CURRENT_MAGIC, HEADER_SIZE, MAGIC_POSITION, BatchHeader, is_crc_right, parse_header
from odradek.records.key_values import NotPlain, RecordCursor
from odradek.records.record import Header
from odradek.records.visibility import AbortedProducer, Visibility

# Larger timestamps are not real times, and the difference of two could overflow 64 bits.
TIMESTAMP_MAX: Final[i64] = 1 << 61
HEADER_SIZE_MIN: Final[i64] = 2
# Batches of at least this size are copied individually.
LARGE_BYTES: Final[i64] = 4 << 10
# The limit on the bytes delivered by one call, however many records it requests. It exceeds the size of a typical fetch.
TAKEN_BYTES_MAX: Final[i64] = 8 << 20
_NO_HEADERS: Final[tuple[Header, ...]] = ()


@final
class FetchedPart:
    """The data that one fetch returned for one partition.

    `next_offset` is the offset after the records taken so far, and `end_offset` is the offset after all of the data. `leader_epoch` and
    `end_epoch` are the leader epochs of the batches before these offsets, or -1 if no batch was opened or the epoch is unknown.
    """

    __slots__ = (
        "_batch_end",
        "_batches",
        "_is_checked",
        "_records",
        "_taken",
        "_visibility",
        "aborted",
        "data",
        "end_epoch",
        "end_offset",
        "leader_epoch",
        "next_offset",
        "opened_bytes",
        "partition",
    )

    def __init__(
        self,
        partition: TopicPartition,
        data: bytes | memoryview,
        first_offset: int,
        aborted: Iterable[AbortedProducer],
        *,
        is_checked: bool,
    ) -> None:
        """If `data` is a view, its buffer must not change while the view exists.

        Large batches are copied out of a view one at a time as they are opened, so that they are in the CPU cache for decoding.

        Raises:
            CorruptRecords: the batch boundaries cannot be determined.
        """
        self.partition = partition
        batches = None if isinstance(data, bytes) else large_batches(data)
        if batches is None:
            data = bytes(data)
            batches = deque(iterate_batches(data))
        self.data: bytes | memoryview = data
        self.next_offset = first_offset
        self.leader_epoch = -1
        self._is_checked = is_checked
        self.aborted = tuple(aborted)
        self._visibility = Visibility(self.aborted)
        self._batches: deque[BatchAt] = batches
        # The records of the batches that are open, and how many of them were delivered.
        self._records: list[ConsumerRecord] = []
        self._taken = 0
        self.opened_bytes = 0
        self._batch_end = first_offset
        self.end_offset = max(first_offset, self._batches[-1].header.last_offset() + 1) if self._batches else first_offset
        self.end_epoch = self._batches[-1].header.partition_leader_epoch if self._batches else -1

    @property
    def batch_count(self) -> int:
        """The number of unopened batches."""
        return len(self._batches)

    @property
    def is_empty(self) -> bool:
        return self._taken == len(self._records) and not self._batches

    @property
    def open_count(self) -> int:
        """The number of records that are decoded and not taken."""
        return len(self._records) - self._taken

    def left(self) -> tuple[bytes | memoryview, Iterable[BatchAt]]:
        """The data, and the batches in it that have untaken records. They may also contain records that were taken."""
        if self._taken == len(self._records) and not self.aborted:
            return self.data, self._batches
        # An open batch is no longer in `_batches`, and neither is a marker that has ended an aborted transaction.
        data = bytes(self.data)
        return data, iterate_batches(data)

    def peek(self, count_max: int) -> list[ConsumerRecord]:
        """The next records, which stay here until `advance`. `opened_bytes` is the size of the batches that this call decoded.

        All of them have the same leader epoch. The list is empty if only markers and aborted records are left.

        Raises:
            CorruptRecords: the next batch fails its checksum or cannot be decoded. It stays in place.
        """
        size: i64 = 0
        while self._batches and len(self._records) - self._taken < count_max and size < TAKEN_BYTES_MAX:
            header = self._batches[0].header
            has_records = self._taken < len(self._records)
            if has_records and header.partition_leader_epoch != self.leader_epoch:
                break
            try:
                size += self._open_batch()
            except CorruptRecords:
                if has_records:
                    # The records before the damaged batch come first; a later call raises.
                    break
                raise
        self.opened_bytes = size
        return self._records[self._taken : self._taken + count_max]

    def advance(self, count: int) -> None:
        """Move `next_offset` past `count` of the records that `peek` has returned."""
        self._taken += count
        if self._taken == len(self._records):
            self._records, self._taken = [], 0
            # This also skips offsets that compaction or markers have left without a record.
            self.next_offset = self._batch_end
        elif count:
            self.next_offset = self._records[self._taken - 1].offset + 1

    def skip_through(self, offset: int) -> None:
        """Move past the batches up to the one that has this offset. No batch may be open, and no transaction aborted."""
        while self._batches and self._batches[0].header.base_offset <= offset:
            self._done_with(self._batches[0].header)
        self.next_offset = self._batch_end

    def take_values(self) -> list[bytes | None]:
        """Take the values of all remaining records without creating record objects.

        Raises:
            CorruptRecords: the next batch fails its checksum or cannot be decoded. It stays in place.
        """
        found = self._values_of_open_batch()
        while self._batches:
            try:
                found += self._values_of_next_batch()
            except CorruptRecords:
                if found:
                    # Return the values before the damaged batch; the next call raises.
                    return found
                raise
        return found

    def take_lines(self, pieces: list[bytes]) -> int:
        """Append the remaining values to `pieces` as lines, and return their count. A tombstone is an empty line.

        Each batch becomes one piece immediately, while its values are still in the CPU cache.

        Raises:
            CorruptRecords: the next batch fails its checksum or cannot be decoded. It stays in place.
        """
        count = 0
        values = self._values_of_open_batch()
        while True:
            if values:
                count += len(values)
                pieces.append(as_lines(values))
            if not self._batches:
                return count
            try:
                values = self._values_of_next_batch()
            except CorruptRecords:
                if count:
                    return count
                raise

    def _values_of_open_batch(self) -> list[bytes | None]:
        found: list[bytes | None] = [record.value for record in self._records[self._taken :]]
        self._records, self._taken = [], 0
        self.next_offset = max(self.next_offset, self._batch_end)
        return found

    def _values_of_next_batch(self) -> list[bytes | None]:
        data, position, header = self._next_batch()
        found = self._values(data, position, header) if self._is_shown(data, position, header) else []
        self._done_with(header)
        self.next_offset = self._batch_end
        return found

    def _open_batch(self) -> i64:
        """Return the size of the batch after decompression."""
        data, position, header = self._next_batch()
        size: i64 = header.size
        if self._is_shown(data, position, header):
            decoded = self._decoded(data, position, header)
            if header.codec() != 0:
                size = max(size, values_size(decoded))
            if self._taken:
                self._records, self._taken = self._records[self._taken :], 0
            if self._records:
                self._records.extend(decoded)
            else:
                self._records = decoded
        self._done_with(header)
        return size

    def _next_batch(self) -> tuple[bytes, int, BatchHeader]:
        """A buffer that contains the next batch, the batch's position in it, and its header."""
        position, header = self._batches[0]
        data = self.data
        return (data, position, header) if isinstance(data, bytes) else (bytes(data[position : position + header.size]), 0, header)

    def _is_shown(self, data: bytes, position: int, header: BatchHeader) -> bool:
        if self._is_checked and not (header.magic == CURRENT_MAGIC and is_crc_right(data, position, header.size)):
            check_crc(data, position, header)
        if not self.aborted:
            return not header.is_control()
        return self._visibility.shows(data, position, header)

    def _done_with(self, header: BatchHeader) -> None:
        self._batches.popleft()
        self.leader_epoch = header.partition_leader_epoch
        self._batch_end = max(self._batch_end, header.last_offset() + 1)

    def _values(self, data: bytes, position: int, header: BatchHeader) -> list[bytes | None]:
        if header.magic == CURRENT_MAGIC:
            is_in_place = header.codec() == 0
            body = data if is_in_place else batch_body(data, position, header)
            begin = position + HEADER_SIZE if is_in_place else 0
            end = position + header.size if is_in_place else len(body)
            try:
                return plain_values(body, begin, end, header, self.next_offset)
            except NotPlain:
                pass
        return [record.value for record in self._decoded(data, position, header)]

    def _decoded(self, data: bytes, position: int, header: BatchHeader) -> list[ConsumerRecord]:
        topic, index = self.partition
        first = self._batch_end
        if header.magic == CURRENT_MAGIC:
            is_in_place = header.codec() == 0
            body = data if is_in_place else batch_body(data, position, header)
            begin = position + HEADER_SIZE if is_in_place else 0
            end = position + header.size if is_in_place else len(body)
            try:
                return plain_records(topic, index, body, begin, end, header, first)
            except NotPlain:
                pass
        return [
            ConsumerRecord(topic, index, one.offset, one.timestamp, one.key, one.value, one.headers)
            for one in decode_records(data, position)
            if one.offset >= first
        ]


def large_batches(data: memoryview) -> deque[BatchAt] | None:
    """The batches of `data` if copying them individually is faster (all have magic 2 and the first is large), otherwise None."""
    found: deque[BatchAt] = deque()
    position: i64 = 0
    end: i64 = len(data)
    while end - position >= HEADER_SIZE:
        front = bytes(data[position : position + HEADER_SIZE])
        if front[MAGIC_POSITION] != CURRENT_MAGIC:
            return None
        header = parse_header(front, 0)
        size: i64 = header.size
        if size < (HEADER_SIZE if found else LARGE_BYTES):
            return None
        if end - position < size:
            break
        found.append(BatchAt(position, header))
        position += size
    return found


def plain_records(
    topic: str, partition: int, body: bytes, begin: i64, end: i64, header: BatchHeader, first_offset: i64
) -> list[ConsumerRecord]:
    """Decode the records at or after `first_offset`. `body[begin:end]` holds the batch's uncompressed records.

    Raises:
        NotPlain: a record is malformed or a timestamp is out of range.
    """
    base_timestamp: i64 = header.base_timestamp
    append_time_ms: i64 = header.max_timestamp if header.is_log_append_time() else -1
    if not (-TIMESTAMP_MAX < base_timestamp < TIMESTAMP_MAX and -TIMESTAMP_MAX < header.max_timestamp < TIMESTAMP_MAX):
        raise NotPlain
    cursor = RecordCursor(body, begin, end, header.record_count, header.base_offset)
    found: list[ConsumerRecord] = []
    while cursor.advance_to_headers():
        count = cursor.varint()
        headers = _NO_HEADERS if count == 0 else _headers(cursor, body, count, end)
        cursor.end_record()
        offset = cursor.offset
        if offset >= first_offset:
            timestamp = append_time_ms if header.is_log_append_time() else base_timestamp + cursor.timestamp_delta
            found.append(ConsumerRecord(topic, partition, offset, timestamp, cursor.key(), cursor.value(), headers))
    return found


def plain_values(body: bytes, begin: i64, end: i64, header: BatchHeader, first_offset: i64) -> list[bytes | None]:
    """Like `plain_records`, but return only the values. Raises NotPlain if a record is malformed."""
    cursor = RecordCursor(body, begin, end, header.record_count, header.base_offset)
    found: list[bytes | None] = []
    while cursor.advance_to_headers():
        # Name and value of each header.
        count = 2 * cursor.varint()
        if count < 0 or count > end - cursor.position:
            raise NotPlain
        while count > 0:
            count -= 1
            cursor.part()
        cursor.end_record()
        if cursor.offset >= first_offset:
            found.append(cursor.value())
    return found


def as_lines(values: list[bytes | None]) -> bytes:
    """Join the values, each followed by a newline. This modifies `values`."""
    for index in range(len(values)):
        if values[index] is None:
            values[index] = b""
    values.append(b"")
    return b"\n".join(cast("list[bytes]", values))


def _headers(cursor: RecordCursor, body: bytes, count: i64, end: i64) -> tuple[Header, ...]:
    if count < 0 or count * HEADER_SIZE_MIN > end - cursor.position:
        raise NotPlain
    headers: list[Header] = []
    while count > 0:
        count -= 1
        begin = cursor.part()
        if begin < 0:
            raise NotPlain
        name = body[begin : cursor.position].decode("utf-8", "surrogateescape")
        begin = cursor.part()
        headers.append(Header(name, None if begin < 0 else body[begin : cursor.position]))
    return tuple(headers)


def values_size(records: list[ConsumerRecord]) -> i64:
    size: i64 = 0
    for record in records:
        value: bytes | None = record.value
        if value is not None:
            size += len(value)
    return size
