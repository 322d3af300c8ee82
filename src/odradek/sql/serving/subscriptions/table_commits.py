"""Reports the changes of a followed table from its source's change feed, and the offsets at which they are whole commits.

The follower has proved that the records between two versions are whole transactions. In a single partition, each of them ends where the
next one starts. Several partitions do not show the order of those transactions, so they become one commit.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from typing import Self, final

from odradek.base.clock_steps import CLOCK_STEPS
from odradek.changes.readability import STALENESS_WARNING_MS
from odradek.changes.transactions import transaction_id
from odradek.client import ConsumerRecord, TopicPartition
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.sql.engines.columnar.column_copy import UnstorableValue
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.language.catalog.model import Source
from odradek.sql.runtime.followed.change_feed import ChangeFeed, Changes, HistoryLimit
from odradek.sql.runtime.followed.table_log import HistoryLost
from odradek.sql.runtime.server.services import Services
from odradek.sql.serving.reads.push import IDLE_S
from odradek.sql.serving.subscriptions.change_log import POINTS_MAX
from odradek.sql.serving.subscriptions.position import Offsets
from odradek.sql.serving.subscriptions.staged_changes import ChangeDecoder, StagedChange


@final
class TableCommits:
    """It has the interface of `TopicCommits`. The methods raise HistoryLost and SqlError."""

    def __init__(
        self, services: Services, table: Source, partitions: list[TopicPartition], decoder: ChangeDecoder, limit: HistoryLimit
    ) -> None:
        self._services = services
        self._table = table
        self._partitions = partitions
        self._decoder = decoder
        self._feed = ChangeFeed(services.followers.of_table(table, services.state.catalog), [table], wall_clock_ms, limit)
        self._changes = self._feed.changes()
        self._next: asyncio.Task[Changes] | None = None
        self._has_version = False
        self._transaction: str | None = None
        # The ends of the transactions since the last version. The oldest ones are combined if there are too many.
        self._ends: deque[Offsets] = deque(maxlen=POINTS_MAX)
        self._cuts: list[Offsets] = []

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Self]:
        async with aclosing(self._changes):
            try:
                yield self
            finally:
                if self._next is not None:
                    self._next.cancel()
                    await asyncio.gather(self._next, return_exceptions=True)

    @property
    def floor(self) -> Offsets | None:
        return None if self._has_version else self._offsets()

    def _offsets(self) -> Offsets:
        return tuple(self._feed.offsets.get(partition, 0) for partition in self._partitions)

    def findings(self) -> list[Finding]:
        """The source can be current while its follower is not."""
        delay, upstream = self._feed.delay, self._table.upstream
        database = None if upstream is None else self._services.state.catalog.databases.get(upstream.database)
        if delay is None or database is None:
            return []
        delay_ms = wall_clock_ms() - CLOCK_STEPS.translate(delay.since_ms)
        text = f"The table {self._table.name} shows an earlier commit of its database. It waits for {delay.obstacle}."
        if delay_ms > database.staleness_limit_ms:
            return [Finding(text, INCOMPLETE)]
        return [Finding(text)] if delay_ms > STALENESS_WARNING_MS else []

    async def poll(self, *, is_urgent: bool) -> list[StagedChange]:
        """Return the next changes, or none after a second at most."""
        if self._next is None:
            self._next = asyncio.ensure_future(anext(self._changes))
        await asyncio.wait([self._next], timeout=IDLE_S)
        if not self._next.done():
            return []
        finished, self._next = self._next, None
        try:
            records, version = finished.result()
        except UnstorableValue as error:
            raise HistoryLost("the next reader has to read the topic") from error
        if version is not None:
            self._end_version()
        return await self._decoder.decode(records, self._note_event if self._splits_versions else None)

    @property
    def _splits_versions(self) -> bool:
        return self._has_version and len(self._partitions) == 1

    def _end_version(self) -> None:
        if self._feed.offsets.keys() != set(self._partitions):
            raise HistoryLost("the topic has gained partitions")
        self._cuts += [*self._ends, self._offsets()]
        self._ends.clear()
        self._has_version, self._transaction = True, None

    def _note_event(self, record: ConsumerRecord, event: object) -> None:
        """A tombstone belongs to the delete before it."""
        if not isinstance(event, dict) or not event.get("transaction"):
            return
        transaction = transaction_id(event["transaction"]["id"])
        if self._transaction not in (None, transaction):
            self._ends.append((record.offset,))
        self._transaction = transaction

    async def take_cuts(self) -> list[Offsets]:
        """Return the ends of the commits that the changes so far have completed."""
        cuts, self._cuts = self._cuts, []
        return cuts
