"""Summarizes a batch's records in one pass, without copies or objects. The summary is enough to accept a batch, but not to reject it.

Validation needs to know whether the structure is valid, the offsets are consecutive and every record has a key, and the range of the
timestamps. If a check fails, `records.validation` decodes the records to find the invalid ones.

Every produced record passes through `_scan`, which inlines the short varints: calls would nearly triple its cost. It checks bounds once
per record: the position only grows, so a field that overruns its record makes the record end in the wrong place.

Compiled by mypyc; the module also runs interpreted. Compiled code holds the GIL until it returns, so a worker scans all but small
batches with `_record_scan.c`. Without that module, or to collect schema ids, it scans in chunks and lets the event loop run between them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, final

from librt.strings import read_i32_le
from mypy_extensions import i64

from odradek.base.source_finder import c_module
from odradek.records.key_values import NotPlain
from odradek.records.produce_rules import ProduceRules

if TYPE_CHECKING:
    from odradek.records.schema_ids import SchemaIds

# Within this bound, a base timestamp plus a delta cannot overflow 64 bits.
TIMESTAMP_MAX: Final[i64] = 1 << 61
NO_TIMESTAMP: Final[i64] = -1
# The longest varints that the survey reads. They cover sizes up to 128 MiB and time spans of a million years.
SIZE_BITS: Final[i64] = 28
TIME_BITS: Final[i64] = 56
ID_PREFIX_SIZE: Final[i64] = 5
# Records scanned between pauses: a few tenths of a millisecond.
PORTION_RECORDS: Final[i64] = 4096
# Fewer records take less time than releasing the GIL and waiting for it again.
UNLOCKED_RECORDS_MIN: Final[i64] = 256

_C: Final = c_module("odradek.records._record_scan")


@final
class RecordSurvey:
    """A reusable summary of uncompressed records. Call `start`, then `go_on` until it returns True."""

    __slots__ = (
        "_base_timestamp",
        "_count",
        "_end",
        "_index",
        "_key_ids",
        "_position",
        "_value_ids",
        "has_null_key",
        "is_in_sequence",
        "max_timestamp",
        "min_timestamp",
    )

    def __init__(self) -> None:
        self._position: i64 = 0
        self._end: i64 = 0
        self._index: i64 = 0
        self._count: i64 = 0
        self._base_timestamp: i64 = 0
        self._key_ids: SchemaIds | None = None
        self._value_ids: SchemaIds | None = None
        self.has_null_key = False
        # Whether the records are numbered 0, 1, 2 and so on.
        self.is_in_sequence = True
        self.min_timestamp: i64 = TIMESTAMP_MAX
        # As in Kafka, the maximum is never below -1.
        self.max_timestamp: i64 = NO_TIMESTAMP

    def start(self, position: i64, end: i64, record_count: i64, base_timestamp: i64) -> None:
        """Prepare for the `record_count` records between `position` and `end`."""
        self._position = position
        self._end = end
        self._index = 0
        self._count = record_count
        self._base_timestamp = base_timestamp
        self.has_null_key = False
        self.is_in_sequence = True
        self.min_timestamp = TIMESTAMP_MAX
        self.max_timestamp = NO_TIMESTAMP

    def collect_ids(self, key_ids: SchemaIds | None, value_ids: SchemaIds | None) -> None:
        """Also collect the schema ids of the records from now on, or stop doing so."""
        self._key_ids = key_ids
        self._value_ids = value_ids

    def go_on(self, data: bytes, records_max: i64) -> bool:
        """Scan up to `records_max` more records of `data`. Return whether the scan is complete.

        Raises:
            NotPlain: a record is malformed, bytes follow the last one, or a number is out of bounds.
        """
        if self._base_timestamp <= -TIMESTAMP_MAX or self._base_timestamp >= TIMESTAMP_MAX:
            raise NotPlain
        try:
            self._scan(data, min(self._count, self._index + records_max))
        except IndexError:
            raise NotPlain from None
        if self._index < self._count:
            return False
        if self._position != self._end:
            raise NotPlain
        return True

    def scan_all(self, data: bytes, pause: Callable[[], None]) -> None:
        """Scan all records, without holding the GIL for long. Raises like `go_on`."""
        if _C is None or self._count < UNLOCKED_RECORDS_MIN or self._key_ids is not None or self._value_ids is not None:
            while not self.go_on(data, PORTION_RECORDS):
                pause()
            return
        summary = _C.scan(data, self._position, self._end, self._count)
        if summary is None or self._base_timestamp <= -TIMESTAMP_MAX or self._base_timestamp >= TIMESTAMP_MAX:
            raise NotPlain
        min_delta, max_delta, self.has_null_key, self.is_in_sequence = summary
        self.min_timestamp = min(self.min_timestamp, self._base_timestamp + i64(min_delta))
        self.max_timestamp = max(self.max_timestamp, self._base_timestamp + i64(max_delta))

    def satisfies(self, rules: ProduceRules, now_ms: i64) -> bool:
        """Whether a topic with `rules` accepts all the records unchanged."""
        if not self.is_in_sequence or (rules.is_compacted and self.has_null_key):
            return False
        if rules.is_log_append_time:
            return True
        return now_ms - rules.timestamp_before_max_ms <= self.min_timestamp and self.max_timestamp <= rules.timestamp_latest_ms(now_ms)

    def _scan(self, data: bytes, until: i64) -> None:
        # The numbers stay in zigzag form: an odd one is negative, and an even one is twice its value.
        position = self._position
        index = self._index
        previous_delta: i64 = -1
        key_ids = self._key_ids
        value_ids = self._value_ids
        has_ids = key_ids is not None or value_ids is not None
        while index < until:
            size = i64(data[position])
            if size < 0x80:
                position += 1
            elif (high := i64(data[position + 1])) < 0x80:
                size += (high - 1) << 7
                position += 2
            else:
                size, position = _varint(data, position, SIZE_BITS)
            record_end = position + (size >> 1)
            if size & 1 or record_end > self._end:
                raise NotPlain
            # The attributes byte is unused.
            position += 1
            delta = i64(data[position])
            if delta < 0x80:
                position += 1
            elif (high := i64(data[position + 1])) < 0x80:
                delta += (high - 1) << 7
                position += 2
            else:
                delta, position = _varint(data, position, TIME_BITS)
            if delta != previous_delta:
                previous_delta = delta
                timestamp = self._base_timestamp + ((delta >> 1) ^ -(delta & 1))
                self.min_timestamp = min(self.min_timestamp, timestamp)
                self.max_timestamp = max(self.max_timestamp, timestamp)
            offset = i64(data[position])
            if offset < 0x80:
                position += 1
            elif (high := i64(data[position + 1])) < 0x80:
                offset += (high - 1) << 7
                position += 2
            else:
                offset, position = _varint(data, position, SIZE_BITS)
            if offset != index << 1:
                self.is_in_sequence = False
            size = i64(data[position])
            if size < 0x80:
                position += 1
            elif (high := i64(data[position + 1])) < 0x80:
                size += (high - 1) << 7
                position += 2
            else:
                size, position = _varint(data, position, SIZE_BITS)
            key_start = position
            key_size = size
            if size & 1:
                self.has_null_key = True
            else:
                position += size >> 1
            size = i64(data[position])
            if size < 0x80:
                position += 1
            elif (high := i64(data[position + 1])) < 0x80:
                size += (high - 1) << 7
                position += 2
            else:
                size, position = _varint(data, position, SIZE_BITS)
            if not size & 1:
                position += size >> 1
            headers = position
            position = position + 1 if data[position] == 0 else _after_headers(data, position, record_end)
            if position != record_end:
                raise NotPlain
            if has_ids:
                if key_ids is not None:
                    _add_id(key_ids, index, data, key_start, key_size, headers)
                if value_ids is not None:
                    _add_id(value_ids, index, data, headers - (size >> 1), size, headers)
            # The same value, but the CPU can start on the next record without waiting for this one's fields.
            position = record_end
            index += 1
        self._position = position
        self._index = index


def _varint(data: bytes, position: i64, bits_max: i64) -> tuple[i64, i64]:
    """Return the unsigned varint at `position`, and the position after it."""
    value: i64 = 0
    shift: i64 = 0
    while shift < bits_max:
        byte: i64 = data[position]
        position += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, position
        shift += 7
    raise NotPlain


def _add_id(ids: SchemaIds, index: i64, data: bytes, start: i64, size: i64, headers: i64) -> None:
    """Add the key or value at `start`, or its schema header. The record is known to be well-formed, and `size` is in zigzag form."""
    if (
        size & 1
        or size >> 1 < ID_PREFIX_SIZE
        or data[headers] != 0
        or data[start] != 0
        or i64(read_i32_le(data, start + 1)) != ids.first_id
    ):
        _add_other_id(ids, index, data, start, size, headers)


def _add_other_id(ids: SchemaIds, index: i64, data: bytes, start: i64, size: i64, headers: i64) -> None:
    if size & 1:
        ids.add(index, data, 0, -1)
        return
    if data[headers] != 0:
        count, position = _varint(data, headers, SIZE_BITS)
        while count > 0:
            count -= 2
            name_size, name_start = _varint(data, position, SIZE_BITS)
            content_size, position = _varint(data, name_start + (name_size >> 1), SIZE_BITS)
            if not content_size & 1:
                if ids.is_header(data, name_start, name_size >> 1):
                    start = position
                    size = content_size
                position += content_size >> 1
    ids.add(index, data, start, size >> 1)


def _after_headers(data: bytes, position: i64, record_end: i64) -> i64:
    """Skip the header count at `position` and the headers."""
    count, position = _varint(data, position, SIZE_BITS)
    if count & 1:
        raise NotPlain
    while count > 0:
        count -= 2
        size, position = _varint(data, position, SIZE_BITS)
        if size & 1 or position > record_end:
            raise NotPlain
        size, position = _varint(data, position + (size >> 1), SIZE_BITS)
        if not size & 1:
            position += size >> 1
    return position
