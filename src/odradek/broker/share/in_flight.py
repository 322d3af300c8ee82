"""The in-flight records of a share partition, stored as runs of consecutive offsets that have the same state.

Kafka switches to one object per offset as soon as part of a batch changes. Runs are split instead, so the cost of a request depends on the
number of its ranges and not on the number of its records.

Invariants: the runs cover the offsets from `start_offset` up to `end_offset` without gaps or overlaps, and the first run is not complete.
A run with a state write in progress is never split or changed until that write finishes.

mypyc compiles this module.
"""

from __future__ import annotations

from bisect import bisect_right
from operator import attrgetter
from typing import Final, final

# Kafka's delivery states, as the share coordinator stores them. ACQUIRED is never stored.
AVAILABLE: Final = 0
ACQUIRED: Final = 1
ACKNOWLEDGED: Final = 2
# The record waits to be written to the dead letter queue (KIP-1191).
ARCHIVING: Final = 3
ARCHIVED: Final = 4
# The remaining states exist only in memory. This one is stored as AVAILABLE.
BACKING_OFF: Final = 5
# The record is in the dead letter queue, but storing ARCHIVED has failed and will be retried.
DEAD_LETTERED: Final = 6
# A state write is in progress.
WRITING: Final = 7

NO_MEMBER: Final = ""

_FIRST_OFFSET: Final = attrgetter("first_offset")


@final
class Run:
    """Consecutive offsets in one state.

    `batch_offset` and `batch_size` identify the range in which the records were first acquired, which is Kafka's in-flight batch and the
    unit of redelivery. `batch_size` is 0 for offsets that have no such range. `deadline_ms` is when the lock, the backoff or the wait for a
    retry ends. While the state is WRITING, `next_state` is being stored and `previous_state` is restored if that fails.
    """

    __slots__ = (
        "batch_offset",
        "batch_size",
        "deadline_ms",
        "delivery_count",
        "first_offset",
        "is_rejected",
        "last_offset",
        "member_id",
        "next_state",
        "previous_state",
        "state",
    )

    def __init__(self, first_offset: int, last_offset: int, state: int, delivery_count: int, batch_size: int) -> None:
        self.first_offset = first_offset
        self.last_offset = last_offset
        self.state = state
        self.delivery_count = delivery_count
        self.batch_offset = first_offset
        self.batch_size = batch_size
        self.member_id = NO_MEMBER
        self.deadline_ms = 0
        self.next_state = state
        self.previous_state = state
        self.is_rejected = False

    def __repr__(self) -> str:
        return f"Run({self.first_offset}-{self.last_offset}, state={self.state}, count={self.delivery_count}, member={self.member_id!r})"

    @property
    def size(self) -> int:
        return self.last_offset - self.first_offset + 1


def is_complete(state: int) -> bool:
    """Whether a record in this state needs no further work."""
    return state in (ACKNOWLEDGED, ARCHIVED)


@final
class InFlightRecords:
    """The runs of one share partition. `end_offset` is the first offset that has never been acquired."""

    __slots__ = ("complete_count", "end_offset", "runs", "start_offset")

    def __init__(self, start_offset: int) -> None:
        self.start_offset = start_offset
        self.end_offset = start_offset
        self.runs: list[Run] = []
        # The in-flight offsets that are complete or are being stored as complete. The share coordinator subtracts them from the lag.
        self.complete_count = 0

    def append(self, run: Run) -> None:
        """Add a run that starts at `end_offset`."""
        assert run.first_offset == self.end_offset, "the runs have no gaps"
        self.runs.append(run)
        self.end_offset = run.last_offset + 1
        if is_complete(run.state):
            self.complete_count += run.size

    def rewind_to(self, offset: int) -> None:
        """Lower the start offset. The offsets that it had passed stay complete."""
        if offset < self.start_offset:
            self.runs.insert(0, Run(offset, self.start_offset - 1, ARCHIVED, 0, 0))
            self.complete_count += self.start_offset - offset
            self.start_offset = offset

    def index_of(self, offset: int) -> int:
        """Return the index of the run that contains `offset`, which must be in flight."""
        return bisect_right(self.runs, offset, key=_FIRST_OFFSET) - 1

    def has_any(self, first_offset: int, last_offset: int, states: tuple[int, ...]) -> bool:
        """Whether an offset of the range is in flight in one of `states`."""
        overlapping = self.runs[max(self.index_of(first_offset), 0) : self.index_of(last_offset) + 1]
        return any(run.state in states and run.last_offset >= first_offset for run in overlapping)

    def split(self, index: int, offset: int) -> None:
        """Split the run at `index` so that the next run starts at `offset`. Does nothing if `offset` is not inside the run."""
        run = self.runs[index]
        if not run.first_offset < offset <= run.last_offset:
            return
        assert run.state != WRITING, "the write refers to this run"
        rest = Run(offset, run.last_offset, run.state, run.delivery_count, run.batch_size)
        rest.batch_offset = run.batch_offset
        rest.member_id = run.member_id
        rest.deadline_ms = run.deadline_ms
        rest.is_rejected = run.is_rejected
        run.last_offset = offset - 1
        self.runs.insert(index + 1, rest)

    def isolate(self, first_offset: int, last_offset: int, states: tuple[int, ...]) -> list[Run]:
        """Return the runs of the range that are in one of `states`, after splitting those that extend beyond it."""
        runs = self.runs
        found = []
        index = max(self.index_of(first_offset), 0)
        while index < len(runs) and runs[index].first_offset <= last_offset:
            run = runs[index]
            if run.state in states and run.last_offset >= first_offset:
                if run.first_offset < first_offset:
                    self.split(index, first_offset)
                else:
                    self.split(index, last_offset + 1)
                    found.append(run)
            index += 1
        return found

    def archive(self, first_offset: int, last_offset: int, states: tuple[int, ...]) -> None:
        """Archive the offsets of the range that are in one of `states`. This needs no state write, because the log implies it."""
        for run in self.isolate(first_offset, last_offset, states):
            run.state = ARCHIVED
            run.member_id = NO_MEMBER
            self.complete_count += run.size

    def skip_to(self, offset: int, states: tuple[int, ...]) -> None:
        """The log has no records from the next fetch offset up to `offset`: archive those that are in `states` or not in flight yet."""
        self.archive(self.start_offset, offset - 1, states)
        if offset > self.end_offset:
            self.append(Run(self.end_offset, offset - 1, ARCHIVED, 0, 0))
        self.advance()

    def merge_complete(self) -> None:
        """Merge adjacent complete runs that the share coordinator also stores as one batch."""
        merged: list[Run] = []
        for run in self.runs:
            if merged and is_complete(run.state) and merged[-1].state == run.state and merged[-1].delivery_count == run.delivery_count:
                merged[-1].last_offset = run.last_offset
            else:
                merged.append(run)
        self.runs = merged

    def advance(self) -> None:
        """Move the start offset past the complete records."""
        count = 0
        for run in self.runs:
            if run.state != ACKNOWLEDGED and run.state != ARCHIVED:
                break
            count += 1
        if count:
            start_offset = self.runs[count - 1].last_offset + 1
            self.complete_count -= start_offset - self.start_offset
            self.start_offset = start_offset
            del self.runs[:count]
