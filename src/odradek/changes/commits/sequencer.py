"""Passes the events of all tables on in commit order, and finds the points at which they add up to a state of the database.

Every event is passed on, in the order of its partition, so the final tables are those of any other view. Only the points need proof:

- After a point, the next transaction ends in a point once it has as many events as its END record counts.
- A restarted connector repeats events. They rewind their partition, and there is no point until it has reached its newest event again.
- The rows of a fill change no column that a view may read meanwhile, so they need no proof.
- Anything that cannot be counted raises a *doubt*: the start, a snapshot, a repair, or a record that compaction or retention has removed.
  The next point is then the end of the first transaction by which everything up to a later `Fence` has been passed on.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple, Protocol, final

import msgspec

from odradek.changes.commits.arrivals import Arrivals, ArrivalState, Lane
from odradek.changes.commits.fence import Fence
from odradek.changes.commits.items import FILLED, UNRECOGNIZABLE, VERSIONS_KEY, Commit, Event
from odradek.changes.commits.queues import FinishedTransactions, Section
from odradek.changes.packing import pack, typed_decoder

BATCH_EVENTS: Final = 8_192
# Wide rows count as several events, so that a batch's memory stays bounded.
_BYTES_PER_EVENT: Final = 256
# Less than the number of any arrival, and than the -1 that stands for none.
_NO_FENCE: Final = -2
# With LogAppendTime, the timestamps of two topics come from different clocks.
CLOCK_SKEW_MS: Final = 1_000
# The purposes of its sections. They are part of the stored format.
STATE_SECTION: Final = 12
QUEUED_SECTION: Final = 13
FINISHED_SECTION: Final = 14
FINISHED_ORDER_SECTION: Final = 15


class LogStart(NamedTuple):
    """Events up to `history_ms` are not counted. `is_original` is whether no transaction precedes offset 0 of the transaction topic."""

    history_ms: int
    is_original: bool


class Sections(Protocol):
    """A view's state, or memory."""

    def section(self, step: int, purpose: int) -> Section: ...


class Batch(NamedTuple):
    """Each item has the number of its table step, a key and a version."""

    items: list[tuple[int, bytes, Any]]
    ends_at_point: bool


class _State(msgspec.Struct, array_like=True):
    # An older event belongs to no transaction whose END is still to come.
    horizon_ms: int
    arrivals: ArrivalState = msgspec.field(default_factory=ArrivalState)
    has_doubt: bool = True
    # The current transaction: its number, its events so far by table step, and their latest time in the database.
    number: int = 1
    counts: dict[int, int] = {}
    source_ms: int = 0
    # The items that have left their queues, but were after the last point of their batch.
    taken: list[tuple[int, bytes, Any]] = []
    # The number of the transaction after the last point.
    point_number: int = 0


_decode_state: Final = typed_decoder(_State)


def _first_state(log: LogStart) -> _State:
    """Without a known start, the first record counts as the end of a gap, and older events do not wait for their END."""
    return _State(log.history_ms + 1, ArrivalState(next_offset=0 if log.is_original else None))


@final
class Sequencer:
    def __init__(self, state: Sections, topics: Mapping[int, str], log: LogStart, request_fence: Callable[[Fence], object]) -> None:
        """`topics` has the topic of each table step."""
        self._topics, self._request_fence = topics, request_fence
        self._saved = state.section(0, STATE_SECTION)
        self._stored = self._saved.get(self._saved.prefix)
        self._state: _State = _decode_state(self._stored) if self._stored else _first_state(log)
        self.arrivals = Arrivals(self._state.arrivals, state.section(0, QUEUED_SECTION), topics)
        self._finished = FinishedTransactions(state.section(0, FINISHED_SECTION), state.section(0, FINISHED_ORDER_SECTION))
        self._rewound = sum(lane.state.is_rewound for lanes in self.arrivals.lanes.values() for lane in lanes.values())
        # Numbers of arrivals. The last fence proves that whatever existed when `_fenced` arrived has arrived by `_fence_end`.
        self._fenced = self._fence_end = _NO_FENCE
        # The newest doubtful item, and how far the queues must be emptied, which a fence after that item determines.
        self._doubted_at = self.arrivals.state.received
        self._target: int | None = None
        self._fence: Fence | None = None
        self._budget = 0
        # Transactions whose events have to wait. This saves lookups.
        self._later: set[str] = set()
        self._versions: set[tuple[int, str]] = set()

    @property
    def has_more(self) -> bool:
        """Whether the last batch ended only because it was full."""
        return self._budget <= 0

    @property
    def is_exact(self) -> bool:
        """Whether the end of the current transaction will be a point."""
        return not (self._state.has_doubt or self._rewound)

    @property
    def is_behind(self) -> bool:
        """Whether the last point lacks more than the transactions whose END records are still queued or to come."""
        return not self.is_exact or self._state.point_number != self._state.number

    def held_steps(self) -> set[int]:
        """The table steps with an event that has arrived, but was in no batch yet."""
        queued = {step for step, lanes in self.arrivals.lanes.items() for lane in lanes.values() if lane.queue.first is not None}
        return queued.union(step for step, key, _ in self._state.taken if key != VERSIONS_KEY)

    def doubt_rows(self) -> None:
        """A table's rows can be newer than the queued events, so only a later fence proves a point."""
        self._fence, self._fenced = None, _NO_FENCE
        self._doubt(self.arrivals.state.received)

    def take(self) -> Batch:
        """Return the next items, up to the last point among them if there is one."""
        state, commits = self._state, self.arrivals.commits
        self._budget, self._later = BATCH_EVENTS, set()
        self._check_fence()
        point = None
        while self._budget > 0 and commits.first is not None and self._apply(commits.first):
            commits.pop()
            self._budget -= 1
            point = len(state.taken) if self._is_at_point() else point
        for step in self._topics:
            self._drain(step, commits.first)
        point = len(state.taken) if self._is_at_point() else point
        if state.has_doubt and self._target is None:
            self.request_fence()
        end = len(state.taken) if point is None else point
        versions = [(step, VERSIONS_KEY, text) for step, text in sorted(self._versions)]
        taken, rest = state.taken[:end], state.taken[end:]
        state.taken, self._versions = rest and rest + versions, set()
        return Batch(taken + versions, point is not None)

    def _apply(self, commit: Commit) -> bool:
        """Take the events of the first queued transaction. Return False if it has to wait for more."""
        state, arrival = self._state, self.arrivals.commits.arrival
        if commit.is_unsettled or commit.gap_ms is not None:
            self._doubt(arrival)
        if commit.transaction != UNRECOGNIZABLE and self._finished.number_of(commit.transaction, commit.source_ms) is not None:
            return True
        state.horizon_ms = max(state.horizon_ms, commit.gap_ms or 0)
        self._later.discard(commit.transaction)
        for step in commit.counts if self.is_exact else self._topics:
            self._drain(step, commit)
        if missing := self._incomplete_steps(commit):
            if self._budget <= 0 or arrival > self._fenced or not all(self._may_have_lost(step, commit) for step in missing):
                return False
            self._doubt(arrival)
        self._finished.add(commit.transaction, state.number, max(commit.source_ms, state.source_ms))
        state.number, state.counts, state.source_ms = state.number + 1, {}, 0
        return True

    def _incomplete_steps(self, commit: Commit) -> list[int]:
        return [step for step, count in commit.counts.items() if self._state.counts.get(step, 0) < count]

    def _may_have_lost(self, step: int, commit: Commit) -> bool:
        """Without a gap, the connector has yet to write the missing events, as after a kill."""
        gap_ms = self.arrivals.state.tables[step].gap_ms
        return gap_ms is not None and commit.begin_ms <= gap_ms + CLOCK_SKEW_MS

    def _drain(self, step: int, commit: Commit | None) -> None:
        """Take a table's events until each partition has one of a later transaction."""
        for lane in self.arrivals.lanes[step].values():
            queue = lane.queue
            while self._budget > 0 and (event := queue.first) is not None and self._admits(step, lane, event, commit):
                self._state.taken.append((step, event.key, event.version))
                self._versions.add((step, queue.note))
                self._budget -= 1 + (len(event.key) + len(event.version[2])) // _BYTES_PER_EVENT
                queue.pop()

    def _admits(self, step: int, lane: Lane, event: Event, commit: Commit | None) -> bool:
        """Return whether an event is due, and account for it if so."""
        state, transaction = self._state, event.transaction
        if event.kind == FILLED:
            return True
        if commit is not None and transaction == commit.transaction:
            if self._is_new(lane, state.number, event):
                state.counts[step] = state.counts.get(step, 0) + 1
                state.source_ms = max(state.source_ms, event.source_ms)
        elif transaction is None or event.written_ms < state.horizon_ms:
            if transaction is not None:
                self.arrivals.note_gap(step, event.written_ms)
            self._set_rewound(lane, is_rewound=False)
            self._doubt(lane.queue.arrival)
        elif transaction in self._later or (number := self._finished.number_of(transaction, event.source_ms)) is None:
            self._later.add(transaction)
            return False
        elif self._is_new(lane, number, event):
            self._doubt(lane.queue.arrival)
        return True

    def _is_new(self, lane: Lane, number: int, event: Event) -> bool:
        position, newest = (number, event.lsn, event.order), lane.state.newest
        self._set_rewound(lane, is_rewound=position < newest)
        lane.state.newest = max(position, newest)
        return position > newest

    def _set_rewound(self, lane: Lane, *, is_rewound: bool) -> None:
        self._rewound += is_rewound - lane.state.is_rewound
        lane.state.is_rewound = is_rewound

    def _doubt(self, arrival: int) -> None:
        self._state.has_doubt, self._doubted_at = True, max(arrival, self._doubted_at)
        self._state.point_number = 0
        self._target = self._fence_end if self._doubted_at <= self._fenced else None

    def _is_at_point(self) -> bool:
        state = self._state
        if state.has_doubt and self._target is not None and not (self.arrivals.has_open_snapshot() or self.arrivals.has_open_delete()):
            state.has_doubt = (oldest := self.arrivals.oldest()) is not None and oldest <= self._target
        if is_at_point := self.is_exact and not state.counts:
            state.point_number = state.number
        return is_at_point

    def request_fence(self) -> None:
        """Also call this when the queues have stalled, because only a fence shows that a record is gone."""
        arrived = self.arrivals.state
        if self._fence is None and arrived.received > self._fenced:
            self._fence = Fence(arrived.received, arrived.boundary_ms, arrived.copied_ms)
            self._request_fence(self._fence)

    def _check_fence(self) -> None:
        if (fence := self._fence) is not None and fence.ends is not None:
            self._fence, self._fenced, self._fence_end = None, fence.requested_at, self.arrivals.state.received
            self.arrivals.note_ends(fence.ends, fence.boundary_ms)
            if self._state.has_doubt and self._target is None:
                self._doubt(self._doubted_at)
            # A connector that loses its position in a transaction never ends that one. It takes a snapshot or starts a repair instead.
            self._state.horizon_ms = max(self._state.horizon_ms, fence.copied_ms)

    def obstacle(self) -> str:
        """What the next point waits for."""
        if self._fence is not None and self._fence.obstacle:
            return self._fence.obstacle
        if self._state.has_doubt and self.arrivals.has_open_snapshot():
            return "the connector to finish its snapshot"
        if self.has_more or (self._state.has_doubt and self._target is None):
            return "its backlog to be processed"
        if (commit := self.arrivals.commits.first) is not None:
            topics = ", ".join(self._topics[step] for step in self._incomplete_steps(commit))
            return f"events of the transaction {commit.transaction:.80} in {topics:.250}. Check that the connector runs and drops no events"
        if self._later:
            return f"the END record of the transaction {min(self._later):.80}. Check that the connector runs"
        return "the restarted connector to reach its former position" if self._rewound else "its backlog to be processed"

    def save(self) -> None:
        self._finished.save()
        if (data := pack(self._state)) != self._stored:
            self._saved.writes[self._saved.prefix] = self._stored = data
