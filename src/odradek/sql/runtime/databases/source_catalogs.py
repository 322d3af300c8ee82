"""Follows the catalog topic of each database source, and writes a command when its tables have changed.

Any engine may write that command. It first becomes the only writer of the command topic, and then reads the catalog to its end. So a
command never repeats or reverts that of another engine.
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
import uuid
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from typing import Final, final

import msgspec

from odradek.base.backoff import Backoff
from odradek.base.clock_steps import CLOCK_STEPS
from odradek.base.errors import OdradekError
from odradek.changes.catalog import PROGRESS_KEY, Catalog, CatalogTable
from odradek.changes.readability import SourceReport, source_report
from odradek.client import BrokerError, ClientError, ConsumerRecord, TopicPartition
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.services.state_topics import StateTopics
from odradek.sql.language.catalog.databases import DatabaseSource, SourceChange
from odradek.sql.runtime.databases.table_definitions import collation_change, next_change, table_version
from odradek.sql.runtime.ddl.enum_labels import with_renamed_labels
from odradek.sql.runtime.server.command_log import is_fenced
from odradek.sql.runtime.server.errors import Unavailable
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import DATABASE_RECORD_VERSION, SOURCE_NAMES_RECORD_VERSION, CommandRecord, replay

log = logging.getLogger("odradek.sql")

_RETRIES_S: Final = Backoff(0.5, 30.0)
_TOPIC_POLLS_S: Final = Backoff(0.1, 5.0)
# Each server waits for a random part of this time, so that usually one writes a command, and that one covers a whole migration.
_WRITE_DELAY_S: Final = 0.5
_ATTEMPTS_MAX: Final = 20
_FENCED_DELAY_S: Final = 0.05
_ATTEMPT_S_MAX: Final = 2.0
# A read from local state must not wait long for the brokers.
LOOKUP_S_MAX: Final = 2.0
DENIED_RETRY_S: Final = 300.0
_READING: Final[dict[str, object]] = {"isolation.level": "read_committed", "allow.auto.create.topics": "false"}


def staleness_s(complete_ms: int | None) -> float | None:
    return None if complete_ms is None else round(max(wall_clock_ms() - CLOCK_STEPS.translate(complete_ms), 0) / 1_000, 1)


@final
class SourceCatalog:
    """What one source's connector has published. `problem` is why it cannot be read. The methods raise SqlError and ClientError."""

    def __init__(self, services: Services, database: DatabaseSource) -> None:
        self.published = Catalog()
        # The offset after its last record other than the progress.
        self.changed_offset = 0
        self.problem: str | None = None
        self.id = database.id
        self._services = services
        self._name, self._topic = database.name, database.catalog_topic
        self._reader: StateTopics | None = None
        self._has_topic = asyncio.Event()
        self._is_open = asyncio.Event()
        self._is_due = asyncio.Event()
        self._versions: dict[str, tuple[CatalogTable, str]] = {}
        self._record_count = 0
        # By the token of a barrier request.
        self._confirmations: dict[str, asyncio.Future[str]] = {}
        # The record count and the state for which no command was needed.
        self._compared: tuple[int, object] = (-1, None)
        self.task = asyncio.create_task(self._run(), name=f"sql source {database.name}")

    @property
    def is_listed(self) -> bool:
        """Whether the connector has listed all tables."""
        return self._is_open.is_set() and self.published.source is not None

    @property
    def record_count(self) -> int:
        """It grows with each change of `published`, other than of its progress."""
        return self._record_count

    @property
    def time_zone(self) -> str | None:
        """The time zone in which the database's sessions start, once the connector has reported it."""
        source = self.published.source
        return source.time_zone if source is not None and source.time_zone else None

    @property
    def report(self) -> SourceReport | None:
        """How far the source has come. It ages while the catalog cannot be read."""
        return source_report(self.published)

    def table(self, collection: str) -> CatalogTable | None:
        return self.published.tables.get(collection) if self.is_listed else None

    def has_undeclared_migration(self, collection: str, used: Collection[str]) -> bool:
        """Whether one of these upper-case names means another column than in the SQL catalog, whose command is still to come."""
        database, table = self._services.state.catalog.databases.get(self._name), self.table(collection)
        declared = None if database is None else database.tables.get(collection)
        if table is None or declared is None or table.identity is None or declared.identity is None or table.identity == declared.identity:
            return False
        old, new = declared.identity, table.identity
        fields = [field for field in old.columns if field.upper() in used]
        has_other_column = any(old.columns[field] != new.columns.get(field) for field in fields)
        has_other_label = any(not old.labels.get(field, {}).items() <= new.labels.get(field, {}).items() for field in fields)
        return old.table != new.table or has_other_column or has_other_label

    async def refresh_report(self) -> None:
        """The last report stays if the brokers are unavailable."""
        with suppress(ClientError, TimeoutError):
            async with asyncio.timeout(LOOKUP_S_MAX):
                await self.catch_up()

    @contextmanager
    def confirmation(self, token: str) -> Iterator[asyncio.Future[str]]:
        """The future gets the `confirmed_output` of the progress record that confirms the barrier request with this token."""
        self._confirmations[token] = asyncio.get_running_loop().create_future()
        try:
            yield self._confirmations[token]
        finally:
            del self._confirmations[token]

    def wake(self) -> None:
        self._is_due.set()

    async def catch_up(self) -> None:
        """Read the records that exist now."""
        cluster = self._services.cluster
        async with asyncio.timeout(cluster.timeout_s):
            if not self._is_open.is_set():
                if not await cluster.partitions([self._topic]):
                    return
                self._has_topic.set()
                await self._is_open.wait()
            try:
                # On the reader's own connection, this request would wait for its long poll.
                ends = await cluster.poll_end_offsets([TopicPartition(self._topic, 0)])
            except BrokerError:
                if await cluster.partitions([self._topic]):
                    raise
                return
            if self._reader is not None:
                await self._reader.reached(ends)

    async def declare_tables(self) -> None:
        """Write the commands that the records so far need."""

        async def latest_change() -> SourceChange | None:
            await self.catch_up()
            return self._change()

        while self._change() is not None:
            await write_source_change(self._services, latest_change)

    def _change(self) -> SourceChange | None:
        state = self._services.state
        database = state.catalog.databases.get(self._name)
        if database is None or database.id != self.id or database.is_dropping or not self.is_listed:
            return None
        if self._compared[0] == self._record_count and self._compared[1] is state:
            return None
        for collection in self._versions.keys() - self.published.tables.keys():
            del self._versions[collection]
        for collection, table in self.published.tables.items():
            if collection not in self._versions or self._versions[collection][0] is not table:
                self._versions[collection] = table, table_version(table)
        versions = {collection: version for collection, (_, version) in self._versions.items()}
        change = collation_change(database, self.published.collations)
        change = change or next_change(database, state.catalog, self.published.tables, versions)
        if change is None:
            self._compared = self._record_count, state
        return change

    def _apply(self, record: ConsumerRecord) -> None:
        try:
            self.published.apply(record.key, record.value)
        except (ValueError, msgspec.DecodeError) as error:
            self.problem = f"the record at offset {record.offset} of {self._topic} is invalid: {error}"
            log.warning(
                "a source's catalog has an invalid record",
                extra={
                    "source": self._name,
                    "reason": self.problem,
                    "help": "another client has written to the source's catalog topic; drop the source, and create it again",
                },
            )
        if record.key != PROGRESS_KEY:
            self._record_count += 1
            self.changed_offset = record.offset + 1
            self._is_due.set()
        elif self.published.progress is not None:
            for token in self._confirmations.keys() & self.published.progress.confirmed:
                if not self._confirmations[token].done():
                    self._confirmations[token].set_result(self.published.progress.confirmed_output)

    def _on_unreadable(self, error: Exception) -> None:
        log.warning(
            "a source's catalog cannot be followed; retrying",
            extra={
                "source": self._name,
                "reason": str(error),
                "help": "check that the cluster is available, and that the server may read the topic",
            },
        )

    async def _run(self) -> None:
        for delay_s in _RETRIES_S.delays():
            try:
                await self._follow()
            except (OdradekError, TimeoutError) as error:
                self._on_unreadable(error)
            await asyncio.sleep(delay_s)

    async def _follow(self) -> None:
        """Return if the topic is replaced or rewound."""
        cluster = self._services.cluster
        for delay_s in _TOPIC_POLLS_S.delays():
            if await cluster.partitions([self._topic]):
                break
            self._has_topic.clear()
            with suppress(TimeoutError):
                await asyncio.wait_for(self._has_topic.wait(), delay_s)
        self.published, self.problem = Catalog(), None
        consumer, partitions = cluster.new_consumer(extra=_READING), [TopicPartition(self._topic, 0)]
        async with StateTopics(cluster.new_producer(), consumer, partitions, self._apply, on_unreadable=self._on_unreadable) as reader:
            await reader.catch_up()
            self._reader = reader
            self._is_open.set()
            declaring = asyncio.create_task(self._keep_declaring())
            try:
                await reader.diverged()
            finally:
                self._is_open.clear()
                self._reader = None
                declaring.cancel()
                await asyncio.wait([declaring])

    async def _keep_declaring(self) -> None:
        delays_s = _RETRIES_S.delays()
        while await self._is_due.wait():
            await asyncio.sleep(random.uniform(0, _WRITE_DELAY_S))
            self._is_due.clear()
            try:
                await self.declare_tables()
                delays_s = _RETRIES_S.delays()
            except (OdradekError, TimeoutError) as error:
                self._on_unreadable(error)
                await asyncio.sleep(next(delays_s))
                self._is_due.set()


@final
class SourceCatalogs:
    """A server follows every source. An embedded engine follows those that its statements have used."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._followed: dict[str, SourceCatalog] = {}
        self._ending: set[asyncio.Task[None]] = set()
        self._follows_all = False

    def start(self, *, follows_all: bool) -> None:
        self._follows_all = follows_all
        self.reconcile()

    async def close(self) -> None:
        self._follows_all = False
        for name in list(self._followed):
            self._stop(name)
        if self._ending:
            await asyncio.wait(self._ending)

    def of(self, database: DatabaseSource) -> SourceCatalog:
        if database.name in self._followed and self._followed[database.name].id != database.id:
            self._stop(database.name)
        if database.name not in self._followed:
            self._followed[database.name] = SourceCatalog(self._services, database)
        return self._followed[database.name]

    def named(self, name: str) -> SourceCatalog | None:
        """None if the source is gone, or is being dropped."""
        database = self._services.state.catalog.databases.get(name)
        return None if database is None or database.is_dropping else self.of(database)

    def with_transaction_topic(self, topic: str) -> SourceCatalog | None:
        databases = self._services.state.catalog.databases.values()
        return next((self.named(database.name) for database in databases if database.transaction_topic == topic), None)

    def complete_ms(self, name: str) -> int | None:
        """The time up to which a source's topics have the commits of its database."""
        catalog = self.named(name)
        report = None if catalog is None else catalog.report
        if report is None or report.complete_ms is None:
            return None
        # The worker's clock may be ahead, or this one may have been set back.
        return min(CLOCK_STEPS.translate_back(report.complete_ms), wall_clock_ms())

    def reconcile(self) -> None:
        """Call this after each command."""
        databases = {name: database for name, database in self._services.state.catalog.databases.items() if not database.is_dropping}
        for name in self._followed.keys() - databases.keys():
            self._stop(name)
        for name, database in databases.items():
            if self._follows_all or name in self._followed:
                self.of(database).wake()

    def _stop(self, name: str) -> None:
        task = self._followed.pop(name).task
        task.cancel()
        self._ending.add(task)
        task.add_done_callback(self._ending.discard)


async def write_source_change(services: Services, decide: Callable[[], Awaitable[SourceChange | None]]) -> None:
    """Write the change that `decide` returns for the latest state, if any. Raises SqlError and ClientError.

    Every reader of a migrated table calls this, and each attempt fences the other servers. So the lock also covers the pauses.
    """
    async with services.commands.lock:
        for attempt in range(_ATTEMPTS_MAX):
            if await decide() is None:
                return
            started_s = time.monotonic()
            try:
                async with asyncio.timeout(services.cluster.timeout_s):
                    await _append(services, decide)
                return
            except ClientError as error:
                if not is_fenced(error):
                    raise
            # The other server needs about as long for its attempt.
            attempt_s = min(time.monotonic() - started_s, _ATTEMPT_S_MAX)
            await asyncio.sleep(attempt_s + random.uniform(0, attempt_s + _FENCED_DELAY_S * (attempt + 1)))
            with suppress(ClientError):
                await services.commands.catch_up()
    raise Unavailable("Could not write to the command topic: other servers keep writing to it.")


async def _append(services: Services, decide: Callable[[], Awaitable[SourceChange | None]]) -> None:
    async with services.commands.appending() as append:
        services.check_health()
        if (change := await decide()) is None:
            return
        state, environment = services.state, services.environment(services.settings)
        change = await asyncio.to_thread(with_renamed_labels, change, state.catalog, environment)
        record = CommandRecord(
            odradek_version=SOURCE_NAMES_RECORD_VERSION if change.qualifiers else DATABASE_RECORD_VERSION,
            id=uuid.uuid4().hex,
            sequence=state.command_count,
            number=append.number,
            statement="",
            owner=state.database_owners[change.source],
            source_change=change,
        )
        # A record that cannot be replayed would stop every server.
        outcome = await asyncio.to_thread(replay, state, record, environment, services.settings.topic_prefix)
        await append.send(outcome.command_id, msgspec.json.encode(record))
        await append.commit()
    await services.commands.reached(append.number + 1)
