"""Runs statements on a copy of the state, with the caller's permissions and with the topics and schemas that would exist by then.

The methods wait for the event loop, so they work only in another thread.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Coroutine, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import cache, partial
from typing import Any, TypeVar, final

from odradek.base.sql_labels import sql_label
from odradek.security.acl import AclOperation
from odradek.serde.registered_schema import RegisteredSchema, Schema
from odradek.sql.engines.streaming.environment import Environment, TopicHistory, TopicInfo
from odradek.sql.errors import SqlError
from odradek.sql.language.binder.names import matching
from odradek.sql.language.catalog.catalog import PersistentQuery
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.sinks import TargetTables
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registered_formats import FORMAT_NAMES
from odradek.sql.language.formats.registry import SchemaRegistry
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.syntax.statements import Statement
from odradek.sql.language.types import schema as sql_schema
from odradek.sql.language.types.sql_types import HEADERS_TYPE
from odradek.sql.runtime.ddl.command import Command
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.query_start import QueryStart
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import INTERNAL_PREFIX, SqlSettings
from odradek.sql.runtime.server.state import State
from odradek.sql.runtime.server.writer import TRIAL_NUMBERS, Change, plan_change
from odradek.sql.serving.folders.definitions import text_of
from odradek.sql.serving.folders.messages import Folder, Footprint
from odradek.sql.serving.reads.private_registry import PrivateRegistry

T = TypeVar("T")


async def with_trial(services: Services, permissions: Permissions, folder: Folder, work: Callable[[Trial], T]) -> T:
    """Run `work` in the caller's thread, with a trial that starts from the latest state. Raises SqlError."""
    with as_sql_errors():
        await asyncio.wait_for(services.commands.catch_up(), services.cluster.timeout_s)
        services.check_health()
        trial = await permissions.thread.run(Trial, services, permissions, folder)
        try:
            return await permissions.thread.run(work, trial)
        finally:
            trial.is_abandoned = True


@final
class _TrialRegistry(PrivateRegistry):
    """`planned` has the future schema of each subject that changes, or None if it is deleted."""

    def __init__(self, shared: SchemaRegistry, planned: dict[str, Schema | None], permissions: Permissions) -> None:
        super().__init__(shared)
        self._planned, self._permissions = planned, permissions

    def latest(self, subject: str) -> RegisteredSchema | None:
        if subject not in self._planned:
            return super().latest(subject)
        schema = self._planned[subject]
        return None if schema is None else RegisteredSchema(schema, super().register(subject, schema))

    def referenced(self, schema: Schema) -> Mapping[str, Schema]:
        found: dict[str, Schema] = {}
        for reference in schema.references:
            if schema in self._planned.values() and (inner := self._planned.get(reference.subject)):
                reached: Mapping[str, Schema] = {**self.referenced(inner), reference.name: inner}
            else:
                reached = super().referenced(replace(schema, references=(reference,)))
            found |= {name: referred for name, referred in reached.items() if name not in found}
        return found

    def register(self, subject: str, schema: Schema) -> int:
        if not self._permissions.caller.allows_subject(AclOperation.WRITE, subject):
            raise self._permissions.denial("WRITE", "SUBJECT", subject, f"register a schema as {subject}")
        if subject not in self._planned:
            self._shared.check(subject, schema)
        elif self._planned[subject] not in (None, schema):
            raise SqlError(f"The folder has another schema for the subject {subject}.", hint="Remove it: the query registers its own.")
        self._planned[subject] = schema
        return super().register(subject, schema)


@final
class Trial:
    """`topics` has the topics that statements have created, and None for those that they have deleted."""

    def __init__(self, services: Services, permissions: Permissions, folder: Folder) -> None:
        self.services, self.permissions, self.folder, self.state = services, permissions, folder, services.state
        self.is_abandoned = False
        self._has_detached = False
        self.topics: dict[str, TopicInfo | None] = {}
        self._schemas: dict[str, Schema | None] = dict(folder.schemas)
        shared = permissions.formats.registry
        self._formats = Formats(shared and _TrialRegistry(shared, self._schemas, permissions))
        self._real_topic = cache(permissions.environment(services.settings).topic)
        self._broker_count = len(services.blocking(services.cluster.admin.describe_cluster()).brokers)

    @property
    def visible(self) -> State:
        return self.permissions.visible(self.state)

    def settings(self, overrides: Mapping[str, str]) -> SqlSettings:
        return self.services.overridden(tuple(overrides.items()))

    def environment(self, settings: SqlSettings) -> Environment:
        if self.is_abandoned:
            raise asyncio.CancelledError
        real = self.permissions.environment(settings, self._formats)
        return replace(
            real,
            topic=self._topic,
            infer_stream=partial(self._infer_stream, real, settings),
            topic_histories=self.histories,
        )

    def wait(self, request: Coroutine[Any, Any, T]) -> T:
        """For a request that has its own timeout, as those to Connect do."""
        return asyncio.run_coroutine_threadsafe(request, self.services.loop).result()

    def histories(self, topics: Collection[str]) -> dict[str, TopicHistory]:
        found = self.services.blocking(self.services.cluster.topic_histories(list(filter(self.is_real, topics))))
        for name, now in found.items():
            is_compacted = now.is_compacted or "compact" in self.folder.configs.get(name, {}).get("cleanup.policy", "")
            lost = self.record_count([name]) if name in self.folder.truncated else 0
            found[name] = TopicHistory(now.id, now.deleted_offsets + lost, is_compacted)
        return found

    def grows(self, topic: str) -> bool:
        found = self._real_topic(topic) if topic in self.folder.topics else None
        return found is not None and found.partitions < self.folder.topics[topic]

    def is_real(self, topic: str) -> bool:
        return topic not in self.topics and self._real_topic(topic) is not None

    def _topic(self, name: str) -> TopicInfo | None:
        found = self.topics.get(name, self._real_topic(name))
        if (partitions := self.folder.topics.get(name)) is None:
            return found
        found = found or TopicInfo(partitions, self._broker_count)
        with suppress(KeyError, ValueError):
            found = found._replace(retention_ms=int(self.folder.configs[name]["retention.ms"]))
        return found._replace(partitions=partitions)

    def _infer_stream(self, real: Environment, settings: SqlSettings, name: str) -> Source | None:
        topic = next(iter(matching(name, [*self.folder.topics, *self.topics])), None)
        if topic is None or self.is_real(topic):
            return real.infer_stream(name)
        if self._topic(topic) is None:
            return None
        if not (latest := self._formats.registry and self._formats.registry.latest(f"{topic}-value")):
            raise SqlError(f"The columns of the new topic {topic} are unknown.", hint="Add its schema, or declare it with CREATE STREAM.")
        columns, spec = self._formats.with_dialect(settings.dialect).infer(
            FormatSpec(FORMAT_NAMES[latest.schema.schema_type]), topic, False
        )
        schema = sql_schema.Schema((*columns, sql_schema.Column("ROWHEADERS", HEADERS_TYPE, "headers")))
        return Source(topic, "STREAM", schema, topic, FormatSpec("KAFKA"), spec)

    def record_count(self, topics: Collection[str]) -> int:
        """An upper bound, because it counts offsets."""
        cluster, wait = self.services.cluster, self.services.blocking
        partitions = wait(cluster.partitions(list(filter(self.is_real, topics))))
        return sum(wait(cluster.end_offsets(partitions)).values()) - sum(wait(cluster.start_offsets(partitions)).values())

    @contextmanager
    def undoing_on_error(self) -> Iterator[None]:
        state, topics, schemas = self.state, dict(self.topics), dict(self._schemas)
        try:
            with as_sql_errors():
                yield
        except SqlError:
            self.state, self.topics = state, topics
            self._schemas.clear()
            self._schemas.update(schemas)
            raise

    def run(self, statement: Statement, overrides: dict[str, str], sink_target: TargetTables | None = None) -> Command | None:
        if self.permissions.is_read_only:
            raise self.permissions.denial("WRITE", "STATEMENT", None, "change definitions without the Write permission")
        settings = self.settings(overrides)
        text = text_of(statement, settings.dialect)
        change = Change(
            statement=statement,
            text=text,
            settings=settings,
            permissions=self.permissions,
            overrides=overrides,
            checks_owner_acls=self.folder.checks_owner_acls,
            sink_target=sink_target,
        )
        record, outcome = plan_change(self.state, change, TRIAL_NUMBERS + self.state.command_count, self.environment(settings))
        self.state = outcome.state
        self._has_detached = bool(record.detached or record.suspended or record.detached_sinks)
        if (command := outcome.command) is not None:
            command.register_schemas(self._formats)
            if topic := command.create_topic:
                if (topic.replicas or 1) > self._broker_count:
                    raise SqlError(f"The topic {topic.name} needs {topic.replicas} brokers, but the cluster has {self._broker_count}.")
                retention_ms = int(topic.settings["retention.ms"]) if "retention.ms" in topic.settings else None
                self.topics[topic.name] = TopicInfo(topic.partitions, topic.replicas or self._broker_count, retention_ms)
            for name, subjects in command.delete_topics.items():
                self.topics[name] = None
                self._schemas.update(dict.fromkeys(subjects))
        return command

    def check_start(self, query: PersistentQuery, overrides: Mapping[str, str]) -> None:
        """Raises SqlError if the start of a new query needs a decision."""
        start = QueryStart(self.services.cluster, self._formats, self.state.catalog, self.is_real)
        self.wait(start.check(query, self.settings(overrides).persistent_start))

    def reader_costs(self) -> list[str]:
        """What the last statement does to other users. The names of their definitions stay hidden."""
        return ["breaks the views or queries of other users that read it"] if self._has_detached else []

    def footprint(self) -> Footprint:
        """A hidden definition also protects its topics, but its name stays hidden."""
        catalog, visible, sees = self.state.catalog, self.visible.catalog, self.permissions.sees_topic
        uses = {(source.topic, name) for name, source in catalog.sources.items()}
        uses |= {(topic, query.sink) for query in catalog.queries.values() for topic in query.plan.topics if query.sink}
        uses |= {(topic, name) for name, view in catalog.plain_views.items() for topic in view.topics}
        readers: dict[str, list[str]] = {}
        for topic, name in sorted(uses):
            if sees(topic):
                readers.setdefault(topic, []).append(sql_label(name) if visible.noun(name) else "another user's definition")
        sinks = {one.topic for one in catalog.sources.values() if one.is_derived and sees(one.topic)}
        owned = sinks | set(filter(sees, [self.services.processing_log.topic, *self.topics]))
        # A source that the plan drops takes its connector and topics with it, so they are not the folder's to prune either.
        before_and_after = {**self.services.state.catalog.databases, **catalog.databases}
        databases = [database for database in before_and_after.values() if sees(database.catalog_topic)]
        owned.update(topic for database in databases for topic in database.topics if sees(topic))
        deleted = {name for name, info in self.topics.items() if info is None}
        connectors, prefixes = {database.connector for database in databases}, {database.topic_prefix for database in databases}
        for state in (self.services.state, self.state):
            connectors.update(sink.connector for sink in self.permissions.visible(state).catalog.sinks.values())
        return Footprint(INTERNAL_PREFIX, owned, readers, sinks, deleted, connectors, prefixes)
