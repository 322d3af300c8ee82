"""Reads a view's topic from a thread: to compare it with the view's rows, or to load those while the view cannot compute them."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import wait
from contextlib import closing
from typing import Final, TypeAlias

from odradek.client import ConsumerRecord, TopicPartition
from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.errors import FormatError, SqlError
from odradek.sql.language.rows.source_rows import key_reader
from odradek.sql.language.types.sql_types import Row
from odradek.sql.runtime.circuits.circuit_view import CircuitView
from odradek.sql.runtime.circuits.threads import Cancellation
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.services import Services

# A key, its values or None for a deletion, and a timestamp.
_TopicRow: TypeAlias = tuple[Row, Row | None, int]

_PAGE_RECORDS: Final = 10_000
_POLL_S: Final = 0.1
_READING: Final[dict[str, object]] = {"isolation.level": "read_committed", "fetch.max.wait.ms": 100}


def record_pages(
    services: Services, ends: Mapping[TopicPartition, int], cancellation: Cancellation, starts: Mapping[TopicPartition, int] | None = None
) -> Iterator[list[ConsumerRecord]]:
    """Yield the committed records of these partitions, at least up to the offsets. This waits for open transactions."""
    pages = _read(services.cluster, starts or {}, ends)

    async def next_page() -> list[ConsumerRecord] | None:
        return await anext(pages, None)

    while True:
        reading = asyncio.run_coroutine_threadsafe(next_page(), services.loop)
        while not wait([reading], _POLL_S).done and not cancellation.is_due:
            pass
        # A generator that is left suspended is closed by the event loop.
        reading.cancel()
        cancellation.offer_pause()
        page = reading.result()
        if page is None:
            return
        yield page


async def _read(
    cluster: Cluster, starts: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int]
) -> AsyncGenerator[list[ConsumerRecord]]:
    async with cluster.new_consumer(extra=_READING) as consumer:
        consumer.track_history()
        await consumer.assign(ends)
        for partition, start in starts.items():
            consumer.seek(partition, start)
        while any(consumer.positions().get(partition, 0) < end for partition, end in ends.items()):
            yield await consumer.get_many(_PAGE_RECORDS, timeout_s=_POLL_S)


def load_topic(services: Services, view: CircuitView) -> TableSnapshot | None:
    """Return None if the view has never been published. Raises SqlError, ClientError and the errors of the registry."""
    sink, cluster = view.sink, services.cluster
    ends = services.blocking(cluster.end_offsets(services.blocking(cluster.partitions([sink.topic]))))
    if not any(ends.values()) and not view.was_published:
        return None
    read_key = key_reader(sink, services.formats)
    read_value = services.formats.reader(sink.value_format, sink.schema.values, sink.topic, False)

    def row_of(record: ConsumerRecord) -> _TopicRow:
        values = None if record.value is None else read_value(record.value, record.headers)
        return read_key(record.key, record.headers), values, record.timestamp_ms

    return view.work.load(sink, decoded_pages(record_pages(services, ends, view.work.cancellation), row_of, sink.topic))


def decoded_pages(
    pages: Iterable[Sequence[ConsumerRecord]], row_of: Callable[[ConsumerRecord], _TopicRow], topic: str
) -> Iterator[list[_TopicRow]]:
    """A record may have the types of an earlier query. Raises SqlError at the end, unless a later record has replaced each such one."""
    with closing(sqlite3.connect("")) as database:
        database.executescript("PRAGMA journal_mode=OFF; CREATE TABLE unreadable (key BLOB PRIMARY KEY) WITHOUT ROWID")
        has_skipped = False
        for records in pages:
            rows = []
            for record in records:
                is_unreadable = False
                try:
                    rows.append(row_of(record))
                except FormatError:
                    is_unreadable = record.value is not None
                if is_unreadable:
                    has_skipped = True
                    database.execute("INSERT OR IGNORE INTO unreadable VALUES (?)", [record.key or b""])
                elif has_skipped:
                    database.execute("DELETE FROM unreadable WHERE key = ?", [record.key or b""])
            yield rows
        (count,) = database.execute("SELECT count(*) FROM unreadable").fetchone()
    if count:
        raise SqlError(
            f"Its rows cannot be loaded from its topic {topic}, which has unreadable records for {count:,} keys.",
            hint="The view repairs its topic when it runs again.",
        )
