"""Finds what a consumer would read differently from the replicas of a partition, whatever each has compacted.

The replicas of a compacted topic are equal if every key has the same latest record on all of them, where a tombstone equals no record.
A first pass collects the keys whose latest record is missing on some replica. Only if there are any, a second pass finds each replica's
latest record for those keys. So memory grows with the differences, and identical pages are usually not decoded.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Mapping
from dataclasses import field
from itertools import permutations
from typing import Final, final

from odradek.base.quick_dataclass import dataclass
from odradek.client.admin.core.replica_pages import ReplicaPage
from odradek.client.errors import ClientError
from odradek.records.record import Record

# Each takes about 70 bytes in the first pass, and up to 400 in the second.
SUSPECT_KEYS_MAX: Final = 5_000_000
EXAMPLES_MAX: Final = 3
SHOWN_BYTES_MAX: Final = 40

# By broker id.
Pages = Mapping[int, ReplicaPage]


@dataclass(slots=True)
class Differences:
    """`pairs` has the ids of each two brokers that differ, in both orders."""

    count: int = 0
    examples: list[str] = field(default_factory=list)
    pairs: set[tuple[int, int]] = field(default_factory=set)

    def add(self, subject: str, states: Mapping[int, str], identities: Mapping[int, Hashable] | None = None) -> None:
        """`states` describes the subject on each broker. Pass `identities` if equal descriptions do not imply equal states."""
        compared = identities or states
        self.count += 1
        self.pairs.update((first, second) for first, second in permutations(states, 2) if compared[first] != compared[second])
        if len(self.examples) < EXAMPLES_MAX:
            self.examples.append(f"{subject}: " + ", ".join(f"{states[broker]} on broker {broker}" for broker in sorted(states)))

    def differing_from(self, broker_id: int) -> list[int]:
        return sorted(other for first, other in self.pairs if first == broker_id)


@final
class RecordComparison:
    """Each method takes the pages of one range of offsets, and each pass takes its ranges in order."""

    def __init__(self, differences: Differences, *, is_compacted: bool) -> None:
        self._differences = differences
        self._is_compacted = is_compacted
        # The 64-bit hashes of the keys.
        self._suspects: set[int] = set()
        # For each suspect key: the offset of its latest record on every broker where that is not a tombstone.
        self._live_offsets: dict[bytes, dict[int, int]] = {}

    @property
    def needs_second_pass(self) -> bool:
        return bool(self._suspects)

    def first_pass(self, pages: Pages, first_offset: int, end_offset: int) -> None:
        """Raises CorruptRecords, or ClientError if too many keys differ."""
        if not self._suspects and _are_identical(pages):
            return
        for offset, records in _by_offset(pages, first_offset, end_offset):
            record = next(iter(records.values()))
            is_everywhere = len(records) == len(pages)
            if any(other != record for other in records.values()) or not (is_everywhere or self._is_compacted):
                states = {broker: _record_text(records.get(broker)) for broker in pages}
                self._differences.add(f"offset {offset}", states, {broker: repr(records.get(broker)) for broker in pages})
            elif record.key is not None and is_everywhere:
                self._suspects.discard(hash(record.key))
            elif record.key is not None:
                self._suspects.add(hash(record.key))
        if len(self._suspects) > SUSPECT_KEYS_MAX:
            raise ClientError(f"more than {SUSPECT_KEYS_MAX:,} keys are compacted differently; run `odradek topic compact` first")

    def second_pass(self, pages: Pages, first_offset: int, end_offset: int) -> None:
        for offset, records in _by_offset(pages, first_offset, end_offset):
            for broker, record in records.items():
                if record.key is None or hash(record.key) not in self._suspects:
                    continue
                offsets = self._live_offsets.setdefault(record.key, {})
                if record.value is None:
                    offsets.pop(broker, None)
                else:
                    offsets[broker] = offset

    def drop_rewritten(self, pages: Pages, first_offset: int, end_offset: int) -> None:
        """Take records that were written during the comparison. A replica may already have removed the earlier ones of their keys."""
        for _, records in _by_offset(pages, first_offset, end_offset):
            for record in records.values():
                if record.key is not None:
                    self._live_offsets.pop(record.key, None)

    def finish(self, broker_ids: list[int], start_offset: int) -> None:
        """Records below `start_offset` do not count, because retention has deleted them during the comparison."""
        for key, offsets in self._live_offsets.items():
            states = dict.fromkeys(broker_ids, "absent")
            states |= {broker: f"at offset {offset}" for broker, offset in offsets.items() if offset >= start_offset}
            if len(set(states.values())) > 1:
                self._differences.add(f"key {_bytes_text(key)}", states)


def _are_identical(pages: Pages) -> bool:
    """A page ends with its segment, so one can be a prefix of another."""
    shortest = min(pages.values(), key=lambda page: len(page.data))
    if not shortest.data:
        return False
    return all(page.aborted == shortest.aborted and page.data.startswith(shortest.data) for page in pages.values())


def _by_offset(pages: Pages, first_offset: int, end_offset: int) -> Iterator[tuple[int, dict[int, Record]]]:
    """Yield each offset at which any replica has a committed record, with those records by broker id."""
    if _are_identical(pages):
        by_broker = dict.fromkeys(pages, next(iter(pages.values())).records(first_offset, end_offset))
    else:
        by_broker = {broker: page.records(first_offset, end_offset) for broker, page in pages.items()}
    for offset in sorted({offset for records in by_broker.values() for offset in records}):
        yield offset, {broker: records[offset] for broker, records in by_broker.items() if offset in records}


def _record_text(record: Record | None) -> str:
    if record is None:
        return "no committed record"
    return f"{_bytes_text(record.key)} = {_bytes_text(record.value)}"


def _bytes_text(data: bytes | None) -> str:
    if data is None:
        return "null"
    text = repr(data[:SHOWN_BYTES_MAX].decode(errors="backslashreplace"))
    return text + "..." if len(data) > SHOWN_BYTES_MAX else text
