"""Reports in a sink task's status when the view or the CDC source that writes one of its topics is stale, stopped or wrong.

The writers keep their reports in Kafka, so a restarted task finds them again.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import asynccontextmanager
from typing import Final, final

from odradek.base.clock_steps import CLOCK_STEPS
from odradek.changes.view_status import view_warning
from odradek.client import Admin, ClientError, TopicPartition
from odradek.client.admin.admin_client import AdminClient, wall_clock_ms
from odradek.services.upstream.source_watch import SourceWatch
from odradek.services.upstream.view_heartbeats import ViewHeartbeat, read_view_heartbeat

INTERVAL_S: Final = 5.0
# A task with many topics checks each less often, so that its rate of requests is bounded.
_TOPICS_PER_S: Final = 10
# A denied request is repeated only after this time, so that it does not flood the brokers' audit log.
_DENIED_RETRY_S: Final = 300.0
_LOOKUP_S_MAX: Final = 5.0
_WARNINGS_MAX: Final = 20


@final
class _Input:
    """During an outage, the last reports stay and age."""

    def __init__(self, admin: AdminClient, topic: str) -> None:
        self.warning = ""
        self._admin, self._topic = admin, topic
        self._source = SourceWatch(admin, topic, follows_progress=True)
        self._heartbeat: ViewHeartbeat | None = None
        self._denied_until_s = -math.inf

    async def refresh(self) -> None:
        await self._read_heartbeat()
        if self._heartbeat is None:
            self.warning = await self._source.warning()
        else:
            reported_ms = CLOCK_STEPS.translate(self._heartbeat.time_ms)
            self.warning = view_warning(self._topic, self._heartbeat.status, reported_ms, wall_clock_ms())

    async def _read_heartbeat(self) -> None:
        """A heartbeat that has expired, or was deleted with its view, also stays."""
        now_s = asyncio.get_running_loop().time()
        if now_s < self._denied_until_s:
            return
        try:
            async with asyncio.timeout(_LOOKUP_S_MAX):
                self._heartbeat = await read_view_heartbeat(self._admin, self._topic) or self._heartbeat
        except (ClientError, TimeoutError) as error:
            if isinstance(error, ClientError) and not error.retriable:
                self._denied_until_s = now_s + _DENIED_RETRY_S


@final
class SinkInputs:
    def __init__(self) -> None:
        self.warnings: list[str] = []

    @asynccontextmanager
    async def watching(
        self, admin_settings: Mapping[str, str], assignment: Callable[[], Collection[TopicPartition]], on_change: Callable[[], None]
    ) -> AsyncIterator[None]:
        """`assignment` returns the task's partitions. `on_change` is called when `warnings` has changed, also in a paused task."""
        running = asyncio.create_task(self._run(admin_settings, assignment, on_change), name="inputs of a sink")
        try:
            yield
        finally:
            running.cancel()
            await asyncio.wait([running])

    async def _run(
        self, admin_settings: Mapping[str, str], assignment: Callable[[], Collection[TopicPartition]], on_change: Callable[[], None]
    ) -> None:
        inputs: dict[str, _Input] = {}
        await asyncio.sleep(INTERVAL_S)
        async with Admin(settings=admin_settings) as admin:
            while True:
                topics = sorted({partition.topic for partition in assignment()})
                inputs = {topic: inputs.get(topic) or _Input(admin, topic) for topic in topics}
                for watched in inputs.values():
                    await watched.refresh()
                warnings = [watched.warning for watched in inputs.values() if watched.warning][:_WARNINGS_MAX]
                if warnings != self.warnings:
                    self.warnings = warnings
                    on_change()
                await asyncio.sleep(max(INTERVAL_S, len(inputs) / _TOPICS_PER_S))
