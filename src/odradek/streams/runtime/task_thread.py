"""Runs a worker's operators, state commits and restorations in a thread, while its clients stay on the event loop.

The thread and the loop never use a task at the same time. The worker awaits each call, and its calls run one at a time. Other code on the
loop may use the stores only while `is_running` is false: between two calls, and while an operator has paused.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from queue import Empty, SimpleQueue
from typing import Any, NamedTuple, TypeVar, final

from odradek.streams.errors import FatalError
from odradek.streams.processors.pacer import Pacer
from odradek.streams.runtime.time_sharing import TimeAccount

T = TypeVar("T")


class _Abandoned(BaseException):
    """Unwinds a call whose worker is closing. The worker then discards the task's uncommitted state."""


class _Report(NamedTuple):
    """The end of a slice."""

    cpu_s: float
    is_finished: bool
    result: Any = None
    error: BaseException | None = None


@final
class TaskThread(Pacer):
    """Only `pause` is called in the thread. `on_long_call` is called when a call pauses after much work."""

    def __init__(self, account: TimeAccount, name: str, on_long_call: Callable[[], None]) -> None:
        super().__init__()
        self.is_running = False
        # How long the calls have waited for their turns.
        self.waited_s = 0.0
        self._account = account
        self._sharing = account.sharing
        self._on_long_call = on_long_call
        self._loop = asyncio.get_running_loop()
        self._thread = threading.Thread(target=self._main, name=name, daemon=True)
        self._one_call = asyncio.Lock()
        # A function starts a call. None continues a paused call, and otherwise ends the thread.
        self._commands: SimpleQueue[Callable[[], Any] | None] = SimpleQueue()
        self._reports: SimpleQueue[_Report] = SimpleQueue()
        self._has_report: asyncio.Event | None = None
        self._stopped = asyncio.Event()
        self._was_costly = self._is_paused = self._is_abandoned = self._is_closed = False
        self._reported_cpu_s = 0.0

    @property
    def has_call(self) -> bool:
        """Whether a call is waiting for its turn, running or paused."""
        return self._one_call.locked()

    @property
    def has_long_call(self) -> bool:
        """Whether there is a call that the loop does not wait for."""
        return self.is_running or self._is_paused or self.has_costly_call

    @property
    def has_costly_call(self) -> bool:
        """Whether there is a call, and the latest slice has used much CPU time."""
        return self.has_call and self._was_costly

    async def until_stopped(self) -> None:
        """Return when the caller may use the stores, until its next `await`."""
        while self.is_running:
            await self._stopped.wait()

    async def until_idle(self) -> None:
        """Return when no call has started, until the caller's next `await`."""
        async with self._one_call:
            pass

    async def run(self, function: Callable[[], T]) -> T:
        """Return what the function returns in the thread. If this is cancelled, the function has ended by the time that it raises."""
        async with self._one_call:
            try:
                report = await self._run_slice(function)
                while not report.is_finished:
                    report = await self._run_slice(None)
            except BaseException:
                await self._abandon()
                raise
        if isinstance(report.error, _Abandoned):
            raise FatalError("the worker was closed during a call")
        if report.error is not None:
            raise report.error
        result: T = report.result
        return result

    def close(self) -> None:
        """End the thread. This blocks if a call is still running."""
        if not self._is_closed:
            self._is_closed = self._is_abandoned = self.is_due = True
            self._commands.put(None)
            self._commands.put(None)
            if self.is_running or self._is_paused:
                self._thread.join()

    async def _run_slice(self, command: Callable[[], Any] | None) -> _Report:
        sharing = self._sharing
        queued_s = sharing.clock()
        if self._was_costly or self._is_paused:
            # The queries that have waited for the previous slice go first.
            await asyncio.sleep(0)
            async with sharing.turn(self._account):
                started_s = self._start(command, queued_s)
                return self._finish(await self._await_report(), started_s)
        await sharing.wait_for_loop()
        started_s = self._start(command, queued_s)
        report = None
        with suppress(Empty):
            report = self._reports.get(timeout=sharing.budgets.loop_s)
        sharing.note_held(sharing.clock() - started_s)
        return self._finish(report or await self._await_report(), started_s)

    def _start(self, command: Callable[[], Any] | None, queued_s: float) -> float:
        if self._is_closed:
            raise FatalError("the worker was closed during a call")
        if self._thread.ident is None:
            self._thread.start()
        started_s = self._sharing.clock()
        self.waited_s += started_s - queued_s
        self.is_running = True
        self.is_due = self._sharing.budgets.slice_s <= 0
        self._stopped.clear()
        self._commands.put(command)
        return started_s

    async def _await_report(self) -> _Report:
        self._has_report = has_report = asyncio.Event()
        slice_end = self._loop.call_later(self._sharing.budgets.slice_s, self._end_slice)
        try:
            while self._reports.empty():
                await has_report.wait()
                has_report.clear()
        finally:
            slice_end.cancel()
            self._has_report = None
        return self._reports.get()

    def _end_slice(self) -> None:
        self.is_due = True

    def _finish(self, report: _Report, started_s: float) -> _Report:
        elapsed_s = self._sharing.clock() - started_s
        self.busy_s += elapsed_s
        self._account.charge(elapsed_s, report.cpu_s)
        self._is_paused = not report.is_finished
        # The elapsed time would make every call costly on a busy machine.
        self._was_costly = report.cpu_s > self._sharing.budgets.loop_s
        self.is_running = self.is_due = False
        self._stopped.set()
        if self._is_paused and self._was_costly:
            self._on_long_call()
        return report

    async def _abandon(self) -> None:
        """Further cancellations must wait too, because the caller then closes the stores."""
        self._is_abandoned = True
        while self.is_running or (self._is_paused and not self._is_closed):
            started_s = self._sharing.clock()
            if not self.is_running:
                self._start(None, started_s)
            self.is_due = True
            with suppress(asyncio.CancelledError):
                self._finish(await self._await_report(), started_s)
        self._is_abandoned = self._is_closed

    # In the thread

    def _main(self) -> None:
        self._reported_cpu_s = self._sharing.cpu_clock()
        while self._run_next_call():
            pass

    def _run_next_call(self) -> bool:
        function = self._commands.get()
        if function is None:
            return False
        try:
            result = function()
        except BaseException as error:  # raised in the worker
            self._report(is_finished=True, error=error)
        else:
            self._report(is_finished=True, result=result)
        return True

    def pause(self) -> None:
        # The loop runs an operator's code when a task starts or closes.
        if threading.get_ident() != self._thread.ident:
            return
        if not self._is_abandoned:
            self._report(is_finished=False)
            self._commands.get()
        if self._is_abandoned:
            raise _Abandoned

    def _report(self, *, is_finished: bool, result: Any = None, error: BaseException | None = None) -> None:
        cpu_s = self._sharing.cpu_clock()
        self._reports.put(_Report(cpu_s - self._reported_cpu_s, is_finished, result, error))
        self._reported_cpu_s = cpu_s
        has_report = self._has_report
        if has_report is not None:
            # The loop may have been closed without waiting for the worker.
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(has_report.set)


async def run_in(thread: TaskThread | None, function: Callable[[], T]) -> T:
    """Without a thread, this calls the function and does not yield to the loop."""
    if thread is None:
        return function()
    return await thread.run(function)
