"""EMIT CHANGES over a materialized view or a Debezium table: its current rows, and then each committed change.

If the result has the source's key, an update is the new row and a removal is a tombstone, as for any table. Otherwise a reader could not
match them with earlier rows, so each row has a ROWWEIGHT of 1 or -1. The rows that the reader has are kept in a temporary database.
The topic's history is no part of the result, so `current_rows` replaces a long one.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import Final, final

from odradek.client import ClientError, ConsumerRecord, TopicPartition
from odradek.sql.engines.streaming.queries import plan_source_table
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.skips import short_topic_id
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.rows.change_rows import ChangeRow
from odradek.sql.language.syntax.expressions import ColumnRef
from odradek.sql.language.syntax.queries import Query, Select, SelectExpression
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import INTEGER, Row
from odradek.sql.results import Rows, Tombstone
from odradek.sql.runtime.followed.change_feed import ChangeFeed
from odradek.sql.runtime.followed.versions import Version
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import PUSH_STATE_BYTES, SqlSettings
from odradek.sql.serving.reads.followers.current_rows import HISTORY_FOR_SNAPSHOT, CurrentRows
from odradek.sql.serving.reads.followers.followed_rows import BATCH_ROWS, FollowedRows, open_topic
from odradek.sql.serving.reads.followers.published_rows import PublishedRows, become_stable
from odradek.sql.serving.reads.ksqldb_statements import ksqldb_source
from odradek.sql.serving.reads.push import IDLE_S, LIMIT_REACHED, QUERY_COMPLETED

_WEIGHT: Final = "ROWWEIGHT"
PARTITIONS_CHECK_S: Final = 10.0
_SNAPSHOT_POLL_S: Final = 0.02


@final
class Follower:
    """Has the interface of `PushQuery`, but runs no topology."""

    query = None

    def __init__(
        self,
        services: Services,
        current_rows: CurrentRows,
        permissions: Permissions,
        select: Select,
        source: Source,
        settings: SqlSettings,
        functions: Functions,
        query_id: str,
    ) -> None:
        self._services, self._source, self._settings = services, source, settings
        self._current_rows = current_rows
        self._permissions = permissions
        select, weight = _without_weight(select, source)
        self._followed = FollowedRows(select, source, permissions.formats, functions, lambda findings: self.rows.report(findings))
        columns = list(self._followed.columns)
        keys = set(range(len(source.schema.keys)))
        selected = self._followed.selected_positions
        self._is_key = [position in keys for position in selected]
        self._weight = weight or (None if keys < set(selected) else (len(selected), _WEIGHT))
        if self._weight is not None:
            columns.insert(self._weight[0], Column(self._weight[1], INTEGER))
        self._partitions_due_s = 0.0
        self.plan = replace(plan_source_table(source), columns=tuple(columns))
        self._batches = self._limited(select.limit)
        self.rows: Rows = Rows(columns, self._batches, query_id, is_push=True)
        self.rows.final_message = QUERY_COMPLETED

    async def start(self) -> Rows:
        """Return once the end of the snapshot is fixed."""
        await anext(self._batches)
        return self.rows

    async def _limited(self, left: int | None) -> AsyncGenerator[list[Row]]:
        with as_sql_errors(), self._followed.storage(self._settings[PUSH_STATE_BYTES]):
            async with aclosing(self._changes()) as batches:
                async for rows in batches:
                    yield rows[:left]
                    if left is not None and (left := left - len(rows)) <= 0:
                        self.rows.final_message = LIMIT_REACHED
                        return
                    await asyncio.sleep(0)

    async def _changes(self) -> AsyncGenerator[list[Row]]:
        cluster, settings = self._services.cluster, self._settings
        partitions = await cluster.existing_partitions([self._source.topic], self._permissions.sees_topic)
        self._followed.topic_id = short_topic_id((await cluster.topic_ids([self._source.topic])).get(self._source.topic))
        self.rows.report(await cluster.table_findings([self._source], partitions))
        # These come first, because they must not include a change after the end of the snapshot.
        published = await self._published_rows(sorted(partitions))
        copied = await self._current_rows.of_table(self._source, partitions, HISTORY_FOR_SNAPSHOT)
        async with open_topic(cluster.new_consumer(settings), partitions) as (consumer, _, ends):
            later: list[ConsumerRecord] = []
            if published is not None or copied is not None:
                consumer.pause(partitions)
            yield []
            if published is not None:
                for records in published.pages:
                    await self._apply(records)
                    yield []
                for partition, end in zip(sorted(partitions), published.ends, strict=True):
                    consumer.seek(partition, end)
            if copied is not None:
                async with aclosing(self._apply_latest_records(*copied)) as steps:
                    async for _ in steps:
                        yield []
                for partition in copied.feed.offsets.keys() & partitions:
                    consumer.seek(partition, copied.feed.offsets[partition])
            # A spool or a version would keep its files while the query runs.
            del published, copied
            consumer.resume(partitions)
            while len(done := [partition for partition, offset in consumer.positions().items() if offset >= ends[partition]]) < len(ends):
                consumer.pause(done)
                snapshot: list[ConsumerRecord] = []
                for record in await consumer.get_many(BATCH_ROWS, timeout_s=_SNAPSHOT_POLL_S):
                    (snapshot if record.offset < ends[TopicPartition(record.topic, record.partition)] else later).append(record)
                await self._apply(snapshot)
                yield []
            consumer.resume(partitions)
            self.rows.report(self._followed.differences())
            if not (settings.starts_at_latest and "auto.offset.reset" in settings.given):
                for page in self._followed.pages():
                    yield [row for current in page for row in self._shown(None, current)]
            while True:
                if changes := await self._apply(later):
                    self.rows.report(self._followed.differences())
                yield [row for change in changes for row in self._shown(*change)]
                later = await consumer.get_many(BATCH_ROWS, timeout_s=IDLE_S)
                await self._check_source()
                await self._check_partitions(len(partitions))

    async def _published_rows(self, partitions: Sequence[TopicPartition]) -> PublishedRows | None:
        """Only the topic has the timestamps of a view's rows."""
        if self._source.view is None or self._followed.uses_pseudo_columns:
            return None
        published = await self._current_rows.of_view(self._source, partitions, HISTORY_FOR_SNAPSHOT)
        return published if published is not None and await become_stable(self._services, partitions, published.floor) else None

    async def _apply_latest_records(self, feed: ChangeFeed, version: Version) -> AsyncGenerator[None]:
        """Unlike the feed, the consumer outlasts an outage of the brokers, so it reads whatever is left."""
        with suppress(ClientError, TimeoutError):
            async with aclosing(feed.latest_records(version)) as pages:
                async for records in pages:
                    await self._apply(records)
                    yield

    async def _check_partitions(self, count: int) -> None:
        if self._source.value_format.is_debezium and (now_s := asyncio.get_running_loop().time()) >= self._partitions_due_s:
            self._partitions_due_s = now_s + PARTITIONS_CHECK_S
            # The query outlasts an outage of the brokers.
            with suppress(ClientError):
                if len(await self._services.cluster.partitions([self._source.topic])) > count:
                    self._followed.warn_once("The topic has gained partitions, whose changes are missing", "run the query again.")

    async def _check_source(self) -> None:
        """A view that has failed or was dropped must not look merely idle."""
        source, current = self._source, self._services.state.catalog.sources.get(self._source.name)
        if current is not None and source.topic in current.other_topics:
            raise SqlError(f"The view {source.name} was replaced, and has moved to another topic.", hint="Run the query again.")
        if current is None or current.topic != source.topic:
            raise SqlError(f"The {source.noun} {source.name} was dropped{' or renamed' if source.view else ''}.")
        if source.view and not set(source.schema.columns) <= set(current.schema.columns):
            raise SqlError(f"The view {source.name} was replaced, and its columns have changed.", hint="Run the query again.")

    async def _apply(self, records: Sequence[ConsumerRecord]) -> list[tuple[Row | None, Row | None]]:
        """Return the result row of each record's key before and after it."""
        changes: list[ChangeRow | None] = []
        evaluate = self._followed.evaluate
        await self._permissions.thread.in_slices(lambda chunk: changes.extend(map(evaluate, chunk)), records, self.rows.check_running)
        return [self._followed.store(change) for change in changes if change is not None]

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
