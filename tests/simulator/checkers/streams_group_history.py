"""The guarantees of a streams group, checked against what its members receive.

A member may be fenced without knowing it, and a deposed coordinator may still serve its heartbeats and reads. Only an accepted commit
proves that the member was in the group, so its ownership of a task and the offset that it fetched are checked then.
"""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Collection
from dataclasses import dataclass

from tests.simulator.checkers.history import BrokenPromise

NO_OFFSET = -1


@dataclass(slots=True, eq=False)
class Ownership:
    """One member's time with an active task. Times are ticks of the history."""

    task: str
    member_id: str
    epoch: int
    fetched_offset: int
    requested_at: int
    received_at: int
    # When the newest accepted commit was sent.
    confirmed_at: int = 0


class StreamsGroupHistory:
    """A committed offset is the tick at which its commit was sent, so every offset identifies one commit."""

    def __init__(self) -> None:
        self.tick = itertools.count(1).__next__
        self.confirmed: dict[str, list[Ownership]] = defaultdict(list)
        # By task and offset: when the commit was acknowledged, or None if its outcome is unknown.
        self._commits: dict[str, dict[int, int | None]] = defaultdict(lambda: {NO_OFFSET: 0})

    def start_commit(self, task: str) -> int:
        """Return the offset to commit."""
        offset = self.tick()
        self._commits[task][offset] = None
        return offset

    def on_rejected(self, task: str, offset: int) -> None:
        del self._commits[task][offset]

    def on_accepted(self, owner: Ownership, offset: int) -> None:
        self._commits[owner.task][offset] = self.tick()
        if not owner.confirmed_at:
            self.confirmed[owner.task].append(owner)
            self.check_offset(owner.task, owner.fetched_offset, owner.requested_at)
        owner.confirmed_at = offset
        for earlier, later in itertools.pairwise(sorted(self.confirmed[owner.task], key=lambda it: it.received_at)):
            if earlier.confirmed_at > later.received_at:
                raise BrokenPromise("an active task has one owner", f"{earlier} overlaps {later}")
            if earlier.epoch > later.epoch:
                raise BrokenPromise("epochs never decrease", f"{earlier} precedes {later}")

    def check_offset(self, task: str, offset: int, requested_at: int) -> None:
        """A fetched offset was committed, and no commit that was acknowledged before `requested_at` has replaced it."""
        commits = self._commits[task]
        if offset not in commits:
            raise BrokenPromise("only accepted offsets are stored", f"{task} has the offset {offset}")
        newest = max(sent_at for sent_at, accepted_at in commits.items() if accepted_at is not None and accepted_at < requested_at)
        # A commit without a response may have been applied at any later time.
        if (accepted_at := commits[offset]) is not None and accepted_at < newest:
            raise BrokenPromise("committed offsets are kept", f"{task} has the offset {offset} after {newest} was acknowledged")


@dataclass(frozen=True, slots=True)
class MemberView:
    """What a member has been assigned."""

    process_id: str
    epoch: int
    active: Collection[str]
    standby: Collection[str]


def convergence_problem(members: Collection[MemberView], tasks: Collection[str], standbys: Collection[str]) -> str | None:
    """How the members differ from a stable group that has these active and standby tasks."""
    if len({it.epoch for it in members}) > 1:
        return "the members have different epochs"
    if sorted(task for it in members for task in it.active) != sorted(tasks):
        return "not every task is active exactly once"
    if sorted(task for it in members for task in it.standby) != sorted(standbys):
        return f"the standby tasks are not {sorted(standbys)}"
    held = [(it.process_id, task) for it in members for task in (*it.active, *it.standby)]
    return "a process has a task twice" if len(set(held)) < len(held) else None
