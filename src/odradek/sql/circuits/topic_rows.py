"""Reads a view's topic from a thread: to compare it with the view's rows, or to load those while the view cannot compute them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterator, Mapping
from concurrent.futures import wait
from contextlib import suppress
from typing import Final

from odradek.client import ConsumerRecord, TopicPartition
from odradek.sql.circuits.circuit_view import CircuitView
from odradek.sql.circuits.threads import Cancellation
from odradek.sql.copies.table_snapshot import TableSnapshot
from odradek.sql.errors import FormatError
from odradek.sql.rows.source_rows import key_reader
from odradek.sql.server.cluster import Cluster
from odradek.sql.server.services import Services
from odradek.sql.types.sql_types import Row

_PAGE_RECORDS: Final = 10_000
_POLL_S: Final = 0.1
_READING: Final[dict[str, object]] = {"isolation.level": "read_committed", "fetch.max.wait.ms": 100}


def record_pages(services: Services, ends: Mapping[TopicPartition, int], cancellation: Cancellation) -> Iterator[list[ConsumerRecord]]:
    """Yield the committed records of these partitions, at least up to the offsets. This waits for open transactions."""
    pages = _read(services.cluster, ends)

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


async def _read(cluster: Cluster, ends: Mapping[TopicPartition, int]) -> AsyncGenerator[list[ConsumerRecord], None]:
    async with cluster.new_consumer(extra=_READING) as consumer:
        consumer.track_history()
        await consumer.assign(ends)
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

    def rows_of(records: list[ConsumerRecord]) -> list[tuple[Row, Row | None, int]]:
        rows = []
        for record in records:
            # A later record has replaced one with the types of an earlier query.
            with suppress(FormatError):
                values = None if record.value is None else read_value(record.value, record.headers)
                rows.append((read_key(record.key, record.headers), values, record.timestamp_ms))
        return rows

    return view.work.load(sink, map(rows_of, record_pages(services, ends, view.work.cancellation)))
