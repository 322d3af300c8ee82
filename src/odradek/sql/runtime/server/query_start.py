"""Rejects a new persistent query if reading its existing records is right for some users and wrong for others."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Final, final

from odradek.base.sql_labels import sql_label
from odradek.client import ConsumerRecord
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.plan import Join, Read, Step
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.rows.source_rows import time_reader
from odradek.sql.runtime.server.cluster import Cluster

_POLL_S: Final = 0.05


@final
class QueryStart:
    """`exists` returns False for a topic that a trial has deleted or created, and that therefore counts as empty."""

    def __init__(self, cluster: Cluster, formats: Formats, catalog: Catalog, exists: Callable[[str], bool] | None = None) -> None:
        self._cluster, self._formats, self._catalog = cluster, formats, catalog
        self._exists = exists

    async def check(self, query: PersistentQuery, start: str | None) -> None:
        """`start` is `SqlSettings.persistent_start`. Raises SqlError and ClientError."""
        if query.kind not in ("CREATE_AS", "INSERT") or start == "latest":
            return
        if start is None:
            await self._check_replay(query)
        for step in query.plan.root.walk():
            if isinstance(step, Join) and step.right.shape.is_table and not step.left.shape.is_table:
                await self._check_order(step)

    async def _check_replay(self, query: PersistentQuery) -> None:
        """An earlier query may already have written the same results to a stream."""
        sink = self._catalog.sources[str(query.sink)]
        if sink.kind != "STREAM" or (query.kind != "INSERT" and not await self._first_records(sink.topic)):
            return
        for source in _sources(query.plan.root):
            if source.kind == "STREAM" and await self._first_records(source.topic):
                raise unstated_start(source, sink)

    async def _check_order(self, join: Join) -> None:
        tables = [source for source in _sources(join.right) if source.kind == "TABLE" and not self._has_decided(source)]
        if not tables:
            return
        streams = [source for source in _sources(join.left) if source.kind == "STREAM"]
        if (stream_start_ms := await self._start_ms(streams)) is None:
            return
        for table in tables:
            if not await self._is_complete_at(table, stream_start_ms):
                name = sql_label(table.name)
                raise SqlError(
                    f"The stream {sql_label(streams[0].name)} starts before the table {name} has its current rows, "
                    f"so its oldest records would miss them.",
                    hint=f"If the rows also apply to older records, as reference data does, define {name} WITH (PRELOAD = TRUE). "
                    "If a row applies only from its own time, as a price does, state PRELOAD = FALSE. "
                    "Use CREATE OR REPLACE TABLE, or drop the table and create it again. "
                    "To join only new records, run SET 'auto.offset.reset' = 'latest'; before the statement.",
                )

    def _has_decided(self, table: Source) -> bool:
        if table.states_preload or table.is_preloaded:
            return True
        origins = self._origins([table])
        return table.is_derived and all(source.states_preload for source in origins)

    def _origins(self, sources: Iterable[Source]) -> list[Source]:
        """The sources that no running query derives, among these and their inputs. A query may not have written its results yet."""
        names = list(dict.fromkeys(source.name for source in sources))
        for name in names:
            for writer in self._catalog.writers(name):
                names += [parent for parent in writer.sources if parent not in names and parent in self._catalog.sources]
        found = [self._catalog.sources[name] for name in names]
        return [source for source in found if not (source.is_derived and self._catalog.writers(source.name))]

    async def _is_complete_at(self, table: Source, time_ms: int) -> bool:
        """Whether a table has records, and none after that time. Only then does PRELOAD make no difference."""
        filled = [source for source in self._origins([table]) if await self._first_records(source.topic)]
        for source in filled:
            if await self._may_change_after(source, time_ms):
                return False
        return bool(filled)

    async def _may_change_after(self, source: Source, time_ms: int) -> bool:
        """The broker cannot search a TIMESTAMP column, so such a topic is read, and counts as changed if that takes too long."""
        cluster = self._cluster
        ends = await cluster.poll_stable_offsets(await cluster.partitions([source.topic]))
        async with cluster.new_consumer() as consumer:
            await consumer.assign(sorted(ends))
            await consumer.seek_to_time(time_ms + 1 if source.timestamp is None else 0)
            with suppress(TimeoutError):
                async with asyncio.timeout(cluster.timeout_s):
                    while any(consumer.positions().get(partition, 0) < end for partition, end in ends.items()):
                        records = await consumer.get_many(timeout_s=_POLL_S)
                        if records and max(await asyncio.to_thread(self._times_ms, source, records)) > time_ms:
                            return True
                    return False
        return True

    async def _start_ms(self, streams: Iterable[Source]) -> int | None:
        """The lowest ROWTIME among the first records of all partitions, or None if they are empty."""
        times_ms: list[int] = []
        for source in self._origins(streams):
            if source.kind == "STREAM" and (records := await self._first_records(source.topic)):
                times_ms += await asyncio.to_thread(self._times_ms, source, records)
        return min(times_ms, default=None)

    def _times_ms(self, source: Source, records: list[ConsumerRecord]) -> list[int]:
        return list(map(time_reader(source, self._formats), records))

    async def _first_records(self, topic: str) -> list[ConsumerRecord]:
        cluster = self._cluster
        if self._exists is not None and not await asyncio.to_thread(self._exists, topic):
            return []
        if not (partitions := await cluster.partitions([topic])):
            return []
        starts, ends = await cluster.start_offsets(partitions), await cluster.poll_stable_offsets(partitions)
        waiting = {partition for partition in partitions if ends[partition] > starts[partition]}
        first: dict[int, ConsumerRecord] = {}
        if waiting:
            async with asyncio.timeout(cluster.timeout_s), cluster.new_consumer() as consumer:
                await consumer.assign(sorted(waiting))
                while waiting:
                    for record in await consumer.get_many(timeout_s=_POLL_S):
                        first.setdefault(record.partition, record)
                    positions = consumer.positions()
                    done = {each for each in waiting if each.partition in first or positions.get(each, 0) >= ends[each]}
                    consumer.pause(done)
                    waiting -= done
        return list(first.values())


def unstated_start(stream: Source, sink: Source) -> SqlError:
    return SqlError(
        f"The query must state where it starts. The stream {sql_label(stream.name)} already has records, and their results "
        f"may already be in {sql_label(sink.name)}.",
        hint="To process the existing records, run SET 'auto.offset.reset' = 'earliest'; before the statement. "
        "To process only new ones, set it to 'latest'.",
    )


def _sources(root: Step) -> Iterator[Source]:
    return (step.source for step in root.walk() if isinstance(step, Read))
