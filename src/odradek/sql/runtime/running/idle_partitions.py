"""Polls the offsets from which a view's readers learn of idle and added partitions (`engines.views.event_time.idleness`)."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final, final

from odradek.client import AdminClient, ClientError, TopicPartition
from odradek.sql.engines.views.event_time.idleness import FINAL_TIME, Committed, IdleWatch
from odradek.sql.engines.views.event_time.steps import timed_reads
from odradek.sql.engines.views.exchange import View
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata

_POLL_S: Final = 1.0
_SETTLED_POLL_S: Final = 5.0


@final
class IdlePartitions:
    def __init__(self, admin: AdminClient, group_id: str, view: View, idle_ms: int, writer_of: Callable[[str], str | None]) -> None:
        """`writer_of` takes the topic of a view, and returns the group of the query that writes it now."""
        steps = timed_reads(view.plan.steps)
        self._admin, self._group_id, self._writer_of = admin, group_id, writer_of
        self._view_topics = sorted({step.source.topic for step in steps if step.source.definition.view is not None})
        self._topics = sorted({step.source.topic for step in steps})
        self._watch = IdleWatch(steps, view.times, idle_ms)

    async def poll(self) -> None:
        """Call this once before the view starts, so that it waits for all partitions. Raises ClientError."""
        committed, final_times_ms = await self._committed(self._group_id), await self._final_times_ms()
        topics = (await self._admin.describe_topics(self._topics)).topics
        partitions = [TopicPartition(name, index) for name in topics for index in topics[name].partitions]
        found = await self._admin.log_end_offsets(partitions)
        ends = {partition: found.get(partition) for partition in partitions}
        now_ms, wall_clock_ms = round(asyncio.get_running_loop().time() * 1_000), time.time_ns() // 1_000_000
        self._watch.observe(now_ms, committed, ends, wall_clock_ms=wall_clock_ms, final_times_ms=final_times_ms)

    async def _committed(self, group_id: str) -> Mapping[TopicPartition, Committed]:
        offsets = (await self._admin.committed_offsets([group_id])).single()
        return {
            partition: Committed(offset.offset, decode_offset_metadata(offset.metadata or "")[1]) for partition, offset in offsets.items()
        }

    async def _final_times_ms(self) -> dict[str, int]:
        times_ms = {}
        for topic in self._view_topics:
            if (group_id := self._writer_of(topic)) is not None:
                for task in (await self._committed(group_id)).values():
                    if FINAL_TIME in task.values:
                        times_ms[topic] = task.values[FINAL_TIME]
        return times_ms

    async def run(self) -> None:
        """While the cluster is not available, no partition becomes idle."""
        while True:
            await asyncio.sleep(_SETTLED_POLL_S if self._watch.is_settled else _POLL_S)
            with suppress(ClientError, TimeoutError):
                await self.poll()
