"""Tells a sink's own rows from *foreign* ones, whose keys none of its topics has. Another program may have written those.

A target does not record who wrote a row. So a row of the sink is foreign too once its tombstone has expired, or its topic was recreated.
Only a user's repair or takeover deletes a foreign row, and a migration that would destroy one is blocked.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, closing
from typing import Final

from odradek.changes.rows import Key, Table, TableChange
from odradek.connect.copying.comparison import Comparison
from odradek.connect.copying.reading import BATCH_RECORDS
from odradek.connect.copying.shapes import Shape
from odradek.connect.copying.state import KeyedTopic
from odradek.connect.copying.table_copy import TableCopy
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.row_target import RowTarget
from odradek.services.upstream.source_topics import SourceTopics, next_offset_of, record_lists

_NAMED_MAX: Final = 3
# A relational target ends a transaction that stays idle.
_KEEP_ALIVE_S: Final = 5.0
_REMEDY: Final = "Save what you need. Then remove that data or drop the table in the target, and the sink continues"
# The check reads the whole copy and its topic, and delays the sink's other tables. So its retry waits this many times as long.
_RETRY_FACTOR: Final = 10


class DestructiveRebuild(ConnectError):
    def __init__(self, location: str, loss: str, duration_s: float) -> None:
        super().__init__(f"a migration has to write {location} again, which would destroy {loss}. {_REMEDY}")
        self.retry_delay_ms = round(duration_s * _RETRY_FACTOR * 1_000)


async def keys_of_topics(
    copy: TableCopy, shape: Shape, keyed_topics: Sequence[KeyedTopic], topics: SourceTopics
) -> AsyncGenerator[list[Key]]:
    """Yield the keys of all records, including tombstones. A topic that was deleted has none."""
    for topic in keyed_topics:
        decoder = copy.key_decoder(topic, shape)
        if topic.name != copy.relation.topic:
            await topics.describe([topic.name])
        if not topics.partitions(topic.name):
            continue
        starts = await topics.starts([topic.name])
        for partition, end in (await topics.ends([topic.name])).items():
            offset = starts.get(partition, 0)
            while offset < end:
                (read,) = await topics.fetch({partition: range(offset, end)})
                for records in record_lists(read, BATCH_RECORDS):
                    yield decoder.keys_in_any_schema(records)
                offset = next_offset_of(read)


async def check_rebuild(copy: TableCopy, former_shape: Shape, change: TableChange, target: RowTarget, topics: SourceTopics) -> None:
    """Raise DestructiveRebuild if the rebuild would destroy foreign rows, or the values of added columns."""
    started_s = time.monotonic()
    loss = await target.rebuild_loss(change)
    if loss is None:
        return
    location = target.location(loss.table.name)
    if columns := sorted(set(loss.added_columns) - set(change.former_fields)):
        values = f"the values of columns that the sink has not written: {', '.join(columns[:_NAMED_MAX])}"
        raise DestructiveRebuild(location, values, time.monotonic() - started_s)
    if not copy.state.is_taking_over and (count := await _count_foreign_rows(copy, former_shape, loss.table, target, topics)):
        rows = "1 extra row" if count == 1 else f"{count:,} extra rows"
        raise DestructiveRebuild(location, f"{rows} that the topic has not deleted", time.monotonic() - started_s)


async def _count_foreign_rows(copy: TableCopy, shape: Shape, table: Table, target: RowTarget, topics: SourceTopics) -> int:
    used_s, has_rows = time.monotonic(), False

    async def keep_alive() -> None:
        nonlocal used_s
        if target.is_transactional and time.monotonic() - used_s > _KEEP_ALIVE_S:
            await target.inspect(table.name)
            used_s = time.monotonic()

    with closing(Comparison(table, lambda row: row)) as comparison:
        async with aclosing(target.scan_keys(table)) as pages:
            async for stored_keys in pages:
                comparison.add_stored((key, None) for key in stored_keys)
                has_rows |= bool(stored_keys)
                await keep_alive()
        if not has_rows:
            return 0
        keyed_topics = [*copy.state.former_topics, KeyedTopic(copy.state.topic, copy.state.view_key)]
        async with aclosing(keys_of_topics(copy, shape, keyed_topics, topics)) as lists:
            async for keys in lists:
                comparison.add_known(keys)
                await keep_alive()
        result = await asyncio.to_thread(comparison.find_differences, copy.relation.name, copy.relation.topic)
    return result.foreign
