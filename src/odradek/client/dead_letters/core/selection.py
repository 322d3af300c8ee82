"""Selects dead letters by their position, origin and error. A record must match every criterion that is given."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.client.dead_letters.core.letter import DeadLetter


class IdRange(NamedTuple):
    """Offsets of one DLQ partition, such as `0:5` or `0:5-90`."""

    partition: int
    offsets: range


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """`errors` has kinds and names of exception classes. `origins` has the partitions of each topic, or None for all of them."""

    ids: Collection[IdRange] = ()
    errors: Collection[str] = ()
    origins: Mapping[str, Collection[int] | None] = field(default_factory=dict)
    timestamps_ms: range | None = None

    def matches(self, letter: DeadLetter) -> bool:
        if self.ids and not any(partition == letter.partition.partition and letter.record.offset in span for partition, span in self.ids):
            return False
        if self.timestamps_ms is not None and letter.record.timestamp not in self.timestamps_ms:
            return False
        if self.origins and not self._matches_origin(letter):
            return False
        return not self.errors or letter.error_class in self.errors or letter.kind in self.errors

    def _matches_origin(self, letter: DeadLetter) -> bool:
        if letter.origin is None or letter.origin.topic not in self.origins:
            return False
        partitions = self.origins[letter.origin.topic]
        return partitions is None or letter.origin.partition in partitions

    def narrowed(self, ranges: Mapping[TopicPartition, OffsetRange]) -> Mapping[TopicPartition, OffsetRange]:
        """The part of `ranges` that can have selected records."""
        if not self.ids:
            return ranges
        narrowed = {}
        for partition, stored in ranges.items():
            if spans := [span for index, span in self.ids if index == partition.partition]:
                first, until = min(span.start for span in spans), max(span.stop for span in spans)
                narrowed[partition] = OffsetRange(max(first, stored.first), min(until, stored.until))
        return narrowed
