"""Tells a circuit when a transaction has changed one of its tables. It waits in a long fetch, so an idle source costs no polling.

This is only a hint. The follower decides what a version has, and the circuit also checks at intervals.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import cache
from typing import Final

from odradek.base.backoff import Backoff
from odradek.base.errors import OdradekError
from odradek.changes.commits.items import event_counts
from odradek.client import ConsumerRecord, TopicPartition
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.runtime.server.services import Services

_READING: Final[dict[str, object]] = {"isolation.level": "read_committed", "auto.offset.reset": "latest", "fetch.max.wait.ms": 5_000}
_RETRIES_S: Final = Backoff(0.1, 1.0)
# More records than this count as a change without being decoded, and the rest of their backlog is skipped.
_DECODED_MAX: Final = 200
# The transactions of this time share a fetch.
_PAUSE_S: Final = 0.05


async def watch_commits(services: Services, topic: str, tables: Callable[[], Collection[Source]], on_commit: Callable[[], None]) -> None:
    """`topic` is the source's transaction topic. Run this until it is cancelled."""
    for delay_s in _RETRIES_S.delays():
        # The follower reports an outage.
        with suppress(OdradekError, TimeoutError):
            if await services.cluster.partitions([topic]):
                await _watch(services, topic, tables, on_commit)
        await asyncio.sleep(delay_s)


async def _watch(services: Services, topic: str, tables: Callable[[], Collection[Source]], on_commit: Callable[[], None]) -> None:
    partition = TopicPartition(topic, 0)
    reader_of = cache(lambda format_name: services.formats.part_reader(FormatSpec(format_name), topic, False))

    def has_change(records: Sequence[ConsumerRecord], read_tables: Collection[Source]) -> bool:
        """This may block on the registry. A record that cannot be decoded counts as a change."""
        collections = {table.upstream.collection for table in read_tables if table.upstream is not None}
        if not collections:
            return False
        try:
            read = reader_of(next(iter(read_tables)).value_format.name)
            values = (read(record.value or b"", record.headers)[1] for record in records)
            return any(value["status"] != "BEGIN" and not collections.isdisjoint(event_counts(value)) for value in values)
        except OdradekError, AttributeError, KeyError, TypeError, ValueError:
            return True

    async with services.cluster.new_consumer(extra=_READING) as consumer:
        await consumer.assign([partition])
        await consumer.position(partition)
        on_commit()
        while True:
            records = await consumer.get_many(_DECODED_MAX)
            is_backlog = len(records) == _DECODED_MAX
            if is_backlog:
                await consumer.seek_to_end()
                await consumer.position(partition)
            if is_backlog or await asyncio.to_thread(has_change, records, tables()):
                on_commit()
            await asyncio.sleep(_PAUSE_S)
