"""Decides which snapshot of the primary the standby has completely and unchanged, from the reports of its partition leaders.

Having the offsets is not enough. Compaction or a deletion on the primary can remove records of a snapshot, on account of later ones,
before the standby fetches them. So a broker changes its *token* whenever it appends across a gap, truncates a log, or becomes the leader
of a log whose history it has not seen. A snapshot counts only if no token has changed since before it was taken.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Final, NamedTuple, final

from odradek.metadata.standby_offsets import PartitionPoint
from odradek.standby.progress import Progress
from odradek.standby.snapshot import PartitionKey, Snapshot

# A standby that lags by more snapshots gets its points at longer intervals.
CANDIDATES_MAX: Final = 16


class Candidate(NamedTuple):
    """A snapshot that was requested at `requested_ms`, after the brokers had reported `tokens`."""

    snapshot: Snapshot
    requested_ms: int
    tokens: Mapping[int, str]

    def missing(self, progress: Progress, recorded: Mapping[PartitionKey, PartitionPoint]) -> PartitionKey | None:
        """The first partition that the standby does not have as it was in the snapshot."""
        return next(self.all_missing(progress, recorded), None)

    def is_trimmed_by(self, later: Snapshot) -> bool:
        for topic_id, topic in self.snapshot.topics.items():
            for index, point in enumerate(topic.partitions):
                current = later.point_of((topic_id, index))
                if current is None or current.start > point.start:
                    return True
        return False

    def all_missing(self, progress: Progress, recorded: Mapping[PartitionKey, PartitionPoint]) -> Iterator[PartitionKey]:
        for topic_id, topic in self.snapshot.topics.items():
            for index, point in enumerate(topic.partitions):
                reported = progress.leaders.get((topic_id, index))
                if reported is None or not reported.covers(point, recorded.get((topic_id, index))):
                    yield topic_id, index


@final
class Candidates:
    """The snapshots after the present point, oldest first."""

    def __init__(self) -> None:
        self._waiting: list[Candidate] = []

    @property
    def oldest(self) -> Candidate | None:
        return self._waiting[0] if self._waiting else None

    def add(self, candidate: Candidate) -> None:
        """If there are too many, the newest is replaced, so that a standby that lags far still reaches the older ones."""
        del self._waiting[CANDIDATES_MAX - 1 :]
        self._waiting.append(candidate)

    def clear(self) -> None:
        self._waiting.clear()

    def drop_if_trimmed_by(self, snapshot: Snapshot) -> None:
        """Drop the snapshots that have records which the primary has since deleted."""
        self._waiting = [candidate for candidate in self._waiting if not candidate.is_trimmed_by(snapshot)]

    def drop_disrupted(self, progress: Progress) -> None:
        self._waiting = [candidate for candidate in self._waiting if progress.tokens.items() <= candidate.tokens.items()]

    def take_complete(self, is_copied: Callable[[Snapshot], bool]) -> Candidate | None:
        """Remove and return the newest snapshot that the standby has, and drop the older ones."""
        for position in reversed(range(len(self._waiting))):
            candidate = self._waiting[position]
            if is_copied(candidate.snapshot):
                del self._waiting[: position + 1]
                return candidate
        return None
