"""Writes a CDC task's progress as heartbeats, for the readers that do not get it from a catalog."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Iterable
from typing import Final, final

from odradek.changes.source_state import SourceState
from odradek.client.admin.admin import Admin
from odradek.client.errors import ClientError
from odradek.client.history.source_groups import heartbeats as source_heartbeats
from odradek.client.history.source_groups.heartbeats import Heartbeat, heartbeat_group, read_heartbeats, write_heartbeat
from odradek.connect.connectors.cdc.capture import Capture
from odradek.connect.core.source_offsets import Fields
from odradek.connect.repair.state import TABLE, Phase, TableState, entries
from odradek.connect.store.errors import StoreFailed
from odradek.connect.tasks.host import Host, TaskPlan
from odradek.connect.tasks.source_task import SourceTask
from odradek.security.acl import AclOperation

log = logging.getLogger("odradek.connect")

# A new topic and the end of a snapshot are reported within this time.
_CHECK_S: Final = 0.2


@final
class Heartbeats:
    """`run` is a background task. A failure does not stop the capture."""

    def __init__(self, plan: TaskPlan, host: Host, task: SourceTask, capture: Capture, state: SourceState) -> None:
        self._state, self._started_ms = state, state.progress.polled_ms
        # How far the topics were complete before this task has measured it.
        self._inherited_ms: int | None = None
        self._plan, self._host, self._task, self._capture = plan, host, task, capture
        self._permitted: set[str] = set()
        self._snapshot_since_ms: int | None = None
        self._has_failed = False
        self._writing = asyncio.Lock()
        self._reported: object = None
        self._due_s = 0.0

    async def run(self) -> None:
        async with Admin(settings=self._plan.client.admin()) as admin:
            while True:
                await asyncio.sleep(_CHECK_S)
                await self.write_if_due(admin)

    async def write_if_due(self, admin: Admin) -> None:
        """On return, the readers of every known topic have a recent heartbeat, unless Kafka has failed."""
        async with self._writing:
            if self._task.polled_ms is None:
                return
            if not self._capture.is_snapshotting:
                self._snapshot_since_ms = None
            elif self._snapshot_since_ms is None:
                self._snapshot_since_ms = self._task.polled_ms
            state = (len(self._task.topics), len(self._task.stored), self._snapshot_since_ms, self._state.progress.complete_ms is None)
            if state != self._reported or time.monotonic() >= self._due_s:
                self._reported, self._due_s = state, time.monotonic() + source_heartbeats.INTERVAL_S
                await self._write(admin, self._task.polled_ms)

    async def _complete_ms(self, admin: Admin, topics: set[str], polled_ms: int) -> int:
        if self._state.progress.complete_ms is not None:
            return self._state.progress.complete_ms
        if self._plan.config.get("snapshot.mode", "").lower() == "initial_only":
            # It has no log to fall behind in.
            return polled_ms
        if self._inherited_ms is None:
            previous = None
            if topics and not self._capture.starts_with_snapshot:
                topic = min(topics)
                previous = (await read_heartbeats(admin, heartbeat_group(topic))).get(topic)
            self._inherited_ms = self._started_ms if previous is None else previous.complete_ms or previous.polled_ms
        return self._inherited_ms

    async def _write(self, admin: Admin, polled_ms: int) -> None:
        topics = captured_topics([*self._plan.used_topics, *self._task.topics], [*self._plan.offsets, *self._task.stored.values()])
        try:
            for topic in topics - self._permitted:
                if not await self._host.topic_problem(AclOperation.WRITE, topic):
                    self._permitted.add(topic)
            complete_ms = await self._complete_ms(admin, topics & self._permitted, polled_ms)
            heartbeat = Heartbeat(self._plan.id.connector, polled_ms, self._snapshot_since_ms, complete_ms)
            await write_heartbeat(admin, topics & self._permitted, heartbeat)
        except (ClientError, TimeoutError, StoreFailed) as error:
            if not self._has_failed:
                log.warning("a source cannot warn the readers of its topics", extra={"task": str(self._plan.id), "reason": str(error)})
            self._has_failed = True
        else:
            self._has_failed = False


def captured_topics(used: Iterable[str], offsets: Iterable[tuple[Fields, Fields]]) -> set[str]:
    """With `topic.repair`, the offsets also list the empty tables, and those that are no longer captured."""
    tables = [TableState.of(fields) for fields in entries(offsets, TABLE).values()]
    missing = {table.topic for table in tables if table.phase == Phase.MISSING}
    current = {table.topic for table in tables if table.phase != Phase.MISSING and table.topic}
    return (set(used) - missing) | current
