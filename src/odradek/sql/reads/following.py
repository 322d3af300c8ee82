"""EMIT CHANGES over a materialized view or a Debezium table: its current rows, and then each committed change.

If the result has the source's key, an update is the new row and a removal is a tombstone, as for any table. Otherwise a reader could not
match them with earlier rows, so each row has a ROWWEIGHT of 1 or -1. The rows that the reader has are kept in a temporary database.
"""

from __future__ import annotations

import asyncio
import pickle
import sqlite3
import sys
from collections import Counter
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import aclosing, closing, suppress
from dataclasses import replace
from typing import Final, final

from odradek.base.identifiers import LATEST_TIMESTAMP
from odradek.changes.order import PARTITION, supersedes
from odradek.client import ClientError, ConsumerRecord, TopicPartition
from odradek.sql.adhoc.run import picker
from odradek.sql.binder import tree
from odradek.sql.binder.semantics import semantics_of
from odradek.sql.catalog.catalog import Catalog
from odradek.sql.catalog.model import Source
from odradek.sql.codegen.writer import failing
from odradek.sql.errors import FormatError, LimitExceeded, SqlError
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.functions.registry import Functions
from odradek.sql.planner.queries import plan_source_table
from odradek.sql.reads.bound_queries import bind_query
from odradek.sql.reads.ksqldb_statements import for_binder, ksqldb_source, ksqldb_table, result_columns
from odradek.sql.reads.projection import Projection, combined
from odradek.sql.reads.push import IDLE_S, LIMIT_REACHED, QUERY_COMPLETED
from odradek.sql.results import Rows, Tombstone
from odradek.sql.rows.change_rows import ChangeRow, ChangeRows
from odradek.sql.rows.source_rows import key_reader, record_reader, source_columns
from odradek.sql.server.cluster import as_sql_errors
from odradek.sql.server.permissions import Permissions
from odradek.sql.server.services import Services
from odradek.sql.server.settings import PUSH_STATE_BYTES, SqlSettings
from odradek.sql.syntax.expressions import ColumnRef
from odradek.sql.syntax.queries import Query, Select, SelectExpression
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import INTEGER, Row

_WEIGHT: Final = "ROWWEIGHT"
_BATCH_ROWS: Final = 500
PARTITIONS_CHECK_S: Final = 10.0
_PAGE_BYTES: Final = 4096
_SNAPSHOT_POLL_S: Final = 0.02


@final
class Follower:
    """Has the interface of `PushQuery`, but runs no topology."""

    query = None

    def __init__(
        self,
        services: Services,
        permissions: Permissions,
        select: Select,
        source: Source,
        settings: SqlSettings,
        functions: Functions,
        query_id: str,
    ) -> None:
        self._services, self._source, self._settings = services, source, settings
        self._permissions = permissions
        self._problems: set[str] = set()
        select, weight = _without_weight(select, source)
        select = for_binder(select, source, functions)
        bound = bind_query(select, lambda _: ksqldb_table(source), functions, is_three_valued=True).query
        assert isinstance(bound, tree.Select)
        columns = [Column(column.name, column.type, label=column.label) for column in result_columns(select, bound, source, functions)]
        on_error = failing(self._on_error) if semantics_of(functions).errors_end_query else self._on_error
        projection = Projection(bound, source, functions, on_error)
        self._project = projection.project
        where = combined(bound.where)
        self._matches = None if where is None else projection.compile_filter(where)
        keys = set(range(len(source.schema.keys)))
        selected = projection.selected_positions
        self._is_key = [position in keys for position in selected]
        self._weight = weight or (None if keys < set(selected) else (len(selected), _WEIGHT))
        if self._weight is not None:
            columns.insert(self._weight[0], Column(self._weight[1], INTEGER))
        used = projection.used_names([*bound.outputs, *bound.where])
        self._captured: ChangeRows | None = None
        self._partitions_due_s = 0.0
        self._tag_counts = Counter[str]()
        self._counts_until: dict[tuple[str, int], int] = {}
        if source.value_format.is_debezium:
            self._captured = ChangeRows(source, permissions.formats, used, lambda record, error: None)
        else:
            self._read, self._read_key = record_reader(source, permissions.formats, used), key_reader(source, permissions.formats)
        self._as_stored = picker(list(map(source_columns(source).index, projection.stored_columns)))
        self.plan = replace(plan_source_table(source), columns=tuple(columns))
        self._batches = self._limited(select.limit)
        self.rows = Rows(columns, self._batches, query_id, is_push=True)
        self.rows.final_message = QUERY_COMPLETED

    async def start(self) -> Rows:
        """Return once the end of the snapshot is fixed."""
        await anext(self._batches)
        return self.rows

    def _on_error(self, message: str, cause: BaseException, row: Row) -> None:
        self._warn_once("An expression may be wrong or NULL", message, None if isinstance(cause, Warning) else INCOMPLETE)

    def _warn_once(self, what: str, detail: str, sqlstate: str | None = INCOMPLETE) -> None:
        if what not in self._problems:
            self._problems.add(what)
            self.rows.report([Finding(f"{what}: {detail}", sqlstate)])

    async def _limited(self, left: int | None) -> AsyncGenerator[list[Row], None]:
        bytes_max = self._settings[PUSH_STATE_BYTES]
        try:
            with as_sql_errors(), closing(sqlite3.connect("")) as database:
                database.executescript(
                    f"PRAGMA page_size={_PAGE_BYTES}; PRAGMA max_page_count={bytes_max // _PAGE_BYTES + 1}; PRAGMA journal_mode=OFF;"
                    "CREATE TABLE sent (key TEXT PRIMARY KEY, time_ms INTEGER, position INTEGER, partition INTEGER, tag TEXT, row BLOB)"
                )
                async with aclosing(self._changes(database)) as batches:
                    async for rows in batches:
                        yield rows[:left]
                        if left is not None and (left := left - len(rows)) <= 0:
                            self.rows.final_message = LIMIT_REACHED
                            return
                        await asyncio.sleep(0)
        except sqlite3.OperationalError as error:
            message = f"The state of the push query cannot be stored: {error}. Its limit is {bytes_max} bytes ({PUSH_STATE_BYTES.name})."
            raise LimitExceeded(message, hint=f"Select fewer rows, or consume the topic {self._source.topic}.") from error

    async def _changes(self, database: sqlite3.Connection) -> AsyncGenerator[list[Row], None]:
        cluster, settings = self._services.cluster, self._settings
        partitions = await cluster.existing_partitions([self._source.topic], self._permissions.sees_topic)
        self.rows.report(await cluster.table_findings([self._source], partitions))
        async with cluster.new_consumer(settings) as consumer:
            consumer.track_history()
            await consumer.assign(partitions)
            ends, later = await consumer.offsets_at(LATEST_TIMESTAMP, partitions), list[ConsumerRecord]()
            yield []
            while len(done := [one for one, position in consumer.positions().items() if position >= ends[one]]) < len(ends):
                consumer.pause(done)
                snapshot: list[ConsumerRecord] = []
                for record in await consumer.get_many(_BATCH_ROWS, timeout_s=_SNAPSHOT_POLL_S):
                    (snapshot if record.offset < ends[TopicPartition(record.topic, record.partition)] else later).append(record)
                await self._apply(database, snapshot)
                yield []
            consumer.resume(partitions)
            self._check_copy(database)
            if not (settings.starts_at_latest and "auto.offset.reset" in settings.given):
                cursor = database.execute("SELECT row FROM sent WHERE row IS NOT NULL")
                while found := cursor.fetchmany(_BATCH_ROWS):
                    yield [row for (data,) in found for row in self._shown(None, pickle.loads(data))]
            while True:
                if changes := await self._apply(database, later):
                    self._check_copy(database)
                yield [row for change in changes for row in self._shown(*change)]
                later = await consumer.get_many(_BATCH_ROWS, timeout_s=IDLE_S)
                await self._check_source()
                await self._check_partitions(len(partitions))

    async def _check_partitions(self, count: int) -> None:
        if self._captured is not None and (now_s := asyncio.get_running_loop().time()) >= self._partitions_due_s:
            self._partitions_due_s = now_s + PARTITIONS_CHECK_S
            # The query outlasts an outage of the brokers.
            with suppress(ClientError):
                if len(await self._services.cluster.partitions([self._source.topic])) > count:
                    self._warn_once("The topic has gained partitions, whose changes are missing", "run the query again.")

    async def _check_source(self) -> None:
        """A view that has failed or was dropped must not look merely idle."""
        source, current = self._source, self._services.state.catalog.sources.get(self._source.name)
        if current is None or current.topic != source.topic:
            raise SqlError(f"The {source.noun} {source.name} was dropped{' or renamed' if source.view else ''}.")
        if source.view and not set(source.schema.columns) <= set(current.schema.columns):
            raise SqlError(f"The view {source.name} was replaced, and its columns have changed.", hint="Run the query again.")

    def _check_copy(self, database: sqlite3.Connection) -> None:
        def count_until(version_id: str, time_ms: int) -> int:
            query = "SELECT COUNT(*) FROM sent WHERE tag LIKE ? AND time_ms <= ?"
            # A warning appears once, so an outdated count does no harm.
            if (version_id, time_ms) not in self._counts_until:
                self._counts_until[version_id, time_ms] = database.execute(query, [f"{version_id or '_'}%", time_ms]).fetchone()[0]
            return self._counts_until[version_id, time_ms]

        if self._captured is not None:
            self.rows.report([Finding(text, INCOMPLETE) for text in self._captured.warnings(+self._tag_counts, count_until)])

    async def _apply(self, database: sqlite3.Connection, records: Sequence[ConsumerRecord]) -> list[tuple[Row | None, Row | None]]:
        """Return the result row of each record's key before and after it."""
        results: list[ChangeRow | None] = []
        await self._permissions.thread.in_slices(lambda chunk: results.extend(map(self._evaluate, chunk)), records, self.rows.check_running)
        return [self._store(database, one) for one in results if one is not None]

    def _read_change(self, record: ConsumerRecord) -> ChangeRow:
        if self._captured is not None:
            return self._captured.read(record)
        if record.key is None:
            raise FormatError("a table's record needs a key")
        return self._read_key(record.key, record.headers), self._read(record), (record.timestamp_ms, 0, record.partition, record.offset), ""

    def _evaluate(self, record: ConsumerRecord) -> ChangeRow | None:
        try:
            key, row, stamp, tag = self._read_change(record)
        except FormatError as error:
            self._warn_once("At least one record could not be processed", error.message)
            return None
        row = row and self._as_stored(row)
        return key, self._project(row) if row and (self._matches is None or self._matches(row)) else None, stamp, tag

    def _store(self, database: sqlite3.Connection, change: ChangeRow) -> tuple[Row | None, Row | None]:
        _, new, stamp, tag = change
        key, partition = repr(change[0]), stamp[PARTITION]
        old = database.execute("SELECT time_ms, position, partition, tag, row FROM sent WHERE key = ?", [key]).fetchone()
        if self._captured is not None:
            if old is not None and not supersedes(stamp, old):
                return None, None
            self._tag_counts[tag] += bool(tag)
            if old is not None:
                self._tag_counts[old[3]] -= bool(old[3])
        elif old is not None and old[PARTITION] != partition:
            self._warn_once("A key is in several partitions, so its changes may be out of order", key)
        # A Debezium table also keeps the keys that the reader does not have, for their stamps and tags.
        if new is None and self._captured is None:
            database.execute("DELETE FROM sent WHERE key = ?", [key])
        else:
            database.execute(
                "REPLACE INTO sent VALUES (?, ?, ?, ?, ?, ?)", [key, *stamp[:3], tag, None if new is None else pickle.dumps(new)]
            )
        return old and old[-1] and pickle.loads(old[-1]), new

    def _shown(self, old: Row | None, new: Row | None) -> Iterator[Row]:
        if old == new:
            return
        if self._weight is not None:
            index = self._weight[0]
            yield from ((*row[:index], weight, *row[index:]) for row, weight in ((old, -1), (new, 1)) if row is not None)
        elif new is not None:
            yield new
        elif old is not None:
            yield Tombstone(value if is_key else None for value, is_key in zip(old, self._is_key, strict=True))


def with_weight(query: Query, catalog: Catalog, functions: Functions) -> Query:
    """Add ROWWEIGHT to a query that a follower answers, for a protocol that cannot show tombstones."""
    source = ksqldb_source(query, catalog, functions) if query.emit == "CHANGES" else None
    if source is None or not source.is_view_or_captured or not isinstance(query, Select) or _without_weight(query, source)[1]:
        return query
    return replace(query, items=(*query.items, SelectExpression(ColumnRef(_WEIGHT))))


def _without_weight(select: Select, source: Source) -> tuple[Select, tuple[int, str] | None]:
    """Remove ROWWEIGHT from the start or the end of the SELECT list. Return the index at which to insert it, and its name."""
    for item, rest, index in ((select.items[0], select.items[1:], 0), (select.items[-1], select.items[:-1], sys.maxsize)):
        if isinstance(item, SelectExpression) and item.expression == ColumnRef(_WEIGHT) and source.schema.column(_WEIGHT) is None:
            return replace(select, items=rest), (index, item.alias or _WEIGHT)
    return select, None
