"""A SQL engine without a broker. Topics are lists, and each query runs the production topology on the Streams test driver."""

from __future__ import annotations

import heapq
import math
import time
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import timedelta
from operator import itemgetter
from typing import Any, Final

from odradek.client import Header
from odradek.sql.engines.streaming.environment import Environment, TopicInfo
from odradek.sql.engines.streaming.insert_values import insert_records
from odradek.sql.engines.streaming.preloading import preloaded_tables
from odradek.sql.engines.streaming.processing_log import ProcessingFailure
from odradek.sql.engines.streaming.topology import RunnableQuery, build
from odradek.sql.engines.views.topology import RunnableView
from odradek.sql.errors import FormatError, LimitExceeded, SqlError
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.dialect import DIALECT_SETTING, Dialect
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.rows.change_rows import ChangeRows
from odradek.sql.language.rows.source_rows import key_reader, record_reader, source_columns, time_reader
from odradek.sql.language.syntax.parser import StatementText, parse_statement, split_statements
from odradek.sql.language.syntax.statements import ControlQuery, CreateSource, Define, InsertValues, RefreshView, SetProperty, Statement
from odradek.sql.language.types.sql_types import Row
from odradek.sql.runtime.ddl.command import Command
from odradek.sql.runtime.ddl.commands import COMMAND_STATEMENTS, plan_command
from odradek.sql.runtime.ddl.replacing import switched
from odradek.sql.runtime.ddl.view_migrations import replan_cause
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan, view_plan_of
from odradek.sql.runtime.server.query_start import unstated_start
from odradek.streams.testing.driver import TestDriver, TopicRecord

# Queries that feed each other in a cycle would otherwise run forever.
MAX_RECORDS_PER_INPUT: Final = 100_000


@dataclass
class MemoryTopic:
    """All records are in one list, whatever partition count `info` reports."""

    info: TopicInfo = field(default_factory=lambda: TopicInfo(1, 1))
    records: list[TopicRecord] = field(default_factory=list)
    # The number of records that ASSERT statements have read.
    compared: int = 0


@dataclass
class RunningQuery:
    runnable: RunnableQuery | RunnableView
    driver: TestDriver
    # The topics of the query's sources, and the topic of its sink.
    inputs: tuple[str, ...]
    output: str | None
    uses_clock: bool = False


class MemoryEngine:
    """A query processes the records that are produced after its creation, each one completely and without a cache.

    A materialized view also processes the earlier records, and so does any other new query with `reads_existing`, as on a server.
    """

    def __init__(
        self,
        settings: Mapping[str, Any] | None = None,
        functions: Functions | None = None,
        now_ms: int = 0,
        registry: MemoryRegistry | None = None,
        *,
        reads_existing: bool = False,
    ) -> None:
        self._reads_existing = reads_existing
        self.settings = dict(settings or {})
        # As on a server, each statement adds its own dialect.
        self.functions = functions or Functions({name: value for name, value in self.settings.items() if name != DIALECT_SETTING})
        self.registry = registry or MemoryRegistry()
        self.formats = Formats(self.registry)
        self.now_ms = now_ms
        self.catalog = Catalog()
        self.topics: dict[str, MemoryTopic] = {}
        self.queries: dict[str, RunningQuery] = {}
        self.failures: list[ProcessingFailure] = []
        self._variables: dict[str, str] = {}
        self._query_count = 0

    @property
    def environment(self) -> Environment:
        return Environment(
            self.formats, self.functions, lambda name: self.topics[name].info if name in self.topics else None, dict(self.settings)
        )

    def parse(self, text: str | StatementText) -> Statement:
        return parse_statement(text, self._variables, self.catalog.types, script=True, dialect=Dialect.of(self.settings))

    def run(self, script: str) -> None:
        for piece in split_statements(script):
            self.execute(self.parse(piece))

    def execute(self, statement: Statement) -> None:
        if isinstance(statement, COMMAND_STATEMENTS):
            self._command(statement)
        elif isinstance(statement, InsertValues):
            for topic, key, value, timestamp in insert_records(statement, self.catalog, self.environment):
                self.produce(topic, key, value, self.now_ms if timestamp is None else timestamp)
        elif isinstance(statement, RefreshView):
            self.catalog.source(statement.name, statement.position)
        elif isinstance(statement, SetProperty):
            _assign(self.settings, statement.name, statement.value)
        elif isinstance(statement, Define):
            _assign(self._variables, statement.name.upper(), statement.value)
        elif isinstance(statement, ControlQuery) and statement.action == "TERMINATE":
            for query_id in list(self.queries) if statement.query_id is None else [statement.query_id.upper()]:
                if query_id not in self.queries:
                    raise SqlError(f"Unknown queryId: {query_id}", statement.position)
                self.catalog = self.catalog.without_query(query_id)
                self.queries.pop(query_id).driver.close()
        else:
            raise SqlError("This statement needs a server, so a test cannot contain it.", statement.position)

    def _command(self, statement: Statement, environment: Environment | None = None) -> None:
        properties = statement.properties if isinstance(statement, CreateSource) else {}
        if "KAFKA_TOPIC" in properties and "PARTITIONS" not in properties:
            self.topics.setdefault(str(properties["KAFKA_TOPIC"].value), MemoryTopic())
        command = plan_command(statement, statement.text, self.catalog, environment or self.environment, self._query_count)
        needs_backfill = self._needs_backfill(command)
        command.register_schemas(self.formats)
        self.catalog = command.catalog
        if (topic := command.create_topic) is not None:
            self.topics[topic.name] = MemoryTopic(TopicInfo(topic.partitions, topic.replicas or 1))
        for name, subjects in command.delete_topics.items():
            self.topics.pop(name, None)
            for subject in subjects:
                self.registry.delete_subject(subject)
        for query_id in command.stop:
            self.queries.pop(query_id).driver.close()
        if command.start is not None:
            self._query_count += command.start.id not in command.stop
            (self._replace_view if command.start.kind == "REPLACEMENT" else self._start)(command.start)
            if needs_backfill:
                self._backfill(command.start)

    def _needs_backfill(self, command: Command) -> bool:
        """Raises SqlError if the command starts a query that could repeat results, and must therefore state its start."""
        query = command.start
        if not self._reads_existing or query is None or query.id in command.stop or isinstance(query.plan, ViewQueryPlan):
            return False
        if (start := self.settings.get("auto.offset.reset")) is not None:
            return str(start).lower() == "earliest"
        sources = command.catalog.sources
        filled = [sources[name] for name in query.sources if sources[name].kind == "STREAM" and self._has_records(sources[name])]
        sink = None if query.sink is None else sources[query.sink]
        if filled and sink is not None and sink.kind == "STREAM" and (query.kind == "INSERT" or self._has_records(sink)):
            raise unstated_start(filled[0], sink)
        return True

    def _has_records(self, source: Source) -> bool:
        return source.topic in self.topics and bool(self.topics[source.topic].records)

    def _backfill(self, query: PersistentQuery) -> None:
        """Process the existing records in a server's order: preloaded tables first, and then by timestamp."""
        running = self.queries[query.id]
        preloaded = {table.topic for table in preloaded_tables(query.plan.root.walk())}
        sources = sorted((self.catalog.sources[name] for name in query.sources), key=lambda source: source.kind != "TABLE")
        first = [record for topic in sorted(preloaded) for record in self.topics[topic].records]
        timed = [self._timed_records(source) for source in sources if source.topic not in preloaded]
        for record in [*first, *(record for _, record in heapq.merge(*timed, key=itemgetter(0)))]:
            for result in self.pipe(running, record):
                self._deliver(result)

    def _timed_records(self, source: Source) -> list[tuple[int, TopicRecord]]:
        time_of = time_reader(source, self.formats)
        return [(time_of(record), record) for record in self.topics[source.topic].records]

    def _replace_view(self, query: PersistentQuery) -> None:
        """Backfill into an empty topic, and then write the difference to the real one."""
        sink = view_plan_of(query).sink
        topic, self.topics[sink.topic] = self.topics[sink.topic], MemoryTopic()
        try:
            self._start(query)
        finally:
            staged, self.topics[sink.topic] = self.topics[sink.topic], topic
        (previous,) = self.catalog.writers(sink.name)
        self.queries.pop(previous.id).driver.close()
        self.catalog = switched(self.catalog.without_query(previous.id), query)
        followers = [reader for reader in self.catalog.readers(sink.name) if replan_cause(reader, self.catalog)]
        for follower in followers:
            self.queries[follower.id].inputs = ()
        old, new = ({record.key: record.value for record in one.records} for one in (topic, staged))
        for key in sorted(old | new, key=lambda key: new.get(key) is not None):
            if old.get(key) != new.get(key):
                self.produce(sink.topic, key, new.get(key), self.now_ms)
        # One that also reads another follower may have been planned again since.
        for follower in followers:
            if follower.id in self.catalog.queries:
                environment = replace(self.environment, settings=follower.settings, replanned=follower.id)
                self._command(replace(view_plan_of(follower).statement, or_replace=True), environment)

    def _start(self, query: PersistentQuery) -> None:
        application_id = f"_confluent-ksql-{self.settings.get('ksql.service.id', 'default_')}query_{query.id}"
        environment = replace(self.environment, formats=self.formats.for_stored_query(query.defaults))
        if isinstance(query.plan, ViewQueryPlan):
            environment = replace(environment, settings=query.settings)
            view = replace(query.plan, partitions=1).build(application_id, {}, environment, log=self.failures.append)
            view.view.times.partition_counts = dict.fromkeys(query.plan.topics, 1)
            running = self.queries[query.id] = RunningQuery(
                view, view.app.test(start_time=self.now_ms), query.plan.topics, query.plan.sink.topic, query.plan.view.uses_clock
            )
            running.driver.advance(0)
            self._store_output(running)
            for record in (record for topic in running.inputs for record in self.topics[topic].records):
                self.pipe(running, record)
            return
        runnable = build(query.plan, application_id, {"statestore.cache.max.bytes": 0}, environment, log=self.failures.append)
        driver = runnable.app.test(start_time=self.now_ms)
        # A replaced query continues with its predecessor's state.
        for store, changelog in driver.task.sub_topology.changelogs.items():
            if changelog in self.topics:
                driver.task.restore(store, self.topics[changelog].records)
        inputs = tuple(self.catalog.sources[name].topic for name in query.sources)
        self.queries[query.id] = RunningQuery(runnable, driver, inputs, query.sink and self.catalog.sources[query.sink].topic)

    def rows(self, name: str) -> list[Row]:
        """Return the rows of a stream, or the current rows of a table or view."""
        source = self.catalog.source(name)
        records, indexes = self.topics[source.topic].records, list(map(source_columns(source).index, source.visible_columns))
        if source.value_format.is_debezium:
            changes = self.change_rows(source)
            versions = {repr(key): (stamp, tag, row) for key, row, stamp, tag in map(changes.read, records)}
            changes.warnings_of(versions.values())
            return [tuple(row[index] for index in indexes) for _, _, row in versions.values() if row is not None]
        read, read_key = record_reader(source, self.formats), key_reader(source, self.formats)
        latest = {repr(read_key(one.key, one.headers)) if source.kind == "TABLE" else one.offset: read(one) for one in records}
        return [tuple(row[index] for index in indexes) for row in latest.values() if row is not None]

    def change_rows(self, source: Source) -> ChangeRows:
        """Return a reader of a Debezium table that raises FormatError for a value that does not fit."""

        def fail(record: object, error: FormatError) -> None:
            raise error

        return ChangeRows(source, self.formats, [one.name for one in source.schema.columns], fail)

    def append(self, topic: str, key: bytes | None, value: bytes | None, timestamp: int, headers: Sequence[Header] = ()) -> TopicRecord:
        """Store a record without passing it to any query."""
        records = self.topics.setdefault(topic, MemoryTopic()).records
        records.append(TopicRecord(topic, 0, len(records), timestamp, key, value, headers))
        return records[-1]

    def produce(self, topic: str, key: bytes | None, value: bytes | None, timestamp: int, headers: Sequence[Header] = ()) -> None:
        """Store a record, and pass it and all of its results to the queries that read them."""
        self._deliver(self.append(topic, key, value, timestamp, headers))

    def _deliver(self, first: TopicRecord) -> None:
        waiting, count = deque([first]), 0
        while waiting:
            if (count := count + 1) > MAX_RECORDS_PER_INPUT:
                raise LimitExceeded(
                    f"One record produced more than {MAX_RECORDS_PER_INPUT} results.", hint="Check the queries for a cycle."
                )
            record = waiting.popleft()
            for query in self.queries.values():
                if record.topic in query.inputs:
                    waiting += self.pipe(query, record)

    def pipe(self, query: RunningQuery, record: TopicRecord) -> Iterable[TopicRecord]:
        """Pass a record to one query, store what the query writes, and return the records of its sink."""
        if query.uses_clock:
            # The NOW() of an INSERT reads the real clock, and the view must not take that for the future.
            query.driver.advance(timedelta(milliseconds=max(0, math.ceil(time.time() * 1_000) - query.driver.now_ms)))
        query.driver.send_raw(record.topic, record.value, key=record.key, timestamp=record.timestamp_ms, headers=record.headers)
        return self._store_output(query)

    def _store_output(self, query: RunningQuery) -> list[TopicRecord]:
        written = [each for topic in query.driver.written_topics() for each in query.driver.read_raw(topic)]
        stored = [self.append(each.topic, each.key, each.value, each.timestamp_ms, each.headers) for each in written]
        return [each for each in stored if each.topic == query.output]


def _assign(values: dict[str, Any], name: str, value: str | None) -> None:
    if value is None:
        values.pop(name, None)
    else:
        values[name] = value
