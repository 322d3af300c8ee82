"""Writes status changes to the status topic, in the order in which they happened."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from odradek.connect.core.configs import CONNECTOR, Config, TaskId, Written
from odradek.connect.core.error_handling import trace_of
from odradek.connect.core.statuses import State, Status, applied_record, status_record, topic_record
from odradek.connect.store.errors import StoreFailed
from odradek.connect.store.state import Kind, Store

log = logging.getLogger("odradek.connect")

# If the cluster is unavailable for so long that this many records are pending, the oldest are dropped.
WAITING_MAX: Final = 10_000
_PAUSE_S: Final = 1.0
# How long shutdown waits for the final statuses to be written.
LAST_WORDS_S: Final = 5.0


@final
class StatusWriter:
    """`run` runs as an asyncio task for the worker's lifetime. The synchronous methods only queue records."""

    def __init__(self, store: Store, worker: str, hidden: Callable[[Config, str], str]) -> None:
        """`hidden` masks the secrets of a configuration in an error message."""
        self._store = store
        self._worker = worker
        self._hidden = hidden
        self._waiting: dict[bytes, Written] = {}
        self._has_more = asyncio.Event()
        self.generation = 0

    def say(self, task: TaskId, state: State, error: BaseException | None = None, *, version: str | None = None) -> None:
        """Queue the new state of a connector or task."""
        configs = self._store.state.configs
        if task.connector not in configs.connectors:
            return
        trace = None if error is None else self._hidden(configs.connectors[task.connector], trace_of(error))
        status = Status(state=state, worker=self._worker, generation=self.generation, trace=trace, version=version)
        if task.task != CONNECTOR and task not in configs.tasks_of(task.connector):
            # The task no longer exists, because the task count has decreased.
            self._put(status_record(task, None))
        elif self._store.state.statuses.may_write(task, status):
            self._put(status_record(task, status))

    def report_applied(self, connector: str, revision: int) -> None:
        if self._store.state.statuses.applied_revisions.get(connector) != revision:
            self._put(applied_record(connector, revision))

    def forget(self, connector: str) -> None:
        """Delete the statuses and tracked topics of a deleted connector."""
        statuses = self._store.state.statuses
        for index in (CONNECTOR, *statuses.tasks_of(connector)):
            self._put(status_record(TaskId(connector, index), None))
        if connector in statuses.applied_revisions:
            self._put(applied_record(connector, None))
        self.forget_topics(connector)

    def forget_tasks(self, connector: str, count: int) -> None:
        """Delete the statuses of all tasks beyond the first `count`."""
        for index in self._store.state.statuses.tasks_of(connector):
            if index >= count:
                self._put(status_record(TaskId(connector, index), None))

    def uses(self, task: TaskId, topic: str, now_ms: int) -> None:
        if topic not in self._store.state.statuses.topics.get(task.connector, ()):
            self._put(topic_record(topic, task, now_ms))

    def forget_topics(self, connector: str) -> None:
        for topic in sorted(self._store.state.statuses.topics.get(connector, ())):
            self._put(topic_record(topic, TaskId(connector, 0), None))

    def _put(self, record: Written) -> None:
        # Keep only the latest record for a key, and move it to the end of the queue.
        self._waiting.pop(record[0], None)
        self._waiting[record[0]] = record
        while len(self._waiting) > WAITING_MAX:
            self._waiting.pop(next(iter(self._waiting)))
        self._has_more.set()

    async def run(self) -> None:
        """Write queued records until cancelled."""
        while True:
            await self._has_more.wait()
            await self.flush()

    async def flush(self) -> None:
        """Write the queued records."""
        self._has_more.clear()
        taken, self._waiting = self._waiting, {}
        try:
            await self._store.write(Kind.STATUS, list(taken.values()))
        except StoreFailed as error:
            log.warning("cannot write connector statuses", extra={"reason": str(error)})
            self._waiting = taken | self._waiting
            self._has_more.set()
            await asyncio.sleep(_PAUSE_S)

    async def end(self) -> None:
        """Write the queued records at shutdown, waiting at most LAST_WORDS_S."""
        with suppress(TimeoutError):
            async with asyncio.timeout(LAST_WORDS_S):
                await self.flush()
