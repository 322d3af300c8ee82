"""Dead letter queue (DLQ) records for operators: the error, the original record, and whether it has been resolved.

The resolution state is stored with the source offsets under a reserved connector name, as one record per DLQ partition. A record is marked
before it is retried, so that after a crash an operator can decide whether it was written.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, final

from odradek.base.identifiers import ZERO_UUID, Uuid
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.dead_letters.core.letter import NO_REASON, error_kind
from odradek.client.dead_letters.core.offset_set import OffsetSet
from odradek.client.processing.core.dead_letter import HEADER_PREFIX
from odradek.records.record import Header

NAME_PREFIX: Final = "odradek.letters:"
SETTLED: Final = "settled"
BEING_TRIED: Final = "being tried"
# A state with more ranges is stored as a bitmap, so that it fits into a record.
RANGES_MAX: Final = 10_000
# The end of the header `record.id`.
_TOPIC_ID: Final = re.compile(r"-([0-9a-f]{32})\Z")


@final
@dataclass(frozen=True, slots=True)
class Letter:
    """A DLQ record. Its connector and its original position are None without context headers."""

    partition: int
    offset: int
    timestamp_ms: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[Header]
    connector: str | None
    origin_topic: str | None
    origin_partition: int | None
    origin_offset: int | None
    stage: str | None
    reason: str
    # Unknown in the records of Java workers, and in those from before release 0.8.
    origin_topic_id: Uuid = ZERO_UUID

    @property
    def id(self) -> str:
        return f"{self.partition}:{self.offset}"

    @property
    def kind(self) -> str:
        """A short hash that is the same for all DLQ records with the same cause."""
        return error_kind(self.stage, self.reason)


def letter_of(record: ConsumerRecord, topics: Sequence[str]) -> Letter:
    """`topics` are the connector's topics. If there is only one, a record without context headers is attributed to it."""
    said = {
        one.key.removeprefix(HEADER_PREFIX): (one.value or b"").decode(errors="replace")
        for one in record.headers
        if one.key.startswith(HEADER_PREFIX)
    }
    topic = said.get("topic") or (topics[0] if len(topics) == 1 else None)
    place, origin_offset = said.get("partition", ""), said.get("offset", "")
    kind = said.get("exception.class.name", "").rpartition(".")[2]
    topic_id = _TOPIC_ID.search(said.get("record.id", ""))
    return Letter(
        partition=record.partition,
        offset=record.offset,
        timestamp_ms=record.timestamp_ms,
        key=record.key,
        value=record.value,
        headers=tuple(one for one in record.headers if not one.key.startswith(HEADER_PREFIX)),
        connector=said.get("connector.name") or None,
        origin_topic=topic,
        origin_partition=int(place) if place.isdecimal() else None,
        origin_offset=int(origin_offset) if origin_offset.isdecimal() else None,
        stage=said.get("stage"),
        reason=f"{kind}: {said.get('exception.message', '')}" if kind else NO_REASON,
        origin_topic_id=Uuid(bytes.fromhex(topic_id[1])) if topic_id else ZERO_UUID,
    )


@final
@dataclass(frozen=True, slots=True)
class OffsetRanges:
    """A set of offsets as sorted inclusive ranges, such as `0-5,7`."""

    ranges: tuple[tuple[int, int], ...] = ()

    @classmethod
    def of(cls, offsets: Iterable[int]) -> OffsetRanges:
        found: list[tuple[int, int]] = []
        for offset in sorted(set(offsets)):
            if found and found[-1][1] == offset - 1:
                found[-1] = found[-1][0], offset
            else:
                found.append((offset, offset))
        return cls(tuple(found))

    @classmethod
    def read(cls, text: str) -> OffsetRanges:
        """Raises ValueError."""
        pairs = (one.partition("-") for one in text.split(",") if one)
        return cls(tuple((int(first), int(last or first)) for first, _, last in pairs))

    def __str__(self) -> str:
        return ",".join(str(first) if first == last else f"{first}-{last}" for first, last in self.ranges)

    def __contains__(self, offset: int) -> bool:
        place = bisect_right(self.ranges, offset, key=lambda one: one[0]) - 1
        return place >= 0 and offset <= self.ranges[place][1]

    def joined(self, other: OffsetRanges) -> OffsetRanges:
        """Return the union of both sets."""
        found: list[tuple[int, int]] = []
        for first, last in sorted((*self.ranges, *other.ranges)):
            if found and first <= found[-1][1] + 1:
                found[-1] = found[-1][0], max(last, found[-1][1])
            else:
                found.append((first, last))
        return OffsetRanges(tuple(found))

    def without(self, offsets: Iterable[int]) -> OffsetRanges:
        """Return the set without the given offsets."""
        left = list(self.ranges)
        for offset in offsets:
            for index, (first, last) in enumerate(left):
                if first <= offset <= last:
                    left[index : index + 1] = [one for one in ((first, offset - 1), (offset + 1, last)) if one[0] <= one[1]]
                    break
        return OffsetRanges(tuple(left))


@final
@dataclass(frozen=True, slots=True)
class Marks:
    """The resolution state of one DLQ partition."""

    settled: OffsetSet = field(default_factory=OffsetSet)
    being_tried: OffsetRanges = field(default_factory=OffsetRanges)

    @classmethod
    def read(cls, fields: Mapping[str, Any]) -> Marks:
        """An unreadable state counts as empty, so its DLQ records are listed again."""
        try:
            return cls(OffsetSet.parse(str(fields.get(SETTLED, ""))), OffsetRanges.read(str(fields.get(BEING_TRIED, ""))))
        except ValueError:
            return cls()

    def fields(self) -> dict[str, str]:
        return {SETTLED: self.settled.text(RANGES_MAX), BEING_TRIED: str(self.being_tried)}

    def tried(self, offsets: Iterable[int]) -> Marks:
        return Marks(self.settled, self.being_tried.joined(OffsetRanges.of(offsets)))

    def ended(self, tried: Iterable[int], settled: Iterable[int]) -> Marks:
        """Finish a retry. `settled` is the subset of `tried` that is now resolved."""
        resolved = OffsetSet()
        resolved.update(self.settled)
        for offset in settled:
            resolved.add(offset)
        return Marks(resolved, self.being_tried.without(tried))
