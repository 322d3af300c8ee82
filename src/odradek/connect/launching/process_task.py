"""The entry point of a task process, which exits when its task ends or its worker dies.

A separate thread listens to the worker, so this works even if the task hangs.
"""

from __future__ import annotations

import asyncio
import logging
import os
import pickle
import random
import signal
import sys
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import count
from logging.handlers import QueueHandler
from multiprocessing.connection import Connection
from typing import Any, cast, final

from odradek.base.identifiers import TopicPartition
from odradek.base.process.own_program import become_helper
from odradek.base.structured_log import plain_message
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.core.connector_settings import ConnectorSettings
from odradek.connect.core.error_handling import trace_of
from odradek.connect.core.offset_entries import TableRequest
from odradek.connect.core.restarts import is_worth_restarting
from odradek.connect.core.source_offsets import Fields
from odradek.connect.launching.process_messages import Answer, Call, End, Line, MemoryLimit, Told
from odradek.connect.launching.task_run import run_task
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.settings import settings_from
from odradek.connect.tasks.host import Signals, TaskPlan
from odradek.connect.tasks.rest import Rest, Rested
from odradek.protocol.standby import StandbyStatus
from odradek.security.acl import AclOperation


def run_alone(connection: Connection, plan: TaskPlan, levels: Mapping[str, int]) -> None:
    """Run the task until it ends. `levels` are the worker's log levels."""
    become_helper()
    threading.current_thread().name = f"connect-{plan.id}"
    host = _WorkerHost(connection)
    # The worker's providers cannot be pickled, and this process must resolve the secrets itself in order to mask them.
    plan = replace(plan, providers=ConfigProviders.of(plan.defaults))
    lines = _Lines(host)
    lines.addFilter(plan.providers.filter)
    logging.root.addHandler(lines)
    for name, level in levels.items():
        logging.getLogger(name).setLevel(level)
    end = End(None)
    try:
        asyncio.run(_run(plan, host))
    except BaseException as error:
        end = End(plan.providers.hidden(trace_of(error)), is_worth_restarting(error))
    host.send(end)


def run_call(connection: Connection, pickled: bytes, timeout_s: float) -> None:
    """Run a pickled coroutine function, and send its result and its error message."""
    become_helper()
    # This ends the process even if the worker has died.
    signal.alarm(round(2 * timeout_s) + 1)
    try:
        connection.send((asyncio.run(pickle.loads(pickled)()), None))
    except Exception as error:  # any connector error
        connection.send((None, str(error) or type(error).__name__))


async def _run(plan: TaskPlan, host: _WorkerHost) -> None:
    signals = Signals()
    host.listen(signals)
    plan = plan.resolved()
    if sys.platform == "linux":
        host.send(MemoryLimit(settings_from(ConnectorSettings, plan.config).tasks_memory_max_bytes))
    elif "tasks.memory.max.bytes" in plan.config:
        raise ConnectError("tasks.memory.max.bytes can be enforced only on Linux; remove it from the connector's configuration")
    await run_task(plan, host, signals, random.Random())


@final
class _WorkerHost:
    """Implements `Host` by calling the worker over the pipe."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._lock = threading.Lock()
        self._numbers = count()
        self._waiting: dict[int, asyncio.Future[Any]] = {}

    def send(self, message: Call | Line | MemoryLimit | End) -> None:
        with self._lock:
            self._connection.send(message)

    def listen(self, signals: Signals) -> None:
        """Start the thread that receives the worker's messages."""
        arguments = asyncio.get_running_loop(), signals
        threading.Thread(target=self._listen, args=arguments, name="worker", daemon=True).start()

    def _listen(self, loop: asyncio.AbstractEventLoop, signals: Signals) -> None:
        while True:
            try:
                message = self._connection.recv()
            except EOFError, OSError:
                # The worker has died, and the task may already run on another worker.
                os._exit(1)
            # A message may arrive after the task's event loop has closed.
            with suppress(RuntimeError):
                loop.call_soon_threadsafe(self._on_message, message, signals)

    def _on_message(self, message: Told | Answer, signals: Signals) -> None:
        if isinstance(message, Told):
            if message.is_paused != signals.is_paused:
                signals.set_paused(message.is_paused)
            if message.is_stopping:
                signals.stop.set()
            return
        waiting = self._waiting.pop(message.number)
        if waiting.done():
            return
        if message.error is not None:
            waiting.set_exception(message.error)
        else:
            waiting.set_result(message.result)

    async def _asked(self, method: str, *arguments: Any) -> Any:
        number = next(self._numbers)
        self._waiting[number] = asyncio.get_running_loop().create_future()
        self.send(Call(method, arguments, number))
        return await self._waiting[number]

    def on_running(self) -> None:
        self.send(Call("on_running", ()))

    def on_heartbeat(self) -> None:
        self.send(Call("on_heartbeat", ()))

    def on_notice(self, text: str | None) -> None:
        self.send(Call("on_notice", (text,)))

    def on_stalled(self, reason: str | None) -> None:
        self.send(Call("on_stalled", (reason,)))

    def on_topic(self, topic: str) -> None:
        self.send(Call("on_topic", (topic,)))

    def on_positions(self, positions: Mapping[TopicPartition, int | None]) -> None:
        self.send(Call("on_positions", (positions,)))

    def on_records(self, count: int) -> None:
        self.send(Call("on_records", (count,)))

    def on_dropped(self, reason: str, count: int) -> None:
        self.send(Call("on_dropped", (reason, count)))

    async def store_offsets(self, offsets: Sequence[tuple[Mapping[str, Any], Mapping[str, Any] | None]]) -> None:
        await self._asked("store_offsets", offsets)

    async def authorize(self, operation: AclOperation, topic: str) -> None:
        await self._asked("authorize", operation, topic)

    async def confirm_rights(self) -> None:
        await self._asked("confirm_rights")

    async def readable_topics(self) -> list[str]:
        return list(await self._asked("readable_topics"))

    async def topic_problem(self, operation: AclOperation, topic: str) -> str:
        return str(await self._asked("topic_problem", operation, topic))

    async def table_requests(self) -> dict[str, TableRequest]:
        return dict(await self._asked("table_requests"))

    async def rest(self, rest: Rest) -> Rested:
        return cast(Rested, await self._asked("rest", rest))

    async def standby_status(self) -> StandbyStatus | None:
        return cast("StandbyStatus | None", await self._asked("standby_status"))

    async def fence(self) -> None:
        await self._asked("fence")

    async def owned_offsets(self) -> dict[bytes, tuple[Fields, Fields]]:
        found: dict[bytes, tuple[Fields, Fields]] = await self._asked("owned_offsets")
        return found


@final
class _Lines(QueueHandler):
    """Forwards log records to the worker, which owns the log handlers."""

    def __init__(self, host: _WorkerHost) -> None:
        super().__init__(None)  # type: ignore[arg-type]
        self._host = host

    def prepare(self, record: logging.LogRecord) -> logging.LogRecord:
        # The worker adds the record's fields to the message.
        record.msg, record.args = plain_message(record), None
        return cast(logging.LogRecord, super().prepare(record))

    def enqueue(self, record: logging.LogRecord) -> None:
        self._host.send(Line(record))
