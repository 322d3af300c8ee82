"""Passes the output of a worker's tasks to its `RecordWriter`."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import final

from odradek.streams.records import OutputRecord
from odradek.streams.runtime.current_task import CurrentTask
from odradek.streams.runtime.error_handling import ErrorHandlers
from odradek.streams.runtime.output_parts import output_parts
from odradek.streams.runtime.record_writer import RecordWriter
from odradek.streams.runtime.running_task import RunningTask
from odradek.streams.runtime.task_thread import TaskThread, run_in
from odradek.streams.runtime.time_sharing import TimeSharing


@final
class TaskOutput:
    """A worker has `thread` and `sharing` if it shares its CPU time with other applications."""

    def __init__(
        self,
        writer: RecordWriter,
        handlers: ErrorHandlers,
        current: CurrentTask,
        thread: TaskThread | None,
        sharing: TimeSharing | None,
        *,
        is_transactional: bool,
    ) -> None:
        self._writer = writer
        self._handlers = handlers
        self._current = current
        self._thread = thread
        self._sharing = sharing
        self._is_transactional = is_transactional

    async def send(self, task: RunningTask) -> None:
        if (output := task.take_output(is_transactional=self._is_transactional)) or self._handlers.dead_letters:
            if self._sharing is None:
                await self._writer.send(task.core.context, output)
            else:
                await self._send_in_parts(self._sharing, task, output)

    async def send_all(self, tasks: list[RunningTask]) -> None:
        """Send everything that a commit covers, including the output of long flushes."""
        for task in tasks:
            self._current.task = task
            await self.send(task)
            if task.core.has_long_flush:
                steps = (True for _ in task.core.long_flush())
                while await run_in(self._thread, partial(next, steps, False)):
                    await self.send(task)
                    await asyncio.sleep(0)
        self._current.task = None

    async def wait_until_sent(self) -> None:
        await self._writer.wait_until_sent()

    async def _send_in_parts(self, sharing: TimeSharing, task: RunningTask, output: list[OutputRecord]) -> None:
        """The producer encodes and compresses on the event loop, so each full part uses up the budget of one iteration."""
        for part, is_full in output_parts(output):
            await sharing.wait_for_loop()
            await self._writer.send(task.core.context, part)
            if is_full:
                sharing.use_up_loop_budget()
