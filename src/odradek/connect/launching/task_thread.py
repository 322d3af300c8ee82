"""Runs a task in its own thread and event loop, so that a blocking task delays neither the worker nor other tasks.

The worker never blocks on the thread. A task that does not stop in time is abandoned, and its later calls are ignored. If the task runs in
a separate process, the thread supervises that process.
"""

from __future__ import annotations

import asyncio
import logging
import random
import threading
import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from enum import Enum
from typing import Any, Protocol, TypeVar, final

from odradek.base.identifiers import TopicPartition
from odradek.connect.access.task_rights import TaskRights
from odradek.connect.core.configs import TaskId
from odradek.connect.core.error_handling import FILTERED, Notice, trace_of
from odradek.connect.core.offset_entries import TableRequest
from odradek.connect.core.source_offsets import Fields
from odradek.connect.launching.task_process import run_in_process
from odradek.connect.launching.task_run import run_task
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.store.errors import StoreFailed
from odradek.connect.tasks.host import Signals, TaskPlan
from odradek.connect.tasks.rest import Rest, Rested
from odradek.protocol.standby import StandbyStatus
from odradek.security.acl import AclOperation

log = logging.getLogger("odradek.connect")

Result = TypeVar("Result")
Offsets = Sequence[tuple[Mapping[str, Any], Mapping[str, Any] | None]]


class Event(Enum):
    """A task lifecycle event, reported to the worker."""

    RUNNING = "running"
    # The task has stalled with an error, or has recovered.
    PROGRESS = "progress"
    FAILED = "failed"
    ENDED = "ended"


class Owner(Protocol):
    """The worker's callbacks, which run in the worker's event loop."""

    def on_event(self, thread: TaskThread, event: Event, error: BaseException | None) -> None: ...

    def on_topic(self, thread: TaskThread, topic: str) -> None: ...

    async def store_offsets(self, connector: str, offsets: Offsets) -> None: ...

    async def topic_problem(self, thread: TaskThread, operation: AclOperation, topic: str) -> str: ...

    async def table_requests(self, connector: str) -> dict[str, TableRequest]: ...

    async def rest(self, thread: TaskThread, rest: Rest) -> Rested: ...

    async def standby_status(self) -> StandbyStatus | None: ...

    async def fence(self, connector: str) -> None: ...

    async def owned_offsets(self, thread: TaskThread) -> dict[bytes, tuple[Fields, Fields]]: ...


@final
class TaskThread:
    """Starts immediately. Except for the `Host` methods, its methods must be called from the event loop that created it."""

    def __init__(self, plan: TaskPlan, owner: Owner, rights: TaskRights, *, is_paused: bool) -> None:
        self.plan = plan
        self.rights = rights
        self.is_paused = is_paused
        self.is_abandoned = False
        self.record_count = 0
        self.positions: Mapping[TopicPartition, int | None] = {}
        self.notice: Notice | None = None
        self.stalled_since_s: float | None = None
        self.heartbeat_s = time.monotonic()
        self.dropped: Mapping[str, int] = {FILTERED: 0}
        self.ended = asyncio.Event()
        self._owner = owner
        self._worker = asyncio.get_running_loop()
        self._signals: Signals | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self.is_stopping = False
        # A hung thread must not prevent the process from exiting.
        self._thread = threading.Thread(target=self._run, name=f"connect-{plan.id}", daemon=True)
        self._thread.start()

    @property
    def id(self) -> TaskId:
        return self.plan.id

    @property
    def is_alive(self) -> bool:
        return self._thread.is_alive()

    # Called by the worker

    def pause(self, is_paused: bool) -> None:
        if is_paused != self.is_paused:
            self.is_paused, self.heartbeat_s = is_paused, time.monotonic()
            self._tell(lambda signals: signals.set_paused(is_paused))

    async def stop(self, grace_s: float) -> None:
        """Stop the task gracefully, or abandon it after `grace_s`."""
        self.is_stopping = True
        self._tell(lambda signals: signals.stop.set())
        try:
            async with asyncio.timeout(grace_s):
                await self.ended.wait()
        except TimeoutError:
            self.is_abandoned = True
            log.error(
                "a task did not stop in time and was abandoned",
                extra={
                    "task": str(self.id),
                    "grace_s": grace_s,
                    "help": "the connector's code is stuck, and keeps its thread and memory until the worker restarts",
                },
            )

    def _tell(self, change: Callable[[Signals], None]) -> None:
        signals, loop = self._signals, self._loop
        if signals is not None and loop is not None and not loop.is_closed():
            loop.call_soon_threadsafe(change, signals)

    # Called in the task's thread

    def _run(self) -> None:
        error: BaseException | None = None
        try:
            asyncio.run(self._main())
        except BaseException as raised:
            error = raised
        self._call(lambda: self._on_end(error))

    async def _main(self) -> None:
        signals = Signals()
        self._loop, self._signals = asyncio.get_running_loop(), signals
        # Apply a pause or stop that was requested before the signals existed.
        signals.set_paused(self.is_paused)
        if not self.is_stopping:
            if self.plan.has_own_process:
                await run_in_process(self.plan, self, signals)
            else:
                await run_task(self.plan.resolved(), self, signals, random.Random())

    def on_running(self) -> None:
        self._call(lambda: self._owner.on_event(self, Event.RUNNING, None))

    def on_heartbeat(self) -> None:
        self.heartbeat_s = time.monotonic()

    def on_stalled(self, reason: str | None) -> None:
        self.stalled_since_s = None if reason is None else self.stalled_since_s or time.monotonic()
        error = self.notice if reason is None else RetriableError(f"the task makes no progress and is retrying: {reason}")
        self._call(lambda: self._owner.on_event(self, Event.PROGRESS, error))

    def on_notice(self, text: str | None) -> None:
        self.notice = None if text is None else Notice(text)
        if self.stalled_since_s is None:
            self._call(lambda: self._owner.on_event(self, Event.PROGRESS, self.notice))

    def on_topic(self, topic: str) -> None:
        self._call(lambda: self._owner.on_topic(self, topic))

    def on_positions(self, positions: Mapping[TopicPartition, int | None]) -> None:
        self.positions = positions

    def on_records(self, count: int) -> None:
        self.record_count += count

    def on_dropped(self, reason: str, count: int) -> None:
        # The mapping is replaced, because the worker's thread iterates over it.
        self.dropped = {**self.dropped, reason: self.dropped.get(reason, 0) + count}

    async def store_offsets(self, offsets: Offsets) -> None:
        """Raises StoreFailed."""
        await self._asked(lambda: self._owner.store_offsets(self.id.connector, offsets))

    async def authorize(self, operation: AclOperation, topic: str) -> None:
        await self._asked(lambda: self.rights.authorize(operation, topic))

    async def confirm_rights(self) -> None:
        await self._asked(self.rights.confirm_rights)

    async def readable_topics(self) -> list[str]:
        return await self._asked(self.rights.readable_topics)

    async def topic_problem(self, operation: AclOperation, topic: str) -> str:
        return await self._asked(lambda: self._owner.topic_problem(self, operation, topic))

    async def table_requests(self) -> dict[str, TableRequest]:
        return await self._asked(lambda: self._owner.table_requests(self.id.connector))

    async def rest(self, rest: Rest) -> Rested:
        return await self._asked(lambda: self._owner.rest(self, rest))

    async def standby_status(self) -> StandbyStatus | None:
        return await self._asked(self._owner.standby_status)

    async def fence(self) -> None:
        """See `Host`."""
        await self._asked(lambda: self._owner.fence(self.id.connector))

    async def owned_offsets(self) -> dict[bytes, tuple[Fields, Fields]]:
        """See `Host`."""
        return await self._asked(lambda: self._owner.owned_offsets(self))

    async def _asked(self, call: Callable[[], Coroutine[Any, Any, Result]]) -> Result:
        """Run a coroutine in the worker's event loop and return its result."""
        if self.is_abandoned:
            raise StoreFailed("the task was abandoned; another instance may be running")
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(call(), self._worker))

    def _call(self, call: Callable[[], None]) -> None:
        """Schedule a callback in the worker's event loop, unless that loop is closed."""
        if not self._worker.is_closed():
            self._worker.call_soon_threadsafe(lambda: None if self.is_abandoned else call())

    def _on_end(self, error: BaseException | None) -> None:
        self.ended.set()
        if error is None:
            self._owner.on_event(self, Event.ENDED, None)
        else:
            log.error("a task has failed", extra={"task": str(self.id), "reason": trace_of(error).partition("\n")[0]})
            self._owner.on_event(self, Event.FAILED, error)
