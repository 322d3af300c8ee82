"""A task in a process of its own, as the worker sees it: whatever it does to that harms nobody else.

The processes are forked from one that has imported what tasks need: that takes less time and memory than to begin with nothing.
"""

from __future__ import annotations

import asyncio
import logging
import signal
import threading
from contextlib import suppress
from dataclasses import replace
from multiprocessing import get_context
from typing import TYPE_CHECKING, Final, final

from odradek.connect.config_providers import ConfigProviders
from odradek.connect.core.error_handling import FailedElsewhere
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.tasks.host import Host, Signals, TaskPlan
from odradek.connect.tasks.process_messages import Answer, Call, End, Line, Told
from odradek.connect.tasks.process_task import run_alone

if TYPE_CHECKING:
    from multiprocessing.connection import Connection
    from multiprocessing.context import ForkServerProcess

log = logging.getLogger("odradek.connect")

# Of the time that the worker gives a task to stop: then the process is gone before anybody else may have the task.
STOP_SHARE: Final = 0.8
# A process that has said its last word has nothing left to do.
EXIT_S: Final = 5.0
# `multiprocessing` looks after all its processes whenever it begins one, and is not made for several threads.
_PROCESSES: Final = threading.Lock()


async def run_in_process(plan: TaskPlan, host: Host, signals: Signals) -> None:
    """As `run_task`.

    Raises:
        FailedElsewhere: the task has failed.
        ConnectError: it has ended its process.
    """
    context = get_context("forkserver")
    own, other = context.Pipe()
    # In a thread of `TaskThread`, where nobody else waits.
    with _PROCESSES:
        context.set_forkserver_preload([run_alone.__module__])
        arguments = other, replace(plan, providers=ConfigProviders()), _levels()
        process = context.Process(target=run_alone, args=arguments, name=f"connect-{plan.id}", daemon=True)
        process.start()
    other.close()
    with own:
        try:
            end = await _Conversation(plan, host, signals, own, process).end()
        finally:
            exit_code = await asyncio.to_thread(_exit_code, process)
    if end is None:
        if not signals.stop.is_set():
            raise ConnectError(f"the task has ended its process {_reason(exit_code)}")
    elif end.trace is not None:
        raise FailedElsewhere(end.trace, is_worth_restarting=end.is_worth_restarting)


@final
class _Conversation:
    """`end` is its whole life."""

    def __init__(self, plan: TaskPlan, host: Host, signals: Signals, connection: Connection, process: ForkServerProcess) -> None:
        self._plan = plan
        self._host = host
        self._signals = signals
        self._connection = connection
        self._process = process
        self._end: asyncio.Future[End | None] = asyncio.get_running_loop().create_future()
        self._answers: set[asyncio.Task[None]] = set()

    async def end(self) -> End | None:
        """The task's last word; None where it had no time for one."""
        loop = asyncio.get_running_loop()
        loop.add_reader(self._connection.fileno(), self._read)
        telling = asyncio.create_task(self._tell())
        try:
            return await self._end
        finally:
            loop.remove_reader(self._connection.fileno())
            for one in (telling, *self._answers):
                one.cancel()

    def _read(self) -> None:
        try:
            message = self._connection.recv()
        except (EOFError, OSError):
            self._finish(None)
            return
        match message:
            case Line(record):
                logger = logging.getLogger(record.name)
                if logger.isEnabledFor(record.levelno):
                    logger.handle(record)
            case Call(method, arguments, None):
                getattr(self._host, method)(*arguments)
            case Call():
                answering = asyncio.create_task(self._answer(message))
                self._answers.add(answering)
                answering.add_done_callback(self._answers.discard)
            case End():
                self._finish(message)

    def _finish(self, end: End | None) -> None:
        if not self._end.done():
            self._end.set_result(end)

    async def _answer(self, call: Call) -> None:
        assert call.number is not None, "somebody waits for it"
        result, error = None, None
        try:
            result = await getattr(self._host, call.method)(*call.arguments)
        except Exception as raised:
            error = raised
        self._send(Answer(call.number, result, error))

    def _send(self, message: Told | Answer) -> None:
        # What comes from the process says that it is gone.
        with suppress(OSError):
            self._connection.send(message)

    async def _tell(self) -> None:
        """What the worker wants; the process of a task that does not stop is ended."""
        stopped = asyncio.create_task(self._signals.stop.wait())
        try:
            while not stopped.done():
                self._signals.pause_changed.clear()
                self._send(Told(is_stopping=False, is_paused=self._signals.is_paused))
                changed = asyncio.create_task(self._signals.pause_changed.wait())
                await asyncio.wait([stopped, changed], return_when=asyncio.FIRST_COMPLETED)
                changed.cancel()
        finally:
            stopped.cancel()
        self._send(Told(is_stopping=True, is_paused=self._signals.is_paused))
        grace_s = self._plan.worker.task_shutdown_graceful_timeout_ms / 1_000 * STOP_SHARE
        await asyncio.sleep(grace_s)
        log.error("a task did not stop in time, and its process was ended", extra={"task": str(self._plan.id), "grace_s": grace_s})
        self._process.kill()


def _levels() -> dict[str, int]:
    named = {name: one.level for name, one in logging.root.manager.loggerDict.items() if isinstance(one, logging.Logger) and one.level}
    return {"root": logging.root.level, **named}


def _exit_code(process: ForkServerProcess) -> int | None:
    """Wait for the end of a process, which may need help."""
    process.join(EXIT_S)
    with _PROCESSES:
        if process.exitcode is None:
            process.kill()
            process.join()
        return process.exitcode


def _reason(exit_code: int | None) -> str:
    if exit_code is None or exit_code >= 0:
        return f"with exit code {exit_code}"
    name = signal.Signals(-exit_code).name
    return f"by {name}" + (", as the system does when there is no memory left" if name == "SIGKILL" else "")
