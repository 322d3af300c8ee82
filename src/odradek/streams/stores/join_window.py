"""The stores of a stream-stream join: one window store for each side, and one for the records that have no match yet."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from odradek.client import Header
from odradek.streams.durations import TIME_MAX
from odradek.streams.records import RawRecord
from odradek.streams.serdes.serde import Serde
from odradek.streams.stores.backend import Backend, iterate
from odradek.streams.stores.segmented import has_segments_of, segment_length_ms
from odradek.streams.stores.store import StateStore, StoreContext, StoreSpec

_TIME = struct.Struct(">q")
_TIME_AND_SEQUENCE = struct.Struct(">qi")
_SEGMENT_AND_LENGTH = struct.Struct(">qi")
_SEQUENCE_MASK = 0x7FFFFFFF
# Holds the stream time and the last sequence number. It sorts after all segments.
_POSITION = b"\xff"
# The first byte of Java's list format, which means that each element has a length.
_LIST_OF_SIZED_ELEMENTS = b"\1"
LEFT, RIGHT = b"\1", b"\0"


@dataclass(kw_only=True, eq=False)
class JoinWindowSpec(StoreSpec):
    kind = "join-window"

    has_retention = True
    has_expiring_changelog = True

    retention_ms: int
    # Added to the retention unless Java's rule applies, so that a record at the very end of the grace period finds its entries.
    extra_retention_ms: int = 0
    # The part of the retention during which the join takes late records.
    grace_ms: int = 0

    def open(self, context: StoreContext) -> JoinWindowStore:
        return JoinWindowStore(self, context)

    @property
    def retained_ms(self) -> int:
        return self.retention_ms

    def fits_entries(self, backend: Backend) -> bool:
        return has_segments_of(backend, self.retention_ms, _TIME_AND_SEQUENCE.size)

    def changelog_defaults(self, additional_retention_ms: int) -> dict[str, str]:
        return {"cleanup.policy": "delete", "retention.ms": str(min(self.retention_ms + additional_retention_ms, TIME_MAX))}


class JoinWindowStore(StateStore):
    """Keeps each record of one side for the retention period, including records with equal keys and timestamps.

    The backend key is the time segment, the key's length, the key, the timestamp and a sequence number. A lookup is one range scan per
    segment, and an expired segment is one range deletion.
    """

    def __init__(self, spec: JoinWindowSpec, context: StoreContext) -> None:
        super().__init__(spec.name)
        self._context, self._backend, self._retention_ms = context, context.backend, spec.retention_ms
        self._retention_ms += 0 if context.follows_java else spec.extra_retention_ms
        self._segment_ms = segment_length_ms(spec.retention_ms)
        values = context.serde_use(is_key=False)
        self.encode_key = spec.key_serde.encoder(context.serde_use(is_key=True))
        self.encode_value, self.decode_value = spec.value_serde.encoder(values), spec.value_serde.decoder(values)
        stored = self._backend.get(_POSITION)
        self._saved_position: tuple[int, int] = (-1, 0) if stored is None else _TIME_AND_SEQUENCE.unpack(stored)
        self._stream_time, self._sequence = self._saved_position
        self._first_segment = 0

    def fetch(self, key: bytes, start: int, end: int) -> list[tuple[int, bytes]]:
        """Return the timestamps and serialized values from `start` to `end`, both inclusive, by timestamp and then by arrival."""
        start, end = max(start, 0, min(self._stream_time, self.time_limit) - self._retention_ms + 1), min(end, self._stream_time)
        found: list[tuple[int, bytes]] = []
        if start <= end:
            first, last = _TIME.pack(start), _TIME.pack(end) + b"\xff"
            for segment in range(start // self._segment_ms, end // self._segment_ms + 1):
                prefix = _SEGMENT_AND_LENGTH.pack(segment, len(key)) + key
                for entry, value in iterate(self._backend, prefix + first, prefix + last):
                    found.append((_TIME.unpack_from(entry, len(prefix))[0], value))
        return found

    def earliest_live_time(self) -> int:
        return min(self._stream_time, self.time_limit) - self._retention_ms

    def append(self, key: bytes, value: bytes | None, timestamp: int, headers: Sequence[Header]) -> bool:
        """Add a record, and return False if it has expired. As in Java, such records and null values reach only the changelog."""
        self._sequence = (self._sequence + 1) & _SEQUENCE_MASK
        suffix = _TIME_AND_SEQUENCE.pack(timestamp, self._sequence)
        self._context.log(key + suffix, value, timestamp, headers)
        return value is None or self._insert(key, suffix, value, timestamp)

    def _insert(self, key: bytes, suffix: bytes, value: bytes, timestamp: int) -> bool:
        if timestamp > self._stream_time:
            self._stream_time = timestamp
        oldest = self.earliest_live_time()
        if timestamp < oldest:
            return False
        if oldest // self._segment_ms > self._first_segment:
            self._first_segment = oldest // self._segment_ms
            self._backend.delete_range(b"", _TIME.pack(self._first_segment))
        self._backend.put(_SEGMENT_AND_LENGTH.pack(timestamp // self._segment_ms, len(key)) + key + suffix, value)
        return True

    def restore(self, records: Iterable[RawRecord]) -> None:
        for record in records:
            if record.key is not None:
                key, suffix = record.key[:-12], record.key[-12:]
                timestamp, sequence = _TIME_AND_SEQUENCE.unpack(suffix)
                # Java starts again at 1 after a restart. Continuing after the highest number never overwrites a record.
                self._sequence = sequence if self._sequence == _SEQUENCE_MASK else max(self._sequence, sequence)
                if record.value is not None:
                    self._insert(key, suffix, record.value, timestamp)
        self.flush()

    def flush(self) -> bool:
        if self._saved_position != (self._stream_time, self._sequence):
            self._saved_position = self._stream_time, self._sequence
            self._backend.put(_POSITION, _TIME_AND_SEQUENCE.pack(*self._saved_position))
        return False


@dataclass(kw_only=True, eq=False)
class UnmatchedSpec(StoreSpec):
    """`value_serde` is that of the left side."""

    kind = "join-unmatched"
    holds_results = True

    right_serde: Serde[Any]

    def open(self, context: StoreContext) -> UnmatchedStore:
        return UnmatchedStore(self, context)


class UnmatchedStore(StateStore):
    """The records of a left or outer join that wait for a match or for their window to close, in timestamp order.

    An entry's key is the timestamp, the side and the record key. Its value lists the values of all such records. The backend and the
    changelog use the same bytes. The join's two operators also keep their shared clock here.
    """

    def __init__(self, spec: UnmatchedSpec, context: StoreContext) -> None:
        super().__init__(spec.name)
        self._context, self._backend = context, context.backend
        keys, values = context.serde_use(is_key=True), context.serde_use(is_key=False)
        self._encode_key, self._decode_key = spec.key_serde.encoder(keys), spec.key_serde.decoder(keys)
        self._encode = {LEFT: spec.value_serde.encoder(values), RIGHT: spec.right_serde.encoder(values)}
        self._decode = {LEFT: spec.value_serde.decoder(values), RIGHT: spec.right_serde.decoder(values)}
        # No entry of a side is older than this.
        self.oldest = {LEFT: 0, RIGHT: 0}
        # The remaining attributes serve Java's rule.
        self.stream_time = -1
        # No scan for closed windows is needed until a window that starts at this time has closed.
        self.scan_after = TIME_MAX
        self.next_scan_wall_clock = 0

    def add(self, side: bytes, key: Any, value: Any, timestamp: int) -> None:
        entry, element = _TIME.pack(timestamp) + side + self._encode_key(key), side + self._encode[side](value)
        existing = self._backend.get(entry) or bytes(5)
        count = int.from_bytes(existing[1:5]) + 1
        self._write(entry, _LIST_OF_SIZED_ELEMENTS + count.to_bytes(4) + existing[5:] + len(element).to_bytes(4) + element)
        self.scan_after = min(self.scan_after, timestamp)
        self.oldest[side] = min(self.oldest[side], timestamp)

    def discard(self, side: bytes, key: Any, timestamp: int) -> None:
        entry = _TIME.pack(timestamp) + side + self._encode_key(key)
        if self._backend.get(entry) is not None:
            self._write(entry, None)

    def entries(self, *, reverse: bool = False) -> Iterator[tuple[int, bytes, bytes, bytes]]:
        """Iterate over the timestamp, the side, the entry's key and the entry's value."""
        for entry, stored in iterate(self._backend, b"", None, reverse):
            yield _TIME.unpack_from(entry)[0], entry[8:9], entry, stored

    def entries_before(self, side: bytes, end: int) -> Iterator[tuple[int, bytes, bytes, bytes]]:
        """Like `entries`, for one side's entries that are older than `end`. The caller must take them all."""
        start, self.oldest[side] = self.oldest[side], TIME_MAX
        for entry, stored in iterate(self._backend, _TIME.pack(start), None):
            if (timestamp := _TIME.unpack_from(entry)[0]) >= end:
                self.oldest[side] = timestamp
                return
            if entry[8:9] == side:
                yield timestamp, side, entry, stored

    def take(self, entry: bytes, stored: bytes) -> Iterator[tuple[Any, Any]]:
        """Delete an entry, and iterate over the keys and values of its records."""
        self._write(entry, None)
        decode, position = self._decode[entry[8:9]], 5
        while position < len(stored):
            end = position + 4 + int.from_bytes(stored[position : position + 4])
            yield self._decode_key(entry[9:]), decode(stored[position + 5 : end])
            position = end

    def _write(self, entry: bytes, stored: bytes | None) -> None:
        self._backend.put(entry, stored)
        self._context.log(entry, stored, self._context.task.timestamp)

    def restore(self, records: Iterable[RawRecord]) -> None:
        self._backend.write([(record.key, record.value) for record in records if record.key is not None])
