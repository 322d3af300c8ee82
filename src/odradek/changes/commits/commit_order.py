"""Finds the offsets at which the topics of some tables add up to one commit of their database. This module is pure.

Such offsets are a *cut*. The `Sequencer` of materialized views has the rules, including those for repeats and fences. This module
gives it each record's offset instead of its row, keeps its state in memory, and answers its fences from the end offsets that the caller
lists anyway. Nothing is stored: a new order starts at a *horizon*, before which Kafka is known to have every transaction whole.

A sequencer has to guess whether an event that is missing next to a gap was compacted or is still on its way. An order need not: it ends at
a gap, and the next one starts after it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple, NoReturn, final

from odradek.base.identifiers import TopicPartition
from odradek.changes.commits.fence import Fence
from odradek.changes.commits.items import VERSIONS_KEY, Boundary, Event, Events, Skipped
from odradek.changes.commits.positions import Position, later_of
from odradek.changes.commits.sequencer import LogStart, Sequencer

Offsets = Mapping[TopicPartition, int]

# A partition is not read while this many of its offsets wait. A later horizon then skips their transaction.
WAITING_OFFSETS_MAX: Final = 100_000
# The sequencer remembers each transaction's id. A new order forgets them.
TRANSACTIONS_MAX: Final = 100_000
_LISTINGS_MAX: Final = 64
# The sequencer reserves the empty key.
_KEY_PREFIX: Final = b"k"


class Mark(NamedTuple):
    """What was known before some end offsets were listed. The topics then had every commit up to `complete_ms` and `position`.

    A record with a timestamp after `latest_ms` was written before the source's clock was set back, and so before `complete_ms`.
    """

    round_number: int
    time_ms: int
    complete_ms: int | None
    position: Position
    latest_ms: int | None = None


class _MemorySection:
    def __init__(self) -> None:
        self.prefix = b""
        self.writes: dict[bytes, bytes | None] = {}

    def get(self, key: bytes) -> bytes | None:
        return self.writes.get(key)

    def synced(self) -> NoReturn:
        raise AssertionError("an order is never saved")


class _Memory:
    def section(self, step: int, purpose: int) -> _MemorySection:
        return _MemorySection()


class _FenceRequest:
    """The sequencer's unanswered fence. It is separate from the order, so that the sequencer and the order form no reference cycle."""

    def __init__(self) -> None:
        self.fence: Fence | None = None
        self.listing_count = 0
        # The number of the first listing after the request.
        self.first_listing = 0

    def on_fence(self, fence: Fence) -> None:
        self.fence, self.first_listing = fence, self.listing_count


@final
class CommitOrder:
    """`starts` has the first offset after the horizon for every partition of the tables, and an earlier one for `boundaries`.

    In each round, call `expect` with new end offsets, add the records up to those offsets or a part of them, and call `advance`.
    """

    def __init__(self, starts: Offsets, boundaries: TopicPartition, horizon_ms: int) -> None:
        self.horizon_ms = horizon_ms
        # The latest cut, and the latest mark whose transactions it includes.
        self.cut: Offsets | None = None
        self.covered: Mark | None = None
        # Offsets in the transaction topic. The cut has no transaction from `cut_end` on, and all those before `covered_end`.
        self.cut_end = 0
        self.covered_end: int | None = None
        # The next offset to read.
        self.offsets = dict(starts)
        self.transaction_count = 0
        # The timestamp of the newest record.
        self.newest_ms = horizon_ms
        # Set once compaction has removed an unread record. A new order needs a horizon from this timestamp on.
        self.gap_ms: int | None = None
        self._boundaries = boundaries
        self._first_boundary = starts[boundaries]
        # The offset after the last event that the sequencer has passed on.
        self._released = {partition: start for partition, start in starts.items() if partition != boundaries}
        # The sequencer's next offset. Its offsets omit transaction markers and merged rows, so that it sees no gap.
        self._numbers = dict.fromkeys(self._released, 0)
        topics = sorted({partition.topic for partition in self._released})
        self._topics = dict(enumerate(topics))
        self._steps = {topic: step for step, topic in self._topics.items()}
        # For each of the database's sequences, the number and the timestamp of its last END record.
        self._last_commits: dict[str, tuple[int, int]] = {}
        # The transactions and offsets of the END records that the sequencer may still have to apply.
        self._ends: deque[tuple[str, int]] = deque()
        self._arrival = -1
        # The listings that have yet to be read, and the marks of those that were, with their last arrival.
        self._unread: deque[tuple[int, Offsets, Mark]] = deque(maxlen=_LISTINGS_MAX)
        self._read: deque[tuple[int, Mark]] = deque(maxlen=_LISTINGS_MAX)
        self._request = _FenceRequest()
        self._oldest: int | None = None
        log = LogStart(horizon_ms, is_original=True)
        self._sequencer = Sequencer(_Memory(), self._topics, log, self._request.on_fence)
        for partition in self._released:
            self._sequencer.arrivals.add_skipped(
                self._next_arrival(), self._steps[partition.topic], Skipped(partition.partition, 0, horizon_ms)
            )

    @property
    def steps(self) -> Mapping[str, int]:
        """By topic, the number under which a `Boundary` counts its events."""
        return self._steps

    @property
    def is_exact(self) -> bool:
        """Whether the end of the next transaction will give a cut."""
        return self.cut is not None and self.gap_ms is None and self._sequencer.is_exact

    @property
    def needs_listing(self) -> bool:
        """Whether new end offsets can give a cut even if there is no new record."""
        return self._request.fence is not None and self.gap_ms is None and not self.is_exact and not self._unread

    @property
    def waiting_since(self) -> int | None:
        """None if nothing waits. Otherwise, a number that stays the same for as long as the order makes no progress."""
        if self._oldest is None and self.is_exact:
            return None
        return -1 if self._oldest is None else self._oldest

    @property
    def is_settled(self) -> bool:
        """Whether the cut has all that was listed. The next listing answers no fence then, so it may have outdated end offsets."""
        return self.waiting_since is None and self._request.fence is None and not self._unread

    def obstacle(self) -> str:
        """What the next cut waits for."""
        if self.gap_ms is not None:
            return "the source to report its progress past records that were compacted"
        return self._sequencer.obstacle()

    def unread(self, ends: Offsets) -> dict[TopicPartition, range]:
        """The offsets that the caller should read next."""
        if self.gap_ms is not None:
            return {}
        wanted = {partition: range(offset, ends.get(partition, offset)) for partition, offset in self.offsets.items()}
        return {partition: offsets for partition, offsets in wanted.items() if offsets and not self._is_full(partition)}

    def _is_full(self, partition: TopicPartition) -> bool:
        offset = self.offsets[partition]
        return offset - self._released.get(partition, offset) > WAITING_OFFSETS_MAX

    def expect(self, ends: Offsets, mark: Mark) -> None:
        self._unread.append((self._request.listing_count, ends, mark))
        self._request.listing_count += 1

    def _has_read(self, ends: Offsets) -> bool:
        return all(offset >= ends.get(partition, 0) for partition, offset in self.offsets.items())

    def add_events(self, partition: TopicPartition, events: Sequence[Event], next_offset: int, *, has_gaps: bool) -> None:
        """An event's `version` is whether it has a row. One outside any transaction can stand for the similar ones before it.

        `has_gaps` is whether compaction has removed any record up to `next_offset`.
        """
        self.newest_ms = max([self.newest_ms, *(event.written_ms for event in events)])
        if has_gaps:
            self.gap_ms = self.newest_ms
            return
        numbered = []
        # `_replace` would take three times as long as a new event.
        for number, event in enumerate(events, self._numbers[partition]):
            offset, written_ms, kind, transaction, lsn, order, source_ms, key, has_row = event
            place = partition.partition, offset + 1, b"row" if has_row else b""
            numbered.append(Event(number, written_ms, kind, transaction, lsn, order, source_ms, _KEY_PREFIX + key, place))
        self.offsets[partition] = next_offset
        self._numbers[partition] += len(events)
        self._sequencer.arrivals.add_events(self._next_arrival(), self._steps[partition.topic], Events(partition.partition, "", numbered))

    def add_boundaries(self, boundaries: Sequence[Boundary], next_offset: int, last_commits: Mapping[str, tuple[int, int]]) -> None:
        """`last_commits` has the number and the timestamp of the last END record among them, for each of the database's sequences."""
        numbered = []
        for offset, written_ms, transaction, source_ms, counts, is_unsettled in boundaries:
            if counts is not None:
                self.transaction_count += 1
                self._ends.append((transaction, offset))
                if written_ms <= self.horizon_ms:
                    counts = dict.fromkeys(counts, 0)
            numbered.append(Boundary(offset - self._first_boundary, written_ms, transaction, source_ms, counts, is_unsettled))
            self.newest_ms = max(self.newest_ms, written_ms)
        self.offsets[self._boundaries] = next_offset
        # The last one counts even if it is smaller, because a restored database uses its positions again.
        self._last_commits.update(last_commits)
        self._sequencer.arrivals.add_boundaries(self._next_arrival(), numbered)

    def _next_arrival(self) -> int:
        self._arrival += 1
        return self._arrival

    def doubt(self) -> None:
        """Withdraw the cut, because a table has got records that this order has not seen. The next one follows a new fence."""
        self.cut = self._request.fence = None
        self._sequencer.doubt_rows()
        self._sequencer.request_fence()

    def advance(self) -> None:
        """Update `cut` and `covered`."""
        if self.gap_ms is not None:
            return
        self._note_read_listings()
        sequencer = self._sequencer
        while True:
            batch = sequencer.take()
            last_offsets = {(step, place[0]): place[1] for step, key, place in batch.items if key != VERSIONS_KEY}
            for (step, number), offset in last_offsets.items():
                self._released[TopicPartition(self._topics[step], number)] = offset
            held_steps = sequencer.held_steps()
            for partition in self._released:
                if self._steps[partition.topic] not in held_steps:
                    self._released[partition] = self.offsets[partition]
            if batch.ends_at_point:
                self.cut, self.cut_end = dict(self._released), self._applied_end()
            if not sequencer.has_more:
                break
        self._note_covered_marks()
        oldest = sequencer.arrivals.oldest()
        if oldest is not None and oldest == self._oldest:
            sequencer.request_fence()
        self._oldest = oldest

    def _applied_end(self) -> int:
        """The offset of the first END record that the sequencer has yet to apply."""
        waiting = self._sequencer.arrivals.commits.first
        while self._ends and (waiting is None or self._ends[0][0] != waiting.transaction):
            self._ends.popleft()
        return self._ends[0][1] if self._ends else self.offsets[self._boundaries]

    def _position_at(self, mark: Mark) -> Position:
        """The source's progress replaces the older END records, which may be from before a restore of the database."""
        newer = {
            sequence: number
            for sequence, (number, written_ms) in self._last_commits.items()
            if sequence not in mark.position or written_ms >= (mark.complete_ms or 0)
        }
        return later_of(mark.position, newer)

    def _note_read_listings(self) -> None:
        while self._unread and self._has_read(self._unread[0][1]):
            number, _, mark = self._unread.popleft()
            self._read.append((self._arrival, mark._replace(position=self._position_at(mark))))
            if self._request.fence is not None and number >= self._request.first_listing:
                self._request.fence.ends = dict(self._numbers)
                self._request.fence = None

    def _note_covered_marks(self) -> None:
        if self.cut is None or self._sequencer.is_behind:
            return
        self.covered_end = self._applied_end()
        commits = self._sequencer.arrivals.commits
        while self._read and (commits.first is None or commits.arrival > self._read[0][0]):
            _, self.covered = self._read.popleft()
