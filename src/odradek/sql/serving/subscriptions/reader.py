"""The one reader of a view or a table that all its subscribers on a server share.

A followed table's changes come from its source's follower. Anything else is read from its topic, and so is a followed table that has no
version: one that is not ready, or has a value that its copy cannot store.

It publishes a point only after it has confirmed that the records belong to its generation. It ends when the generation does, or when
its topic is restored or compacted under it. Its subscribers then resume with a new reader, as they would on another server.
It decodes with the server's permissions, so each subscriber is authorized separately.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Coroutine, Hashable, Sequence
from contextlib import asynccontextmanager, closing, suppress
from contextvars import Context
from typing import Any, Final, final

from odradek.client import ClientError, TopicPartition
from odradek.client.history.core.divergence import LogDiverged
from odradek.sql.engines.columnar.column_copy import UnstorableValue
from odradek.sql.errors import SqlError
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.json_values import encode, row_to_json
from odradek.sql.language.catalog.skips import short_topic_id
from odradek.sql.language.dialect import DIALECT_SETTING
from odradek.sql.language.syntax.queries import AllColumns, Select, SourceRef
from odradek.sql.language.types.sql_types import Row
from odradek.sql.results import unique_standard_names
from odradek.sql.runtime.followed.change_feed import HistoryLimit
from odradek.sql.runtime.followed.table_log import HistoryLost
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.settings import PUSH_STATE_BYTES
from odradek.sql.serving.reads.followers.current_rows import HISTORY_FOR_SNAPSHOT
from odradek.sql.serving.reads.followers.followed_rows import FollowedRows, open_topic
from odradek.sql.serving.reads.followers.following import PARTITIONS_CHECK_S
from odradek.sql.serving.reads.followers.published_rows import stable_ends
from odradek.sql.serving.reads.push import IDLE_S
from odradek.sql.serving.reads.statement_tables import unstorable_text
from odradek.sql.serving.sessions.engine import Engine
from odradek.sql.serving.subscriptions.change_log import ChangeLog, Point
from odradek.sql.serving.subscriptions.generation import Generation, confirmed_generation, current_generation
from odradek.sql.serving.subscriptions.position import Offsets, Position
from odradek.sql.serving.subscriptions.staged_changes import ChangeDecoder, StagedChanges
from odradek.sql.serving.subscriptions.table_commits import TableCommits
from odradek.sql.serving.subscriptions.topic_commits import TopicCommits
from odradek.sql.user_threads import thread_of

log = logging.getLogger("odradek.sql")

# A reader outlasts its last subscriber by this time, so that a reconnect or a page reload does not read the topic again.
LINGER_S: Final = 30.0
STANDARD_DIALECT: Final = ((DIALECT_SETTING, "standard"),)
_READING: Final[dict[str, object]] = {"isolation.level": "read_committed"}
_UNREADY_POLL_S: Final = 0.1
# A reader skips a longer history. A subscriber whose position is in that history then gets a snapshot.
HISTORY_FOR_RESUMING: Final = HistoryLimit(spare_offsets=100_000, offsets_per_row=10)


class ReaderEnded(Exception):
    """The subscriber has to continue with a new reader."""


@final
class SharedReader:
    """The constructor raises SqlError. `findings` and `log` describe the latest point."""

    def __init__(self, engine: Engine, generation: Generation, *, is_for_resuming: bool) -> None:
        self.generation = generation
        self.subscriber_count = 0
        # A table that is not ready is read only for a subscriber who accepts incomplete results.
        self.is_wanted = generation.is_ready
        self.log: ChangeLog | None = None
        self.has_ended = False
        self._engine = engine
        self._is_for_resuming = is_for_resuming
        self._services = services = engine.services
        self._source = source = generation.source
        self._record_findings: list[Finding] = []
        self._topic_findings: list[Finding] = []
        self._row_findings: list[Finding] = []
        self._commits: TableCommits | TopicCommits | None = None
        select = Select((AllColumns(),), SourceRef(source.name), emit="CHANGES")
        functions = engine.client_queries.functions(services.overridden(STANDARD_DIALECT))
        self._rows = FollowedRows(select, source, services.formats, functions, self._record_findings.extend)
        self.columns = unique_standard_names(self._rows.columns)
        self._names = [column.name for column in self.columns]
        self._json_values = row_to_json(self.columns)
        self._partitions: list[TopicPartition] = []
        self._fingerprint = ""
        self._error: SqlError | None = None
        self._now_s = services.loop.time
        self._used_s = self._notified_s = self._topic_checked_s = self._now_s()
        self._changed = asyncio.Event()
        self._checks: dict[Hashable, asyncio.Task[list[str] | SqlError]] = {}
        # The first subscriber's context names its query, which the reader must not keep.
        self.task = asyncio.create_task(self._run(), name=f"sql subscriptions of {source.name}", context=Context())

    # For subscribers

    @property
    def key_names(self) -> list[str]:
        """The columns that identify a row. There are none if the key is hidden."""
        key_count = len(self._source.schema.keys)
        positions = zip(self._names, self._rows.selected_positions, strict=True)
        names = [name for name, position in positions if position is not None and position < key_count]
        return names if len(names) == key_count else []

    @property
    def findings(self) -> list[Finding]:
        return [*self._topic_findings, *self._row_findings, *([] if self._commits is None else self._commits.findings())]

    @property
    def latest(self) -> Point | None:
        return None if self.log is None else self.log.latest

    def position_of(self, point: Point) -> Position:
        return Position(self._fingerprint, point.checksum, point.offsets)

    def has_generation_of(self, position: Position) -> bool:
        return position.fingerprint == self._fingerprint and len(position.offsets) == len(self._partitions)

    async def stable_ends(self) -> Offsets:
        """The topic's current last stable offsets. The reader must have a point. Raises ClientError."""
        return await stable_ends(self._services, self._partitions)

    def check_running(self) -> None:
        """Raises ReaderEnded, or the SqlError that has ended the reader."""
        if self._error is not None:
            raise self._error.with_traceback(None)
        if self.has_ended:
            raise ReaderEnded

    async def wait_for_change(self) -> None:
        """Return at the next point, or after about a second."""
        self.check_running()
        await self._changed.wait()

    async def shared_check(self, audience: Hashable, check: Callable[[], Coroutine[Any, Any, list[str]]]) -> list[str]:
        """Run `check` once per audience and change, however many subscribers call this. Raises its SqlError."""
        self.check_running()
        if audience not in self._checks:
            self._checks[audience] = asyncio.create_task(_outcome_of(check), name="sql check of a subscription")
        task = self._checks[audience]
        outcome = task.result() if task.done() else await asyncio.shield(task)
        if isinstance(outcome, SqlError):
            raise outcome.with_traceback(None)
        return outcome

    # Following

    def _notify(self) -> None:
        self._notified_s = self._now_s()
        self._checks = {}
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()

    async def _run(self) -> None:
        try:
            with as_sql_errors(), suppress(HistoryLost, LogDiverged):
                await self._follow_generation()
        except SqlError as error:
            self._error = error
        except Exception:
            log.exception("the reader of a subscription has failed", extra={"source": self._source.name})
            self._error = SqlError(f"The subscription to {self._source.name} has failed: see the server's log.")
        finally:
            self.has_ended = True
            self._notify()

    async def _follow_generation(self) -> None:
        try:
            while not self.is_wanted:
                if not self._should_continue():
                    return
                await asyncio.sleep(_UNREADY_POLL_S)
            await self._follow()
        except SqlError:
            # The records of the next generation need not fit this one.
            if await confirmed_generation(self._engine, self._source) == self.generation:
                raise

    def _should_continue(self) -> bool:
        """Also wake the subscribers once a second, so that they notice a result that has become stale."""
        now_s = self._now_s()
        if now_s - self._notified_s >= IDLE_S:
            self._notify()
        if self.subscriber_count:
            self._used_s = now_s
        return now_s - self._used_s <= LINGER_S and current_generation(self._engine, self._source.name) == self.generation

    async def _follow(self) -> None:
        cluster, source, rows = self._services.cluster, self._source, self._rows
        self._partitions = sorted(await cluster.existing_partitions([source.topic], lambda topic: False))
        self._topic_findings = await cluster.table_findings([source], self._partitions)
        topic_id = (await cluster.topic_ids([source.topic])).get(source.topic, "")
        rows.topic_id = short_topic_id(topic_id)
        self._fingerprint = self.generation.fingerprint(topic_id, self.columns)
        bytes_max = self._services.settings[PUSH_STATE_BYTES]
        async with self._open_commits() as self._commits:
            with rows.storage(bytes_max) as database, closing(ChangeLog(database, bytes_max)) as self.log:
                try:
                    await self._publish_commits(self._commits, StagedChanges(database), self.log)
                finally:
                    # Closing the commits takes time, in which no subscriber may start to use the closed log.
                    self.has_ended = True

    @asynccontextmanager
    async def _open_commits(self) -> AsyncIterator[TableCommits | TopicCommits]:
        services, source = self._services, self._source
        decoder, findings = ChangeDecoder(self._rows, self._row_json, thread_of("subscriptions")), []
        limit = HISTORY_FOR_RESUMING if self._is_for_resuming else HISTORY_FOR_SNAPSHOT
        if source.upstream is not None and self.generation.is_ready:
            table = services.followers.of_table(source, services.state.catalog).tables.get(source.name)
            if table is None or not isinstance(table.failure, UnstorableValue):
                async with TableCommits(services, source, self._partitions, decoder, limit).running() as commits:
                    yield commits
                return
            findings.append(Finding(unstorable_text(source.name), INCOMPLETE))
        is_view = source.view is not None
        published = await self._engine.client_queries.current_rows.of_view(source, self._partitions, limit) if is_view else None
        async with open_topic(services.cluster.new_consumer(extra=_READING), self._partitions) as topic:
            skips_replaced = is_view and not self._is_for_resuming and sum(topic.ends.values()) > limit.spare_offsets
            yield TopicCommits(services.cluster, topic, decoder, findings, published, skips_replaced=skips_replaced)

    def _row_json(self, row: Row) -> bytes:
        return encode(dict(zip(self._names, self._json_values(row), strict=True)))

    async def _publish_commits(self, commits: TableCommits | TopicCommits, staged: StagedChanges, change_log: ChangeLog) -> None:
        cuts: list[Offsets] = []
        while self._should_continue() and await self._has_same_partitions():
            staged.add(await commits.poll(is_urgent=bool(cuts)))
            if commits.floor is not None:
                await self._apply(staged, commits.floor, change_log)
            cuts += await commits.take_cuts()
            if not cuts:
                continue
            if await confirmed_generation(self._engine, self._source) != self.generation:
                return
            if self._services.state.phase_of(self._source.name) == "SWITCHING":
                # The switch's marker can reach the view's topic before the command topic.
                continue
            for cut in cuts:
                await self._apply(staged, cut, change_log)
                self._row_findings = [*self._record_findings, *self._rows.differences()]
                change_log.publish(cut)
            cuts.clear()
            self._notify()

    async def _apply(self, staged: StagedChanges, ends: Offsets, change_log: ChangeLog) -> None:
        for changes in staged.take_until(ends):
            for partition, offset, change, json in changes:
                if self._rows.store(change) != (None, None):
                    change_log.write(repr(change[0]), json, partition, offset)
            change_log.prune()
            await asyncio.sleep(0)

    async def _has_same_partitions(self) -> bool:
        """Also update the findings about the topic's settings."""
        if self._now_s() - self._topic_checked_s < PARTITIONS_CHECK_S:
            return True
        self._topic_checked_s = self._now_s()
        cluster = self._services.cluster
        # The reader outlasts an outage of the brokers.
        with suppress(ClientError):
            if sorted(await cluster.partitions([self._source.topic])) != self._partitions:
                return False
            self._topic_findings = await cluster.table_findings([self._source], self._partitions)
        return True


async def _outcome_of(check: Callable[[], Coroutine[Any, Any, Sequence[str]]]) -> list[str] | SqlError:
    """An error is a result, because all subscribers may have left before it occurs."""
    try:
        with as_sql_errors():
            return list(await check())
    except SqlError as error:
        return error
