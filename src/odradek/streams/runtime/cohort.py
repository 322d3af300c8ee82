"""A *cohort* is a set of workers of different applications that share their fetching and their transactions.

Its workers run in one event loop with equal settings and exactly_once_v2. Each keeps its own group, offsets, tasks and stores, so a cohort
has no stored state, and a worker can join or leave at any time. This module decides which commits are shared.

A worker commits alone while it is rebalancing, stopping or busy, and when a read waits for it.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Hashable
from contextlib import asynccontextmanager
from itertools import count
from typing import Final, final

from odradek.client import ClientError
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.shared_commit import Share, SharedCommit
from odradek.streams.runtime.shared_fetch import SharedFetch

# This bounds the duration of a transaction, and the number of workers that repeat their work if it fails.
MEMBERS_MAX: Final = 64
# A larger commit gains little from sharing, and would delay the others.
SHARED_RECORDS_MAX: Final = 2_000
SHARED_BYTES_MAX: Final = 1 << 20
# After a shared commit has failed, its workers commit alone for this long.
ALONE_AFTER_FAILURE_S: Final = 10.0


@final
class _Cohort:
    def __init__(self, key: Hashable, clients: Clients) -> None:
        self.key = key
        self.members: list[CohortMember] = []
        self.fetch = SharedFetch(clients.settings, clients.shared_consumer)
        self.commit: SharedCommit | None = None


@final
class CohortMember:
    """One worker's side of its cohort. `invite` makes the worker commit now if it has work, and returns whether it will."""

    def __init__(self, cohort: _Cohort, rank: int, invite: Callable[[], bool]) -> None:
        self.rank = rank
        self._cohort = cohort
        self._invite = invite
        self._clock = asyncio.get_running_loop().time
        self._alone_until_s = 0.0
        self._is_invited = False
        # The topics of the worker's commits since its start or its last failure. None before the first such commit.
        self._proven_topics: set[str] | None = None

    @property
    def fetch(self) -> SharedFetch | None:
        """None while the cohort has no other member."""
        if len(self._cohort.members) > 1:
            return self._cohort.fetch
        return None

    def may_share(self, topics: set[str]) -> bool:
        """A worker first writes to each topic alone, so one that keeps failing does not keep aborting the others' commits."""
        return self._proven_topics is not None and topics <= self._proven_topics and self._clock() >= self._alone_until_s

    def on_committed(self, topics: set[str]) -> None:
        self._proven_topics = topics.union(self._proven_topics or ())

    def on_failure(self) -> None:
        self._proven_topics = None
        self.decline()

    def _accepts_invitation(self) -> bool:
        """A worker that has not answered its last invitation is stalled, and would delay every commit."""
        if self._is_invited or not self.may_share(set()):
            return False
        self._is_invited = self._invite()
        return self._is_invited

    def decline(self) -> None:
        """The worker takes no part in the commit to which it may have been invited."""
        self._is_invited = False
        if self._cohort.commit is not None:
            self._cohort.commit.stop_awaiting(self.rank)

    async def commit(self, share: Share) -> bool:
        """Return False if the worker has to commit alone. Raises what `SharedCommit.add` raises."""
        self._is_invited = False
        cohort = self._cohort
        if cohort.commit is None or not cohort.commit.is_open:
            invited = {member.rank for member in cohort.members if member is not self and member._accepts_invitation()}
            if not invited:
                return False
            cohort.commit = SharedCommit(invited)
        commit = cohort.commit
        try:
            return await commit.add(share)
        except ClientError:
            self._alone_until_s = self._clock() + ALONE_AFTER_FAILURE_S
            raise
        finally:
            if cohort.commit is commit and not commit.is_open:
                cohort.commit = None


@final
class Cohorts:
    """The cohorts of one event loop."""

    def __init__(self) -> None:
        self._cohorts: list[_Cohort] = []
        self._ranks = count()

    @asynccontextmanager
    async def joined(self, clients: Clients, invite: Callable[[], bool]) -> AsyncIterator[CohortMember]:
        cohort = self._cohort_for(clients)
        member = CohortMember(cohort, next(self._ranks), invite)
        cohort.members.append(member)
        try:
            yield member
        finally:
            member.decline()
            cohort.members.remove(member)
            if not cohort.members:
                self._cohorts.remove(cohort)
                await cohort.fetch.close()

    def _cohort_for(self, clients: Clients) -> _Cohort:
        settings = frozenset((name, str(value)) for name, value in clients.settings.given.items())
        # Two workers of one application must not be in one transaction, which has one member for each group.
        key = (clients.environment.owner, clients.worker_number, settings)
        for cohort in self._cohorts:
            if cohort.key == key and len(cohort.members) < MEMBERS_MAX:
                return cohort
        cohort = _Cohort(key, clients)
        self._cohorts.append(cohort)
        return cohort
