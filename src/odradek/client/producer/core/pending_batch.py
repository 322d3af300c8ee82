"""A batch of records for one partition, from its first record until it is delivered or fails.

Records are encoded when they are appended, so sending only adds the batch header. Large values are not copied until then. Waiting for a
record means waiting for its batch: `listeners` are called once, when it is done. mypyc compiles this module; it also runs interpreted.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, final

from librt.strings import BytesWriter
from mypy_extensions import i64, u8

from odradek.base.errors import Misuse
from odradek.base.identifiers import NO_PRODUCER_ID, NO_TIMESTAMP, TopicPartition
from odradek.client.errors import ClientError
from odradek.client.producer.core.failure_tally import FailureTally
from odradek.client.producer.core.line_block import LineBlock
from odradek.client.producer.core.record_parts import NO_HEADERS, encode_headers, part_size, write_part, write_zigzag, zigzag_size
from odradek.records.builder import NO_PRODUCER_EPOCH, NO_SEQUENCE, batch_of_pieces
from odradek.records.compression import Codec, compress
from odradek.records.header import HEADER_SIZE, TRANSACTIONAL_FLAG
from odradek.records.plain_batch import NULL_SIZE, varint_size, write_varint
from odradek.records.record import Header

UNKNOWN_OFFSET: Final = -1
# The maximum overhead of a record: length, attributes, deltas, key and value lengths, and header count.
RECORD_OVERHEAD_MAX: Final = 36
# Values of at least this size are referenced until the batch is sent, which is cheaper than copying them.
PIECE_BYTES_MIN: Final[i64] = 512
_INT64_MAX: Final = (1 << 63) - 1
# Compiled code compares with this in a register, but with `_INT64_MAX` as a big integer.
_SMALL_INT_MAX: Final = (1 << 30) - 1
_ZERO_HEADER_COUNT: Final = b"\0"


@final
class PendingBatch:
    """Accepts records until it is first encoded. A batch that was split is done when both of its `parts` are."""

    __slots__ = (
        "_body",
        "_pieces",
        "attempts",
        "base_offset",
        "base_sequence",
        "base_timestamp",
        "created_ms",
        "error",
        "errors_retrieved",
        "is_done",
        "is_transactional",
        "last_error",
        "listeners",
        "log_append_time_ms",
        "max_timestamp",
        "partition",
        "parts",
        "position",
        "producer_epoch",
        "producer_id",
        "record_count",
        "retry_at_ms",
        "size",
        "tally",
    )

    def __init__(self, partition: TopicPartition, now_ms: int) -> None:
        self.partition = partition
        self.created_ms = now_ms
        # The encoded records are the finished pieces, followed by the open buffer.
        self._pieces: list[bytes] = []
        self._body = BytesWriter()
        self.record_count = 0
        self.base_timestamp = 0
        self.max_timestamp = NO_TIMESTAMP
        # The uncompressed size, which counts against `buffer.memory`.
        self.size = HEADER_SIZE
        self.attempts = 0
        # How many records of the partition were sent before this batch. Unlike its sequence number, this survives a new epoch.
        self.position = 0
        self.retry_at_ms = 0
        self.producer_id = NO_PRODUCER_ID
        self.producer_epoch = NO_PRODUCER_EPOCH
        self.base_sequence = NO_SEQUENCE
        self.is_transactional = False
        self.is_done = False
        self.base_offset = UNKNOWN_OFFSET
        self.log_append_time_ms = NO_TIMESTAMP
        # The error that failed the batch, and the error that caused its latest retry.
        self.error: ClientError | None = None
        self.last_error: ClientError | None = None
        # How many of its records the application knows to have failed.
        self.errors_retrieved = 0
        # Counts the other records of a failed batch.
        self.tally: FailureTally | None = None
        self.parts: tuple[PendingBatch, ...] = ()
        self.listeners: list[Callable[[], object]] = []

    def append(self, key: bytes | None, value: bytes | None, timestamp_ms: int, headers: Sequence[Header]) -> int:
        """Append a record and return its index in the batch.

        Raises:
            Misuse: a header or the timestamp cannot be encoded.
        """
        index = self.record_count
        if index == 0:
            self.base_timestamp = timestamp_ms
        since_first = timestamp_ms - self.base_timestamp
        if not -_SMALL_INT_MAX <= since_first <= _SMALL_INT_MAX and not -_INT64_MAX <= since_first <= _INT64_MAX:
            raise Misuse(f"{timestamp_ms} is not a valid timestamp")
        delta: i64 = since_first
        encoded_headers = _ZERO_HEADER_COUNT if headers is NO_HEADERS else encode_headers(headers)
        # The first byte holds the attributes.
        size: i64 = 1 + zigzag_size(delta) + varint_size(index) + part_size(key) + part_size(value) + len(encoded_headers)
        body = self._body
        write_varint(body, size)
        body.append(u8(0))
        write_zigzag(body, delta)
        write_varint(body, index)
        write_part(body, key)
        if value is None or len(value) < PIECE_BYTES_MIN:
            write_part(body, value)
        else:
            write_varint(body, len(value))
            self._close_piece()
            self._pieces.append(value)
        body.write(encoded_headers)
        self.size += varint_size(size) + size
        self.record_count = index + 1
        if timestamp_ms > self.max_timestamp:
            self.max_timestamp = timestamp_ms
        return index

    def append_lines(self, lines: LineBlock, timestamp_ms: int, size_max: i64, record_size_max: i64) -> int:
        """Append lines as the values of records with this timestamp, and return their number. The batch must not be empty.

        The first line that exceeds `record_size_max`, or would make the batch exceed `size_max`, stays in `lines`.
        """
        body = self._body
        first_index: i64 = self.record_count
        assert first_index > 0, "the time of the first record is that of the batch"
        delta: i64 = timestamp_ms - self.base_timestamp
        # Attributes, no key, no headers.
        constant_size: i64 = 3 + zigzag_size(delta)
        index = first_index
        left: i64 = size_max - self.size
        while True:
            line = lines.take()
            if line is None:
                break
            length: i64 = len(line)
            if length + RECORD_OVERHEAD_MAX > min(left, record_size_max):
                lines.put_back(line)
                break
            size = constant_size + varint_size(index) + varint_size(length) + length
            left -= size + varint_size(size)
            write_varint(body, size)
            body.append(u8(0))
            write_zigzag(body, delta)
            write_varint(body, index)
            body.append(NULL_SIZE)
            write_varint(body, length)
            # Copy it now, so that the next line reuses its memory while that is still in the CPU cache.
            body.write(line)
            body.append(u8(0))
            index += 1
        self.size = size_max - left
        self.record_count = index
        if index > first_index and timestamp_ms > self.max_timestamp:
            self.max_timestamp = timestamp_ms
        return index - first_index

    def discard_partial_record(self) -> None:
        """Remove what an interrupted `append` has written. In interpreted code, KeyboardInterrupt can be raised between any two writes."""
        self._pieces = [b"".join([*self._pieces, self._body.getvalue()])[: self.size - HEADER_SIZE]]
        self._body.truncate(0)

    def retrieve_error(self) -> ClientError | None:
        """Return `error`, and count it as retrieved for all records of the batch."""
        if self.error is not None:
            self.count_retrieved(self.record_count)
            for part in self.parts:
                part.retrieve_error()
        return self.error

    def count_retrieved(self, count: int) -> None:
        """The application has learned that this many more records have failed."""
        new_count = min(count, self.record_count - self.errors_retrieved)
        self.errors_retrieved += new_count
        if self.tally is not None:
            self.tally.count -= new_count

    def _close_piece(self) -> None:
        self._pieces.append(self._body.getvalue())
        self._body.truncate(0)

    def encode(self, codec: Codec, level: int | None) -> bytearray:
        """Return the batch in wire format, with its current producer id, epoch and sequence number."""
        self._close_piece()
        return batch_of_pieces(
            self._pieces if codec is Codec.NONE else (compress(codec, b"".join(self._pieces), level),),
            attributes=int(codec) | (TRANSACTIONAL_FLAG if self.is_transactional else 0),
            base_timestamp=self.base_timestamp,
            max_timestamp=self.max_timestamp,
            producer_id=self.producer_id,
            producer_epoch=self.producer_epoch,
            base_sequence=self.base_sequence,
            record_count=self.record_count,
        )

    def succeed(self, base_offset: int, log_append_time_ms: int) -> None:
        """Mark the records as delivered."""
        self.base_offset = base_offset
        self.log_append_time_ms = log_append_time_ms
        self._finish()

    def fail(self, error: ClientError) -> None:
        """Mark the records as failed. After a timeout or a lost connection, they may still have been written."""
        self.error = error
        self._finish()

    def replace(self, first: PendingBatch, second: PendingBatch) -> None:
        """Hand the records over to the two halves of a split."""
        self.parts = (first, second)
        self._pieces = []
        self._body = BytesWriter()
        first.listeners.append(self._on_part)
        second.listeners.append(self._on_part)

    def _on_part(self) -> None:
        first, second = self.parts
        if first.is_done and second.is_done:
            self.error = first.error or second.error
            self._finish()

    def _finish(self) -> None:
        if not self.is_done:
            self.is_done = True
            listeners, self.listeners = self.listeners, []
            for listener in listeners:
                listener()
