"""Polls the offsets from which a view's readers learn of idle and added partitions (`engines.views.event_time.idleness`)."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final, final

from odradek.client import AdminClient, ClientError, TopicPartition
from odradek.sql.engines.views.event_time.idleness import Committed, IdleWatch
from odradek.sql.engines.views.exchange import View
from odradek.sql.engines.views.plan import ReadStep
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata

_POLL_S: Final = 1.0
_SETTLED_POLL_S: Final = 5.0


@final
class IdlePartitions:
    def __init__(self, admin: AdminClient, group_id: str, view: View, idle_ms: int) -> None:
        steps = [step for step in view.plan.steps if isinstance(step, ReadStep) and step.time is not None]
        self._admin, self._group_id = admin, group_id
        self._topics = sorted({step.source.topic for step in steps})
        self._watch = IdleWatch(steps, view.times, idle_ms)

    async def poll(self) -> None:
        """Call this once before the view starts, so that it waits for all partitions. Raises ClientError."""
        offsets = (await self._admin.committed_offsets([self._group_id])).single()
        committed = {
            partition: Committed(offset.offset, decode_offset_metadata(offset.metadata or "")[1]) for partition, offset in offsets.items()
        }
        topics = (await self._admin.describe_topics(self._topics)).topics
        partitions = [TopicPartition(name, index) for name in topics for index in topics[name].partitions]
        found = await self._admin.log_end_offsets(partitions)
        ends = {partition: found.get(partition) for partition in partitions}
        self._watch.observe(round(asyncio.get_running_loop().time() * 1_000), committed, ends)

    async def run(self) -> None:
        """While the cluster is not available, no partition becomes idle."""
        while True:
            await asyncio.sleep(_SETTLED_POLL_S if self._watch.is_settled else _POLL_S)
            with suppress(ClientError, TimeoutError):
                await self.poll()
