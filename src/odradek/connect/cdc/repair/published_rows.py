"""Counts the rows of a table without a primary key in its topic, so that a restart or a dropped partition does not read the table."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import closing
from typing import Any, Final, final

from odradek.changes.catalog import ROW_KEY
from odradek.changes.order import log_position
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.connect.cdc.repair.range_filter import RangeFilter
from odradek.connect.cdc.repair.row_keys import RowCounts
from odradek.connect.cdc.repair.stored_events import StoredEvents
from odradek.connect.cdc.repair.topics import TopicInfo, Topics, next_records
from odradek.services.upstream.latest_records import LatestRecords

_BATCH_ROWS: Final = 4_096


class CountsUnknown(Exception):
    """The rows must be counted in the database."""


@final
class PublishedRows:
    """After a crash, the stream repeats changes that the topic has. Those include the last event of some partition."""

    def __init__(self, topics: Topics, topic: TopicInfo, events: StoredEvents) -> None:
        self._topics, self._topic, self._events = topics, topic, events
        self._last_events: list[Mapping[str, Any]] = []

    async def add_to(self, counts: RowCounts, omitted: RangeFilter) -> None:
        """The table's changes must be withheld. Raises CountsUnknown."""
        ends = await self._topics.ends(self._topic)
        tails = {partition.partition: deque[ConsumerRecord](maxlen=2) for partition in ends}
        with closing(LatestRecords()) as latest:
            async with self._topics.reader(dict.fromkeys(ends, 0)) as consumer:
                while records := await next_records(consumer, ends):
                    latest.append([self._entry(record, omitted) for record in records])
                    for record in records:
                        tails[record.partition].append(record)
            self._last_events = [self._last_event(tails[partition.partition], end) for partition, end in ends.items() if end]
            await asyncio.to_thread(latest.compact)
            for keys in latest.values(_BATCH_ROWS):
                if not all(keys):
                    raise CountsUnknown
                counts.add_published(keys)
                await asyncio.sleep(0)

    def _entry(self, record: ConsumerRecord, omitted: RangeFilter) -> tuple[bytes, int, int, int, str, str | None]:
        """Its value is the row key. The bytes of the record keys sort nearly like those, which makes counting them fast."""
        identity = (record.key or b"") + record.partition.to_bytes(4), 0, record.offset, record.partition, ""
        if record.key is None or record.value is None or (omitted.fields and omitted.includes(self._events.row(record))):
            return *identity, None
        return *identity, self._events.key_values(record.key, record.headers).get(ROW_KEY, "")

    def _last_event(self, tail: Sequence[ConsumerRecord], end: int) -> Mapping[str, Any]:
        """Compaction may have removed it. A transaction marker takes one offset, and a delete with its tombstone takes two."""
        if not tail or tail[-1].offset < end - 2:
            raise CountsUnknown
        is_delete = tail[-1].value is None
        record = tail[0] if is_delete else tail[-1]
        event = self._events.event(record)
        if not event or is_delete != (event["op"] == "d") or tail[-1].offset - record.offset > 1:
            raise CountsUnknown
        return event

    def check_new(self, source: Mapping[str, Any]) -> None:
        """Raises CountsUnknown if the change with this `source` may be in the topic."""
        if any(_may_repeat(source, event) for event in self._last_events):
            raise CountsUnknown


def _may_repeat(source: Mapping[str, Any], event: Mapping[str, Any]) -> bool:
    position, published = log_position(source), log_position(event["source"])
    if position is None or published is None:
        return True
    # A repair's row has the position of the next change, and only a repair sends updates.
    # In PostgreSQL, the positions of transactions overlap.
    has_same_gtid = source.get("gtid") is not None and source["gtid"] == event["source"]["gtid"]
    return has_same_gtid or (position == published and event["op"] not in ("r", "u")) or ("file" in source and position < published)
