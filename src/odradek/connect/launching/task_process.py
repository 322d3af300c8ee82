"""The worker's side of a task that runs in a separate process, which isolates its failures from other tasks.

Task processes come from a fork server that has preloaded the task modules, which takes less time and memory than a fresh start.
"""

from __future__ import annotations

import asyncio
import logging
import pickle
import re
import signal
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from dataclasses import replace
from multiprocessing import Pipe
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, Final, TypeVar, final

from odradek.base.process.child_process import ChildProcess, describe_exit
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.core.error_handling import FailedElsewhere
from odradek.connect.launching.process_messages import Answer, Call, End, Line, MemoryLimit, Told
from odradek.connect.launching.process_task import run_alone, run_call
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.tasks.host import Host, Signals, TaskPlan

log = logging.getLogger("odradek.connect")

# The share of the shutdown timeout after which the process is killed, so that it is gone before another worker can start the task.
STOP_SHARE: Final = 0.8
# How long a process may take to exit after its final message.
EXIT_S: Final = 5.0
MEMORY_CHECK_S: Final = 0.1
CALL_CHECK_S: Final = 0.02
CALL_BYTES_MAX: Final = 1 << 30

Result = TypeVar("Result")


async def run_in_process(plan: TaskPlan, host: Host, signals: Signals) -> None:
    """Like `run_task`, in a separate process.

    Raises:
        FailedElsewhere: the task failed.
        ConnectError: the process exited unexpectedly, or exceeded its memory limit.
    """
    own, other = Pipe()
    with own:
        with other:
            # Blocking is fine here, because this runs in the task's own `TaskThread`.
            arguments = other, replace(plan, providers=ConfigProviders()), _levels()
            process = ChildProcess.from_fork_server(run_alone, *arguments, name=f"connect-{plan.id}")
        try:
            end = await _Conversation(plan, host, signals, own, process).end()
        finally:
            exit_code = await process.finished(EXIT_S)
    if end is None:
        if not signals.stop.is_set():
            hint = ", which usually means that the system ran out of memory" if exit_code == -signal.SIGKILL else ""
            raise ConnectError(f"the task's process {describe_exit(exit_code)}{hint}")
    elif end.trace is not None:
        raise FailedElsewhere(end.trace, is_worth_restarting=end.is_worth_restarting)


async def call_in_process(call: Callable[[], Awaitable[Result]], timeout_s: float) -> Result:
    """Run a picklable coroutine function in a process, which is killed at the timeout. Raises ConnectError for any failure."""
    own, other = Pipe()
    with own:
        with other:
            process = await asyncio.to_thread(
                ChildProcess.from_fork_server, run_call, other, pickle.dumps(call), timeout_s, name="connect-call"
            )
        try:
            async with asyncio.timeout(timeout_s):
                while not own.poll():
                    with suppress(OSError):  # the process has exited, or the system has no /proc
                        if _used_bytes(process.process_id) > CALL_BYTES_MAX:
                            raise ConnectError(f"it needs more than {CALL_BYTES_MAX} bytes of memory")
                    await asyncio.sleep(CALL_CHECK_S)
            outcome: tuple[Result, str | None] = await asyncio.to_thread(own.recv)
        except TimeoutError:
            raise ConnectError(f"it did not finish within {timeout_s:g} s") from None
        except EOFError, OSError:
            raise ConnectError("its process has died") from None
        finally:
            process.kill()
            await process.finished(EXIT_S)
    if outcome[1] is not None:
        raise ConnectError(outcome[1])
    return outcome[0]


@final
class _Conversation:
    """Exchanges messages with one task process for the duration of `end`."""

    def __init__(self, plan: TaskPlan, host: Host, signals: Signals, connection: Connection, process: ChildProcess) -> None:
        self._plan = plan
        self._host = host
        self._signals = signals
        self._connection = connection
        self._process = process
        self._end: asyncio.Future[End | None] = asyncio.get_running_loop().create_future()
        self._background: set[asyncio.Task[None]] = set()

    async def end(self) -> End | None:
        """Return the task's final message, or None if the process died without sending one."""
        loop = asyncio.get_running_loop()
        loop.add_reader(self._connection.fileno(), self._read)
        telling = asyncio.create_task(self._tell())
        try:
            return await self._end
        finally:
            loop.remove_reader(self._connection.fileno())
            for one in (telling, *self._background):
                one.cancel()

    def _read(self) -> None:
        try:
            message = self._connection.recv()
        except EOFError, OSError:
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
                self._start(self._answer(message))
            case MemoryLimit(bytes_max):
                self._start(self._limit_memory(bytes_max))
            case End():
                self._finish(message)

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._background.add(task)
        task.add_done_callback(self._background.discard)

    async def _limit_memory(self, bytes_max: int) -> None:
        """Kill the process if it uses too much memory. RLIMIT_DATA would count address space, of which Arrow alone reserves over 1 GiB."""
        try:
            while _used_bytes(self._process.process_id) <= bytes_max:
                await asyncio.sleep(MEMORY_CHECK_S)
            reason = f"the task needs more memory than tasks.memory.max.bytes={bytes_max}"
        except OSError as error:
            await asyncio.wait([self._end], timeout=EXIT_S)  # `_read` reports a process that has exited
            reason = f"tasks.memory.max.bytes cannot be enforced, because the task's memory use cannot be read: {error}"
        if not self._end.done():
            self._process.kill()
            self._end.set_exception(ConnectError(reason))

    def _finish(self, end: End | None) -> None:
        if not self._end.done():
            self._end.set_result(end)

    async def _answer(self, call: Call) -> None:
        assert call.number is not None, "a caller waits for it"
        result, error = None, None
        try:
            result = await getattr(self._host, call.method)(*call.arguments)
        except Exception as raised:
            error = raised
        self._send(Answer(call.number, result, error))

    def _send(self, message: Told | Answer) -> None:
        # If the process has died, `_read` detects it.
        with suppress(OSError):
            self._connection.send(message)

    async def _tell(self) -> None:
        """Forward the pause and stop signals, and kill the process if the task does not stop in time."""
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
        log.error(
            "a task did not stop in time, and its process was killed",
            extra={"task": str(self._plan.id), "grace_s": grace_s, "help": "the connector's code is stuck"},
        )
        self._process.kill()


def _used_bytes(process_id: int) -> int:
    """The resident and swapped memory of a process, without mapped files, which the kernel can drop."""
    status = Path(f"/proc/{process_id}/status").read_bytes()
    # Sandboxes such as gVisor report only the total.
    fields = rb"RssAnon|RssShmem|VmSwap" if b"\nRssAnon:" in status else rb"VmRSS"
    return sum(map(int, re.findall(rb"\n(?:%b):\s+(\d+) kB" % fields, status))) * 1_024


def _levels() -> dict[str, int]:
    named = {name: one.level for name, one in logging.root.manager.loggerDict.items() if isinstance(one, logging.Logger) and one.level}
    return {"root": logging.root.level, **named}
