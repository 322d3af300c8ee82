"""Wraps a `Host` for a source that stores its offsets in a dedicated topic."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import final

from odradek.connect.core.source_offsets import Fields, SourceOffsets
from odradek.connect.store.errors import StoreFailed
from odradek.connect.store.own_offsets import OwnOffsets, merged
from odradek.connect.tasks.host import Host, TaskPlan

log = logging.getLogger("odradek.connect")


@final
class OwnOffsetsHost:
    """See `Host`."""

    def __init__(self, host: Host, plan: TaskPlan, own: OwnOffsets) -> None:
        self._host = host
        self._plan = plan
        self._own = own
        self._offsets = SourceOffsets()
        self.on_running = host.on_running
        self.on_heartbeat = host.on_heartbeat
        self.on_stalled = host.on_stalled
        self.on_notice = host.on_notice
        self.on_topic = host.on_topic
        self.on_positions = host.on_positions
        self.on_records = host.on_records
        self.on_dropped = host.on_dropped
        self.authorize = host.authorize
        self.confirm_rights = host.confirm_rights
        self.readable_topics = host.readable_topics
        self.topic_problem = host.topic_problem
        self.table_requests = host.table_requests
        self.rest = host.rest
        self.standby_status = host.standby_status
        self.fence = host.fence

    async def first_offsets(self) -> list[tuple[Fields, Fields]]:
        """Return the source offsets at task startup. Raises StoreFailed."""
        name = self._plan.id.connector
        workers = SourceOffsets()
        for partition, offset in self._plan.offsets:
            workers.replay(*workers.record(name, partition, offset))
        self._offsets.by_connector[name] = merged(await self._own.read(name), workers.by_connector.get(name, {}))
        return self._offsets.of(name)

    async def owned_offsets(self) -> dict[bytes, tuple[Fields, Fields]]:
        workers = await self._host.owned_offsets()
        return merged(await self._own.read(self._plan.id.connector), workers)

    async def store_offsets(self, offsets: Sequence[tuple[Fields, Fields | None]]) -> None:
        await self._own.write([self._offsets.record(self._plan.id.connector, *one) for one in offsets])

    async def leave(self, stored: Sequence[tuple[Fields, Fields]]) -> None:
        """Copy the final offsets to the workers' topic when the task stops."""
        if stored and not self._own.is_rewound:
            try:
                await self._host.store_offsets(stored)
            except StoreFailed as error:
                log.info("offsets are stored only in the connector's own topic", extra={"task": str(self._plan.id), "reason": str(error)})
