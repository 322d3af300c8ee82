"""The segments of one log in the order of their offsets (`LogSegments.java`)."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from typing import final

from odradek.storage.segment.segment import Segment


@final
class Segments:
    """An open log always has at least one segment. The last one is the active segment."""

    __slots__ = ("_abort_candidates", "_segments")

    def __init__(self) -> None:
        self._segments: list[Segment] = []
        # The base offsets of the segments that are not known to lack aborted transactions. None until a search needs them.
        self._abort_candidates: list[int] | None = None

    def __len__(self) -> int:
        return len(self._segments)

    def __iter__(self) -> Iterator[Segment]:
        return iter(list(self._segments))

    @property
    def first(self) -> Segment:
        return self._segments[0]

    @property
    def active(self) -> Segment:
        return self._segments[-1]

    @property
    def base_offsets(self) -> list[int]:
        return [segment.base_offset for segment in self._segments]

    def add(self, segment: Segment) -> None:
        """Add a segment, replacing any with the same base offset."""
        self.remove(segment.base_offset)
        index = self._count_up_to(segment.base_offset)
        self._segments.insert(index, segment)
        self._note_abort_candidate(segment.base_offset)
        if index:
            # A truncation may have made the previous segment the active one again, and only that one gains aborted transactions.
            self._note_abort_candidate(self._segments[index - 1].base_offset)

    def remove(self, base_offset: int) -> None:
        index = self._count_up_to(base_offset)
        if index and self._segments[index - 1].base_offset == base_offset:
            del self._segments[index - 1]
            if (candidates := self._abort_candidates) is not None:
                del candidates[bisect_left(candidates, base_offset) : bisect_left(candidates, base_offset + 1)]

    def next_with_aborted(self, base_offset: int, never_waits: bool) -> Segment:
        """The first segment from `base_offset` on that has aborted transactions, or else the active one.

        A rolled segment without any is examined only once, so a search does not grow with the length of the log.
        """
        active = self.active
        if base_offset >= active.base_offset:
            return active
        if self._abort_candidates is None:
            self._abort_candidates = self.base_offsets
        candidates = self._abort_candidates
        first = index = bisect_left(candidates, base_offset)
        try:
            while index < len(candidates):
                segment = self._segments[self._count_up_to(candidates[index]) - 1]
                if segment is active or segment.has_aborted_transactions(never_waits):
                    return segment
                index += 1
            return active
        finally:
            del candidates[first:index]

    def _note_abort_candidate(self, base_offset: int) -> None:
        if (candidates := self._abort_candidates) is not None:
            candidates[bisect_left(candidates, base_offset) : bisect_left(candidates, base_offset + 1)] = [base_offset]

    def floor(self, offset: int) -> Segment | None:
        """The last segment that starts at or before `offset`."""
        index = self._count_up_to(offset)
        return self._segments[index - 1] if index else None

    def higher(self, base_offset: int) -> Segment | None:
        """The first segment after `base_offset`."""
        index = self._count_up_to(base_offset)
        return self._segments[index] if index < len(self._segments) else None

    def between(self, first_offset: int, upper_bound: int) -> list[Segment]:
        """The segments that may contain offsets from `first_offset` up to, but excluding, `upper_bound`."""
        first = max(0, self._count_up_to(first_offset) - 1)
        return self._segments[first : self._count_up_to(upper_bound - 1)]

    def end_offset_of(self, segment: Segment, log_end_offset: int) -> int:
        """The base offset of the segment after `segment`, or the log end offset."""
        following = self.higher(segment.base_offset)
        return following.base_offset if following is not None else log_end_offset

    def size(self) -> int:
        """Bytes of batches in all segments."""
        return sum(segment.size for segment in self._segments)

    def _count_up_to(self, offset: int) -> int:
        """How many segments start at or before `offset`. Unlike `bisect` this needs neither a list of the offsets nor a key function."""
        low, high = 0, len(self._segments)
        while low < high:
            middle = (low + high) // 2
            if self._segments[middle].base_offset <= offset:
                low = middle + 1
            else:
                high = middle
        return low
