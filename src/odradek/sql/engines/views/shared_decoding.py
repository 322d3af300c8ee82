"""Decodes a record once for all views of one event loop that read its partition. The readers must not modify what they get.

The views' threads need no lock: a lost update of a count only keeps a record until the next `clear`, or makes a view decode it again.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Any, Final, Generic, TypeVar, final

from odradek.streams.records import RawRecord

T = TypeVar("T")

# The size of all records that wait for a slower view. Decoded, they take about ten times as much.
WAITING_BYTES_MAX: Final = 4 << 20
_RECORD_OVERHEAD_BYTES: Final = 100


@dataclass(slots=True)
class _Decoded:
    record: RawRecord
    result: Any
    size_bytes: int
    readers_left: int


@final
class DecodedRecords:
    """A record is kept until each reader of its group has had it. Above the limit, all are dropped, and slower views decode them again."""

    def __init__(self) -> None:
        self.reader_counts: Counter[Hashable] = Counter()
        self.waiting: dict[tuple[Hashable, int], _Decoded] = {}
        self.size_bytes = 0

    def clear(self) -> None:
        self.waiting.clear()
        self.size_bytes = 0


@final
class SharedDecoder(Generic[T]):
    """Decoders with the same `group` read one partition with the same formats and permissions. Errors are not shared."""

    def __init__(self, records: DecodedRecords, group: Hashable, decode: Callable[[RawRecord], T]) -> None:
        self._records, self._group, self._decode = records, group, decode
        records.reader_counts[group] += 1

    def close(self) -> None:
        self._records.reader_counts -= Counter([self._group])
        self._records.clear()

    def decode(self, record: RawRecord) -> T:
        records = self._records
        other_readers = records.reader_counts[self._group] - 1
        if not other_readers:
            return self._decode(record)
        address = self._group, record.offset
        known = records.waiting.get(address)
        if known is not None and (known.record is record or _is_same(known.record, record)):
            known.readers_left -= 1
            if not known.readers_left and records.waiting.pop(address, None) is not None:
                records.size_bytes -= known.size_bytes
            result: T = known.result
            return result
        result = self._decode(record)
        size_bytes = _RECORD_OVERHEAD_BYTES + len(record.key or b"") + len(record.value or b"")
        records.waiting[address] = _Decoded(record, result, size_bytes, other_readers)
        records.size_bytes += size_bytes
        if records.size_bytes > WAITING_BYTES_MAX:
            records.clear()
        return result


def _is_same(first: RawRecord, second: RawRecord) -> bool:
    """A restored log can have another record at the same offset."""
    return first.value == second.value and first.key == second.key and first.headers == second.headers


@dataclass
class Decoding:
    """A server sets the fields before it starts the tasks. Views share only with those of their owner, whose schemas they may read."""

    records: DecodedRecords | None = None
    owner: str | None = None

    def open(self, topic: str, partition: int, formats: object, decode: Callable[[RawRecord], T]) -> SharedDecoder[T]:
        # Unlike a tuple, a string caches its hash.
        return SharedDecoder(self.records or DecodedRecords(), repr((self.owner, topic, partition, formats)), decode)
