"""What the copy of one partition holds: which offsets the flow wrote, and which belong to other writers.

Every offset before `end` is accounted for. It is the flow's own (a copy, an aborted copy or a marker) unless it is in `others`. The number
of ranges is bounded: the oldest ones are merged, and before `mixed_until` a range can therefore have copies too.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

# The state is stored with every transaction, so it has to stay small.
OTHER_RANGES_MAX: Final = 32


class CopyState(NamedTuple):
    """`topic_id` is that of the copy, or None if the target has no topic ids."""

    topic_id: str | None
    # The offset after the flow's last record.
    end: int = 0
    others: tuple[range, ...] = ()
    mixed_until: int = 0
    # The offset of the first record that another writer is known to have written.
    shared_from: int | None = None
    # Whether the topic existed before the flow first used it.
    is_adopted: bool = False
    # The flow wrote the records that it has disowned before this offset, so they are not reported as another writer's.
    checked_to: int = 0

    def with_others(self, ranges: Iterable[range]) -> CopyState:
        """Assign these offsets to other writers."""
        others = _merged([*self.others, *ranges])
        surplus = len(others) - OTHER_RANGES_MAX
        if surplus <= 0:
            return self._replace(others=tuple(others))
        mixed = range(others[0].start, others[surplus].stop)
        return self._replace(others=(mixed, *others[surplus + 1 :]), mixed_until=max(self.mixed_until, mixed.stop))

    def disowned_from(self, offset: int) -> CopyState:
        """The source no longer has the originals of the copies from this offset on, so they count as the target's own records."""
        mixed_until = min(self.mixed_until, offset)
        return self._replace(mixed_until=mixed_until, checked_to=self.end).with_others([range(offset, self.end)])

    def truncated(self, end: int) -> CopyState:
        """The copy has lost the offsets from `end` on."""
        others = tuple(_merged(range(other.start, min(other.stop, end)) for other in self.others))
        is_still_shared = self.shared_from is not None and self.shared_from < end
        shared_from = self.shared_from if is_still_shared else None
        return CopyState(self.topic_id, end, others, min(self.mixed_until, end), shared_from, self.is_adopted, min(self.checked_to, end))

    def other_ranges(self, wanted: range) -> Iterator[range]:
        """The parts of `wanted` that can have records of other writers, in order."""
        for other in (*self.others, range(self.end, wanted.stop)):
            if overlap := range(max(other.start, wanted.start), min(other.stop, wanted.stop)):
                yield overlap


def _merged(ranges: Iterable[range]) -> list[range]:
    merged: list[range] = []
    for current in sorted(filter(None, ranges), key=lambda each: each.start):
        if merged and current.start <= merged[-1].stop:
            merged[-1] = range(merged[-1].start, max(merged[-1].stop, current.stop))
        else:
            merged.append(current)
    return merged
