"""Assigns connectors and tasks to workers without stopping those that do not move (`IncrementalCooperativeAssignor.java`).

New work goes to the least loaded worker. A departed worker's work stays unassigned for a delay, to allow for a restart, and a worker that
returns at the same address gets it back immediately. Surplus work is revoked in one rebalance and reassigned in the next, so that nothing
ever runs on two workers.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import final

from odradek.connect.core.configs import CONNECTOR, TaskId
from odradek.connect.core.group_messages import Claim


@final
@dataclass(slots=True)
class Share:
    """One member's assignment."""

    work: set[TaskId] = field(default_factory=set)
    revoked: set[TaskId] = field(default_factory=set)

    def load(self, task: TaskId) -> int:
        """Count the assigned work of the same kind as `task`. Connectors are cheap, so they are balanced separately from tasks."""
        return sum((one.task == CONNECTOR) == (task.task == CONNECTOR) for one in self.work)


@final
@dataclass(frozen=True, slots=True)
class Shares:
    """The result of a rebalance. If `delay_ms` is not 0, all members rejoin after it so that the delayed work is assigned."""

    by_member: Mapping[str, Share]
    delay_ms: int = 0


@final
@dataclass(slots=True)
class Sharing:
    """The group leader's assignor state. A new leader has no history and therefore delays nothing."""

    delay_ms: int
    # The previous assignment of each worker, by URL.
    _had: dict[str, frozenset[TaskId]] = field(default_factory=dict)
    _wait_until_ms: int | None = None

    def share(self, members: Mapping[str, Claim], configured: Collection[TaskId], now_ms: int) -> Shares:
        """Assign each configured connector and task to one member, or leave it temporarily unassigned."""
        assert members, "a group without members has no leader"
        everything = set(configured)
        owners = Counter(task for claim in members.values() for task in claim.work)
        shares = {member: Share() for member in sorted(members)}
        for member, claim in members.items():
            shares[member].work = {task for task in claim.work & everything if owners[task] == 1}
            shares[member].revoked = set(claim.work) - shares[member].work
        free = everything - owners.keys()
        free -= self._give_back(members, shares, free)
        delay_ms = self._wait_for_lost({claim.url for claim in members.values()}, free, now_ms)
        for task in sorted(free):
            min(shares.values(), key=lambda share: share.load(task)).work.add(task)
        if not delay_ms:
            _revoke_surplus(shares)
        self._had |= {members[member].url: frozenset(share.work) for member, share in shares.items()}
        return Shares(shares, delay_ms)

    def _give_back(self, members: Mapping[str, Claim], shares: Mapping[str, Share], free: set[TaskId]) -> set[TaskId]:
        """A worker that rejoins without work gets its previous assignment back."""
        given: set[TaskId] = set()
        for member, claim in members.items():
            if not claim.work:
                own = (self._had.get(claim.url, frozenset()) & free) - given
                shares[member].work |= own
                given |= own
        return given

    def _wait_for_lost(self, urls: set[str], free: set[TaskId], now_ms: int) -> int:
        """Remove departed workers' work from `free` while they may still return, and return the remaining delay."""
        gone = {url: tasks & free for url, tasks in self._had.items() if url not in urls}
        lost = {task for tasks in gone.values() for task in tasks}
        if not lost or not self.delay_ms:
            self._forget(gone)
            return 0
        if self._wait_until_ms is None:
            self._wait_until_ms = now_ms + self.delay_ms
        left_ms = self._wait_until_ms - now_ms
        if left_ms <= 0:
            self._forget(gone)
            return 0
        free -= lost
        return left_ms

    def _forget(self, gone: Collection[str]) -> None:
        self._wait_until_ms = None
        for url in gone:
            del self._had[url]


def _revoke_surplus(shares: Mapping[str, Share]) -> None:
    """Revoke work from the most loaded members until loads differ by at most one. The next rebalance reassigns it."""
    for is_connector in (True, False):
        held = {member: sorted(one for one in share.work if (one.task == CONNECTOR) is is_connector) for member, share in shares.items()}
        counts = {member: len(tasks) for member, tasks in held.items()}
        while (most := max(counts, key=counts.__getitem__)) and counts[most] - min(counts.values()) > 1:
            surplus = held[most].pop()
            shares[most].work.discard(surplus)
            shares[most].revoked.add(surplus)
            counts[most] -= 1
            counts[min(counts, key=counts.__getitem__)] += 1
