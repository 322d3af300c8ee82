"""What the parts of one engine share: its clients, its functions and formats, and the replayed state."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import aclosing
from dataclasses import replace
from functools import lru_cache
from typing import Any, Final, TypeVar, final

from odradek.base.errors import SettingError
from odradek.client import ConsumerRecord
from odradek.sql.engines.adhoc.column_cache import ColumnCache
from odradek.sql.engines.columnar.space import CopySpace
from odradek.sql.engines.streaming.environment import VIEW_PLAN, Environment, ViewHealth
from odradek.sql.engines.views.shared_decoding import DecodedRecords
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import HttpRegistry
from odradek.sql.language.functions.registry import Functions
from odradek.sql.runtime.followed.followers import Followers
from odradek.sql.runtime.server.activity import Activity
from odradek.sql.runtime.server.cluster import Cluster, as_sql_errors
from odradek.sql.runtime.server.command_log import CommandLog
from odradek.sql.runtime.server.command_summary import CommandSummaries, Replayed, Statuses, Summary
from odradek.sql.runtime.server.errors import Unavailable
from odradek.sql.runtime.server.failure_marks import failure_mark
from odradek.sql.runtime.server.left_faults import UnsettledEndings
from odradek.sql.runtime.server.owner_registry import OwnerRegistry
from odradek.sql.runtime.server.plan_archive import PlanArchive
from odradek.sql.runtime.server.processing_log import ProcessingLog
from odradek.sql.runtime.server.secret_topics import SecretTopics
from odradek.sql.runtime.server.settings import (
    ADHOC_CACHE_BYTES,
    ARITHMETIC,
    COPIES_BYTES,
    COPIES_SPILL_BYTES,
    FUNCTIONS_FOLDER,
    OWN_WRITES_POSITION,
    OWNER,
    REGISTRY_URL,
    ROLE,
    SESSION_POSITION,
    SqlSettings,
)
from odradek.sql.runtime.server.state import CommandRecord, Outcome, State, decode_record, replay
from odradek.streams.runtime.cohort import Cohorts
from odradek.streams.runtime.time_sharing import TimeSharing
from odradek.streams.settings import IDLE_PARTITION_MS
from odradek.web.access.access import Access
from odradek.web.access.caller import Caller

log = logging.getLogger("odradek.sql")

T = TypeVar("T")

# A writer looks for its own command among this many, after a commit whose result it did not learn. /status lists as many.
_RECENT_MAX: Final = 1_000
_OVERRIDES_CACHED: Final = 64
_OWNERS_CACHED: Final = 256


@final
class Services:
    """`failure` is set once a command cannot be applied. The state then stays behind the topic, so nothing may act on it."""

    def __init__(
        self, settings: SqlSettings, access: Access, on_change: Callable[[], None], on_written: Callable[[Outcome], Awaitable[None]]
    ) -> None:
        """Call this in the event loop. Raises SettingError."""
        for setting in (OWNER, ROLE, OWN_WRITES_POSITION, SESSION_POSITION):
            if settings[setting]:
                raise SettingError(f"{setting.name} is a property of a session: remove it from the server's settings, and use SET")
        self.settings = settings
        self.access = access
        self.activity = Activity()
        self.cluster = Cluster(settings)
        self.view_cohorts = Cohorts()
        self.view_time = TimeSharing()
        self.commands = CommandLog(self.cluster, self._on_record, self._load_summary)
        self.column_cache = ColumnCache(settings[ADHOC_CACHE_BYTES])
        self.plans = PlanArchive(self.cluster)
        self.copies = CopySpace(settings[COPIES_BYTES], settings[COPIES_SPILL_BYTES])
        self.followers = Followers()
        self.processing_log = ProcessingLog(self.cluster)
        self.secret_topics = SecretTopics(self.cluster, self.processing_log.topic)
        try:
            self.functions = Functions(settings.functions | {ARITHMETIC.name: settings[ARITHMETIC]})
            if folder := settings[FUNCTIONS_FOLDER]:
                self.functions.load_folder(folder)
        except SqlError as error:
            raise SettingError(f"the functions cannot be loaded: {error}") from error
        self.reset()
        self.on_written = on_written
        self.unsettled_endings = UnsettledEndings()
        # Takes a query id. The engine sets this once it has its queries.
        self.view_health: Callable[[str], Coroutine[Any, Any, ViewHealth]]
        # The identity of a source's database, or an empty text. The engine sets this too.
        self.source_identity: Callable[[DatabaseSource], Coroutine[Any, Any, str]]
        # Clients repeat the same properties with every request, and validating them costs more than a pull query.
        self.overridden = lru_cache(_OVERRIDES_CACHED)(lambda pairs: settings.with_overrides(dict(pairs)))
        for_ksqldb = SqlSettings(settings.given, is_for_ksqldb=True)
        self.overridden_for_ksqldb = lru_cache(_OVERRIDES_CACHED)(lambda pairs: for_ksqldb.with_overrides(dict(pairs)))
        self._on_change = on_change
        self.loop = asyncio.get_running_loop()

    def reset(self) -> None:
        """Forget all commands. Cached schemas go too, because a restored registry may have reused their ids."""
        url = self.settings[REGISTRY_URL]
        self.registry = HttpRegistry(url, self.settings.registry) if url else None
        self.formats = Formats(self.registry)
        self._registry_of = lru_cache(_OWNERS_CACHED)(
            lambda owner: HttpRegistry(url or "", self.settings.registry | {"odradek.owner": owner})
        )
        self.decoded_records = DecodedRecords()
        self.copies.clear()
        self.failure: str | None = None
        # By the id of a statement that this server is running, the topics that it is about to delete.
        self.dropped_topics: dict[str, frozenset[str]] = {}
        self._forget_commands()

    def _forget_commands(self) -> None:
        self.state = State()
        self.statuses: Statuses = {}
        self.recent_ids: deque[str] = deque(maxlen=_RECENT_MAX)
        self.summaries = CommandSummaries(self.cluster, self.commands.topic, self.processing_log.topic)
        # The offset and the id of the last command that was applied.
        self._last_command = -1, ""
        self._next_offset = 0

    def formats_of(self, caller: Caller, application_id: str | None = None) -> Formats:
        """The formats for a user's statement, or for the persistent query with this application id."""
        if self.registry is None or not caller.has_acls:
            return self.formats
        return Formats(OwnerRegistry(caller, self._registry_of(caller.acting), self.registry, application_id))

    def environment(self, settings: SqlSettings) -> Environment:
        """The environment for replays, with the server's own permissions. A statement uses `Permissions.environment`."""
        return Environment(
            self.formats,
            self.functions,
            lambda name: self.blocking(self.cluster.topic(name)),
            settings.planning,
            topic_ids=lambda names: self.blocking(self.cluster.topic_ids([*names, self.commands.topic])),
            topic_histories=lambda names: self.blocking(self.cluster.topic_histories(names)),
            end_offsets=lambda name: self.blocking(self._end_offsets(name)),
            source_table=lambda name: self.blocking(self.cluster.source_table(name)),
            view_health=lambda query_id: self.blocking(self.view_health(query_id)),
            idle_partition_ms=None if (idle_ms := settings.given.get(IDLE_PARTITION_MS.name)) is None else str(idle_ms),
        )

    async def _end_offsets(self, topic: str) -> dict[int, int]:
        ends = await self.cluster.end_offsets(await self.cluster.partitions([topic]))
        return {partition.partition: end for partition, end in ends.items()}

    def blocking(self, lookup: Coroutine[Any, Any, T]) -> T:
        with as_sql_errors():
            return asyncio.run_coroutine_threadsafe(lookup, self.loop).result(self.cluster.timeout_s)

    def check_health(self) -> None:
        if self.failure is not None:
            raise Unavailable(f"The server is degraded: {self.failure}")
        if self.state.is_terminated:
            raise Unavailable("The server is shut down")

    def adopt(self, outcome: Outcome, time_ms: int = 0, owner: str | None = None) -> None:
        """Make the state after a command the current one. `time_ms` is when the command was written."""
        before, after, self.state = self.state.deployments, outcome.state.deployments, outcome.state
        for query_id in before.keys() - after.keys():
            self.processing_log.forget(query_id)
        if (started := outcome.query_id) is not None and (started not in before or before[started].record is not after[started].record):
            self.processing_log.watch(started, time_ms, failure_mark(after[started]))
        if self.statuses.pop(outcome.command_id, None) is None and len(self.statuses) >= _RECENT_MAX:
            del self.statuses[next(iter(self.statuses))]
        self.statuses[outcome.command_id] = owner, {"status": "SUCCESS", "message": outcome.message, "queryId": outcome.query_id}
        self._on_change()

    def _on_record(self, stored: ConsumerRecord) -> None:
        if self.failure is not None:
            return
        skipped_offsets, self._next_offset = stored.offset - self._next_offset, stored.offset + 1
        try:
            record = decode_record(stored.value)
            if skipped_offsets < 0:
                if (stored.offset, record.id) != self._last_command:
                    raise SqlError("the topic was restored or replaced during the start; restart this server")
                return
            # A command and its commit marker take two offsets. If the missing commands cannot have been here, none was lost.
            if 2 * (record.sequence - self.state.command_count) > skipped_offsets:
                extra = {"offset": stored.offset, "statement": record.statement}
                log.warning("a command from a server that missed a restore is skipped; run its statement again", extra=extra)
                return
            outcome = self._replay(self.state, record)
        except Exception as error:
            self.failure = f"the record at offset {stored.offset} of {stored.topic} cannot be applied: {error}"
            log.error(
                "a command cannot be applied, so this server runs no queries",
                extra={
                    "reason": self.failure,
                    "help": "fix the cause, such as a missing user function or a command of a newer version, and restart the server",
                },
            )
            self._on_change()
            return
        self._apply(stored, record, outcome)

    def _replay(self, state: State, record: CommandRecord) -> Outcome:
        environment = replace(self.environment(self.settings), view_plan=self.plans.plan(record.id))
        return replay(state, record, environment, self.settings.topic_prefix)

    def _apply(self, stored: ConsumerRecord, record: CommandRecord, outcome: Outcome) -> None:
        self.summaries.ledger.add(stored.offset, record, self.state, outcome)
        self.summaries.retired_ids.add(outcome)
        self._last_command = stored.offset, record.id
        if VIEW_PLAN not in record.facts:
            self.plans.note(record.id, outcome)
        self.recent_ids.append(record.id)
        self.adopt(outcome, stored.timestamp_ms, record.owner)

    async def _load_summary(self) -> int:
        """Return the offset at which to continue. It is that of the summary's last command, by which the reader notices a restore."""
        # An earlier call may have been interrupted.
        self._forget_commands()
        try:
            if (summary := await self.summaries.load()) is not None:
                await self._apply_summary(summary)
        except Exception as error:
            log.info("the summary of the commands cannot be used, so all are replayed", extra={"reason": str(error)})
            self._forget_commands()
        return max(self._last_command[0], 0)

    async def _apply_summary(self, summary: Summary) -> None:
        async with aclosing(self.summaries.commands(summary)) as commands:
            async for stored, record in commands:
                self._apply(stored, record, self._replay(summary.prepared(self.state, record), record))
                await asyncio.sleep(0)
        self.state, self.statuses = summary.completed(self.state), dict(summary.statuses)
        self._last_command = summary.last_offset, summary.last_id
        self._next_offset = summary.last_offset + 1
        self._on_change()

    async def save_summary(self) -> None:
        """Shorten the next start, if enough commands have become obsolete."""
        if self.failure is None and self.commands.is_open and not self.state.is_terminated:
            await self.summaries.save(Replayed(*self._last_command, self.state, dict(self.statuses)), self._replay)
