"""Names a handler call that does not end, with the code in which it is stuck.

`process` keeps polling while handlers run, so `max.poll.interval.ms` does not notice such a call. A handler that blocks the event loop
also stops the polls, so a thread watches for that.
"""

from __future__ import annotations

import asyncio
import logging
import math
import sys
import threading
import traceback
from collections.abc import Collection
from contextlib import suppress
from types import FrameType
from typing import Any, Final, final

from odradek.client.processing.core.dispatcher import Call
from odradek.client.processing.handler import describe

log = logging.getLogger("odradek.client")

# Without `timeout_s`, a call is named at this age, or at `max.poll.interval.ms` if that is less.
HUNG_AGE_S: Final = 30.0
# A call that blocks the event loop is named at this age, which is before a worker's deadline for stopping.
BLOCKED_AGE_S: Final = 10.0
# A call is named this long after its timeout, or after it has started to delay a stop.
OVERDUE_S: Final = 5.0
_REPEAT_INTERVAL_S: Final = 60.0
# The innermost frames that a message shows.
_FRAMES_MAX: Final = 8
# The watchdog checks this many times in the age at which a call is named.
_WATCHDOG_CHECKS: Final = 4


@final
class HungHandlers:
    """Logs the oldest hung call at most once a minute. `running` always has the current calls, with the oldest first."""

    def __init__(self, running: Collection[Call], timeout_s: float | None, max_poll_interval_s: float, *, is_threaded: bool) -> None:
        self._running = running
        self._is_threaded = is_threaded
        self._loop = asyncio.get_running_loop()
        self._loop_thread_id = threading.get_ident()
        untimed_age_s = min(HUNG_AGE_S, max_poll_interval_s)
        self._blocked_age_s = min(BLOCKED_AGE_S, untimed_age_s)
        self._hung_age_s = untimed_age_s if timeout_s is None else timeout_s + OVERDUE_S
        self._next_warning_s = -math.inf
        self._stop_warning_s = math.inf
        self._check_count = 0
        self._is_closed = threading.Event()

    def start(self) -> None:
        if not self._is_threaded:
            with suppress(RuntimeError):  # the system allows no more threads
                threading.Thread(target=self._watch_loop, name="odradek-handler-watchdog", daemon=True).start()

    def close(self) -> None:
        self._is_closed.set()

    def on_stop(self) -> None:
        self._stop_warning_s = self._loop.time() + OVERDUE_S

    def check(self) -> None:
        self._check_count += 1
        now_s = self._loop.time()
        oldest = next(iter(self._running), None)
        if oldest is None:
            return
        is_hung = now_s - oldest.started_s >= self._hung_age_s and now_s >= self._next_warning_s
        if is_hung or now_s >= self._stop_warning_s:
            self._next_warning_s = now_s + _REPEAT_INTERVAL_S
            if now_s >= self._stop_warning_s:
                self._stop_warning_s = math.inf
            log.warning(
                "a handler has not returned, and its key waits for it: %s",
                self._describe(oldest),
                extra={"help": "set timeout_s, or give the handler's own I/O a timeout"},
            )

    def report_unfinished(self) -> None:
        """The run is about to end without waiting for its calls."""
        oldest = next(iter(self._running), None)
        if oldest is not None:
            log.warning("process is ending before its handlers, and unfinished records will be repeated: %s", self._describe(oldest))

    def _describe(self, call: Call) -> str:
        runner = call.runner
        frames = _awaiting_frames(runner) if isinstance(runner, asyncio.Task) else _thread_frames(runner)
        age_s = self._loop.time() - call.started_s
        count = len(self._running)
        return f"the call for {describe(call)} has run for {age_s:.1f} s ({count} running), and is in {_format(frames)}"

    def _watch_loop(self) -> None:
        """Runs in its own thread."""
        seen_count = stalled_checks = 0
        while not self._is_closed.wait(self._blocked_age_s / _WATCHDOG_CHECKS):
            stalled_checks = stalled_checks + 1 if self._check_count == seen_count else 0
            seen_count = self._check_count
            if self._loop.is_closed():
                return
            if stalled_checks == _WATCHDOG_CHECKS:
                self._report_blocked_loop()

    def _report_blocked_loop(self) -> None:
        task = asyncio.current_task(self._loop)
        for call in list(self._running):
            if task is not None and call.runner is task:
                log.warning(
                    "a handler is blocking the event loop, so it cannot be timed out or stopped: "
                    "the call for %s has run for %.1f s, and is in %s",
                    describe(call),
                    self._loop.time() - call.started_s,
                    _format(_thread_frames(self._loop_thread_id)),
                    extra={"help": "await the blocking call, or use the blocking consumer"},
                )


def _awaiting_frames(task: asyncio.Task[None]) -> list[FrameType]:
    """The innermost frame is first. `Task.get_stack` has only the outermost one."""
    frames: list[FrameType] = []
    awaitable: Any = task.get_coro()
    while (frame := getattr(awaitable, "cr_frame", None) or getattr(awaitable, "gi_frame", None)) is not None:
        frames.append(frame)
        awaitable = getattr(awaitable, "cr_await", None) or getattr(awaitable, "gi_yieldfrom", None)
    return frames[::-1]


def _thread_frames(thread_id: int | None) -> list[FrameType]:
    innermost = None if thread_id is None else sys._current_frames().get(thread_id)
    return [] if innermost is None else [frame for frame, _ in traceback.walk_stack(innermost)]


def _format(frames: list[FrameType]) -> str:
    """The frames from the innermost one to the handler. If there are too many, those in the middle are omitted."""
    locations = []
    for frame in frames:
        if frame.f_globals.get("__package__") == __package__:
            break
        locations.append(f"{frame.f_code.co_name} ({frame.f_code.co_filename}:{frame.f_lineno})")
    if len(locations) > _FRAMES_MAX:
        locations[_FRAMES_MAX // 2 : -_FRAMES_MAX // 2] = ["..."]
    return ", called by ".join(locations) or "code without a Python frame"
