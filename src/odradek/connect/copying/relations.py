"""Reads what a source's catalog or a view's description says about the relations of a sink. The methods raise ClientError."""

from __future__ import annotations

import asyncio
import math
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from enum import Enum, auto
from functools import partial
from typing import Final, NamedTuple, final

import msgspec

from odradek.base.clock_steps import CLOCK_STEPS
from odradek.base.identifiers import TopicPartition
from odradek.changes.catalog import Catalog, CatalogTable, TableStatus, catalog_topic
from odradek.changes.channels import default_transaction_topic
from odradek.changes.commits.restarts import latest_timestamp_ms
from odradek.changes.readability import Reader, TableReport, decide, source_report
from odradek.changes.rows import TableName
from odradek.changes.skipped_offsets import SkippedOffsets
from odradek.changes.view_description import ViewDescription
from odradek.changes.view_status import ViewCondition, view_warning
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.connect.copying.decoding import Decoder
from odradek.connect.copying.shapes import Shape
from odradek.connect.copying.table_events import EventDecoder, table_shape
from odradek.connect.copying.view_records import ViewDecoder, view_shape
from odradek.connect.core.copy_settings import STATE_TABLE, CopySettings
from odradek.connect.tasks.rest import KnownCatalog
from odradek.serde.errors import SerdeError
from odradek.serde.registry_client import RegistryClient
from odradek.services.upstream.source_topics import SourceTopics, next_offset_of
from odradek.services.upstream.source_watch import complete_ms_for_ordering, on_present_clock
from odradek.services.upstream.table_skips import read_skips
from odradek.services.upstream.view_descriptions import read_view_description
from odradek.services.upstream.view_heartbeats import ViewHeartbeat, read_view_heartbeat

_HEARTBEAT_INTERVAL_S: Final = 2.0
_MOVES_MAX: Final = 16
_RECOVERING: Final = (ViewCondition.BEHIND, ViewCondition.REPAIRING)


class Readiness(Enum):
    # Its topic changes only through the commits of its database or its view.
    READY = auto()
    # It becomes ready without an operator.
    SETTLING = auto()
    BLOCKED = auto()
    DROPPED = auto()


class Relation(NamedTuple):
    """`name` is a view's name or a table's `collection`. `problem` is why it is not ready, or why a copy may not be equal to it."""

    name: str
    topic: str
    readiness: Readiness
    problem: str = ""
    shape: Shape | None = None
    # For a copy's version of `shape`.
    decoder_for: Callable[[Shape], Decoder] | None = None
    ready_offsets: tuple[int, ...] = ()
    # Set for a view whose topic may still lack most of its rows.
    is_backfilling: bool = False
    # For a view, the description of its key columns, and the decoder for any such description.
    view_key: ViewDescription | None = None
    view_decoder_for: Callable[[ViewDescription, Shape], Decoder] | None = None
    # For a table, reads which undecodable records a copy may omit. A view must have every record.
    read_skips: Callable[[], Awaitable[SkippedOffsets]] | None = None


class OwnedCopy(msgspec.Struct, frozen=True):
    """What Connect stores about each copy that a sink has created or taken over, so that it finds the copy after a rename."""

    name: TableName
    topic: str
    identity: str = ""


class Relations(ABC):
    """Call `refresh` after the end offsets were listed. It is then not older than the records before those offsets."""

    # The topics have every commit up to this time.
    complete_ms: int | None = None
    # As in `Mark`.
    latest_ms: int | None = None
    # Why the relations are unknown or stale.
    problem = ""
    # Only a source has these: its topic prefix, its transaction topic, and the identity of its database.
    source = transaction_topic = identity = ""
    # It changes with a view's columns. The end offsets that were listed before that may lack the rows with the new ones.
    version = 0

    def __init__(self) -> None:
        self.by_name: dict[str, Relation] = {}

    @property
    @abstractmethod
    def own_topics(self) -> list[str]:
        """The topics that `refresh` reads."""

    @property
    @abstractmethod
    def origin(self) -> KnownCatalog | ViewDescription | None:
        """What the last `refresh` has derived the relations from."""

    @abstractmethod
    async def refresh(self, owned: Mapping[str, OwnedCopy], *, has_news: bool) -> None:
        """`has_news` is whether the end offsets have changed since the last call."""


def topic_to_authorize(settings: CopySettings, topic: str) -> str:
    """The topic on which a sink's owner needs Read, so that the worker may read `topic` for the sink.

    A source's catalog and transaction topics name all of its tables. A sink of one table uses only that table's entries, so the right
    to read the table covers them. Its topic must have the table's name, or else a sink's status would confirm the name of any table.
    """
    table_topic = f"{settings.source}.{settings.table}"
    is_of_one_table = bool(settings.table) and not settings.view and tuple(settings.topics) == (table_topic,)
    is_shared = topic in (catalog_topic(settings.source), default_transaction_topic(settings.source))
    return table_topic if is_of_one_table and is_shared else topic


def open_relations(settings: CopySettings, topics: SourceTopics, registry: Callable[[], RegistryClient]) -> Relations:
    return ViewRelations(settings, topics, registry) if settings.view else SourceRelations(settings, topics, registry)


@final
class SourceRelations(Relations):
    def __init__(self, settings: CopySettings, topics: SourceTopics, registry: Callable[[], RegistryClient]) -> None:
        super().__init__()
        self._settings, self._topics, self._registry = settings, topics, registry
        self.source = settings.source
        self._partition = TopicPartition(catalog_topic(settings.source), 0)
        self._catalog, self._catalog_id, self._offset = Catalog(), "", 0
        # By table, the record and the id of the topic from which its relation was derived.
        self._derived_from: dict[str, tuple[CatalogTable, str]] = {}

    @property
    def own_topics(self) -> list[str]:
        return [self._partition.topic]

    @property
    def origin(self) -> KnownCatalog | None:
        source = self._catalog.source
        return None if source is None else KnownCatalog(self._partition, self._offset, source, self._catalog.progress)

    async def refresh(self, owned: Mapping[str, OwnedCopy], *, has_news: bool) -> None:
        await self._read_catalog()
        source, report, now_ms = self._catalog.source, source_report(self._catalog), wall_clock_ms()
        if source is None:
            self.by_name, self.complete_ms = {}, None
            self.problem = f"No source has listed its tables in the topic {self._partition.topic}. Run SHOW SOURCES."
            return
        self.transaction_topic, self.identity = source.transaction_topic, source.identity
        self.complete_ms = complete_ms_for_ordering(report)
        self.latest_ms = latest_timestamp_ms(report, now_ms)
        self.by_name = {table.collection: self._relation(table, source.kind) for table in self._chosen(owned)}
        ready = next((relation for relation in self.by_name.values() if relation.readiness is Readiness.READY), None)
        verdicts = [] if ready is None else decide(TableReport(ready.topic), on_present_clock(report), Reader(only_warns=True), now_ms)
        self.problem = " ".join(verdict.text for verdict in verdicts)
        if self._settings.table and not self.by_name:
            self.problem = f"The source does not have the table {self._settings.table}. Run DESCRIBE SOURCE."
        elif self._has_namesake():
            self.problem = (
                f"The sink follows {', '.join(self.by_name)}, which was renamed from {self._settings.table}, and does not copy the new "
                f"table of that name. Create a sink for that, or confirm the rename with CREATE OR REPLACE SINK. {self.problem}"
            ).rstrip()

    def _has_namesake(self) -> bool:
        """Whether another table has the name that the sink's only table had."""
        table = self._catalog.tables.get(self._settings.table)
        return table is not None and table.status is not TableStatus.DROPPED and table.collection not in self.by_name

    async def _read_catalog(self) -> None:
        topic, partition = self._partition.topic, self._partition
        end = (await self._topics.ends([topic])).get(partition)
        if end is None and self._topics.is_described(topic):
            raise TimeoutError(f"the end of the topic {topic} is unknown")
        if (end or 0) < self._offset or self._catalog_id != self._topics.topic_id(topic):
            self._catalog, self._catalog_id, self._offset = Catalog(), self._topics.topic_id(topic), 0
        while self._offset < (end or 0):
            (read,) = await self._topics.fetch({partition: range(self._offset, end or 0)})
            for record in read.records():
                # The source replaces an invalid record.
                with suppress(ValueError):
                    self._catalog.apply(record.key, record.value)
            self._offset = next_offset_of(read)

    def _chosen(self, owned: Mapping[str, OwnedCopy]) -> list[CatalogTable]:
        tables = self._catalog.tables
        if not self._settings.table:
            # The source's database can be the target of another sink.
            listed = [table for table in tables.values() if table.name != STATE_TABLE]
            # A copy is about to get its table's new name, unless that name has a copy already.
            moving = {table.identity.table for table in listed if table.identity is not None and table.collection not in owned}
            kept = {name for name, copy in owned.items() if copy.identity not in moving}
            return [table for table in listed if table.status is not TableStatus.DROPPED or table.collection in kept]
        name, copy = next(iter(owned.items()), (self._settings.table, None))
        if name in tables and tables[name].status is TableStatus.DROPPED and copy is not None and copy.identity:
            renamed = [table for table in tables.values() if table.identity is not None and table.identity.table == copy.identity]
            return renamed[:1] or [tables[name]]
        return [tables[name]] if name in tables else []

    def _relation(self, table: CatalogTable, dialect: str) -> Relation:
        topic_id, known = self._topics.topic_id(table.topic), self.by_name.get(table.collection)
        if known is not None and self._derived_from[table.collection] == (table, topic_id):
            return known
        self._derived_from[table.collection] = table, topic_id
        readiness, problem = _readiness(table, topic_id)
        relation = Relation(table.collection, table.topic, readiness, problem, ready_offsets=table.offsets_for(()) or ())
        if readiness is Readiness.DROPPED or not table.value_schema:
            return relation
        try:
            shape = table_shape(table, self._name_of(table), dialect)
        except (ValueError, SerdeError) as error:
            return relation._replace(readiness=Readiness.BLOCKED, problem=f"{error}. List the column in the source's TEXT COLUMNS")
        problem = problem or _omissions(table, has_children=bool(self._settings.table))
        skips = partial(read_skips, self._topics.admin, table.topic, topic_id)
        return relation._replace(shape=shape, problem=problem, decoder_for=partial(self._decoder, table.topic), read_skips=skips)

    def _decoder(self, topic: str, shape: Shape) -> Decoder:
        return EventDecoder(self._registry(), topic, shape)

    def _name_of(self, table: CatalogTable) -> TableName:
        settings = self._settings
        if settings.table:
            return TableName(settings.schema, settings.name or table.name)
        return TableName(settings.schema if table.schema == settings.source_schema else table.schema, settings.name + table.name)


def _readiness(table: CatalogTable, topic_id: str) -> tuple[Readiness, str]:
    if table.status is TableStatus.DROPPED:
        return Readiness.DROPPED, f"{table.problem}, so its copy keeps its last rows"
    if table.is_settling:
        return Readiness.SETTLING, table.problem
    if table.offsets_for(()) is None:
        return Readiness.BLOCKED, table.problem
    if not topic_id or table.topic_id not in ("", topic_id):
        return Readiness.SETTLING, f"the source has yet to write its topic {table.topic}"
    return Readiness.READY, table.problem


def _omissions(table: CatalogTable, *, has_children: bool) -> str:
    if omitted := next((column for column in table.columns if column.problem), None):
        return f"the copy lacks the column {omitted.name}: {omitted.problem}"
    if has_children and table.children:
        return "the copy lacks the rows of the tables that inherit from it. Copy a view of it instead"
    return ""


@final
class ViewRelations(Relations):
    def __init__(self, settings: CopySettings, topics: SourceTopics, registry: Callable[[], RegistryClient]) -> None:
        super().__init__()
        self._settings, self._admin, self._registry = settings, topics.admin, registry
        self._description: ViewDescription | None = None
        self._heartbeat: ViewHeartbeat | None = None
        self._read_s = -math.inf

    @property
    def own_topics(self) -> list[str]:
        return []

    @property
    def origin(self) -> ViewDescription | None:
        return self._description

    async def refresh(self, owned: Mapping[str, OwnedCopy], *, has_news: bool) -> None:
        now_s, name = asyncio.get_running_loop().time(), self._settings.view
        is_due = now_s - self._read_s >= _HEARTBEAT_INTERVAL_S
        if not (has_news or is_due):
            return
        known = self.by_name.get(name)
        candidates = [*self._settings.topics, *(copy.topic for copy in owned.values())]
        description = await self._describe([known.topic, *candidates] if known else candidates)
        if description is None:
            problem = f"no SQL server describes the view's topic {candidates[0]}. Check that one runs, and that the view exists"
            self.by_name, self._description = {name: Relation(name, candidates[0], Readiness.SETTLING, problem)}, None
            self._read_s = now_s
            return
        if known is None or description != self._description:
            known, self._description = self._relation(description), description
            self.version += 1
        if is_due:
            self._read_s, self._heartbeat = now_s, await read_view_heartbeat(self._admin, description.topic)
        self.by_name = {name: self._with_heartbeat(known)}

    async def _describe(self, topics: list[str]) -> ViewDescription | None:
        for topic in dict.fromkeys(topics):
            for _ in range(_MOVES_MAX):
                description = await read_view_description(self._admin, topic)
                if description is None:
                    break
                if description.topic == topic:
                    return description
                topic = description.topic
        return None

    def _relation(self, description: ViewDescription) -> Relation:
        settings = self._settings
        try:
            shape = view_shape(description, TableName(settings.schema, settings.name or settings.view))
        except ValueError as error:
            return Relation(settings.view, description.topic, Readiness.BLOCKED, f"{error}. Cast the column in the view")
        decoder_for = partial(ViewDecoder, self._registry)
        view_key = msgspec.structs.replace(description, columns=tuple(column for column in description.columns if column.is_key))
        relation = Relation(settings.view, description.topic, Readiness.READY, "", shape, partial(decoder_for, description))
        return relation._replace(view_key=view_key, view_decoder_for=decoder_for)

    def _with_heartbeat(self, relation: Relation) -> Relation:
        if relation.readiness is not Readiness.READY:
            return relation
        if self._heartbeat is None:
            return relation._replace(is_backfilling=True)
        if (complete_ms := view_complete_ms(self._heartbeat)) is not None:
            self.complete_ms = complete_ms
        warning = view_problem(relation.topic, self._heartbeat, wall_clock_ms())
        return relation._replace(problem=warning, is_backfilling=self._heartbeat.status.condition in _RECOVERING)


def view_complete_ms(heartbeat: ViewHeartbeat) -> int | None:
    """The time up to which the view's topic has every commit, if the heartbeat reports one."""
    if heartbeat.status.complete_ms is not None:
        return CLOCK_STEPS.translate_back(heartbeat.status.complete_ms)
    return CLOCK_STEPS.translate_back(heartbeat.time_ms) if heartbeat.status.condition == ViewCondition.CURRENT else None


def view_problem(topic: str, heartbeat: ViewHeartbeat, now_ms: int) -> str:
    return view_warning(topic, heartbeat.status, CLOCK_STEPS.translate(heartbeat.time_ms), now_ms)
