"""Runs a worker as the main activity of a program: logging, signals, the deadline for stopping, and the exit code.

A handler can block the event loop, so a separate thread enforces the deadline.
"""

from __future__ import annotations

import asyncio
import logging
import math
import os
import queue
import threading
import time
from collections.abc import Callable
from enum import Enum, IntEnum, auto
from typing import Final, NoReturn, final

from odradek.base.errors import Misuse, OdradekError, SettingError
from odradek.base.process.stop_signals import stop_signals
from odradek.client.processing.errors import ProcessingFailed
from odradek.services.programs import prepare_to_run
from odradek.worker.session import CLOSE_TIMEOUT_S, Session

log = logging.getLogger("odradek.worker")

# After `stop_timeout_s`, the process has this long to leave its group and close the application's resources.
EXIT_S: Final = CLOSE_TIMEOUT_S + 3.0
_CHECK_INTERVAL_S: Final = 0.5
_LAST_LOG_LINE_S: Final = 1.0


class WorkerExit(IntEnum):
    """These agree with the exit codes of the `odradek` command."""

    FAILED = 1
    INVALID = 2
    STOP_TIMED_OUT = 124
    INTERRUPTED = 130


def launch(new_session: Callable[[], Session]) -> None:
    """Return after a clean stop, and otherwise log the reason and raise SystemExit."""
    prepare_to_run("odradek.worker", "await worker.serve()")
    try:
        session = new_session()
        _run(session)
    except (SettingError, Misuse) as error:
        _fail(error, WorkerExit.INVALID)
    except Exception as error:
        _fail(error, WorkerExit.FAILED)
    if session.has_stop_timed_out:
        log.error("the worker did not stop in time; its unfinished records will be repeated")
        raise SystemExit(int(WorkerExit.STOP_TIMED_OUT))
    log.info("the worker has stopped")


def _fail(error: Exception, code: WorkerExit) -> NoReturn:
    """Only an error in the application's code gets a traceback."""
    traced: BaseException | None = error
    if isinstance(error, ProcessingFailed):
        traced = error.__cause__
    elif isinstance(error, OdradekError | ModuleNotFoundError):
        traced = None
    log.error(f"the worker has failed: {error}", exc_info=traced)
    raise SystemExit(int(code)) from error


def _run(session: Session) -> None:
    watchdog = _Watchdog(session)

    async def run_session() -> None:
        try:
            await session.run()
        finally:
            # `asyncio.run` now waits for the application's remaining tasks and threads.
            watchdog.notify(_Event.ENDING)

    threading.Thread(target=watchdog.watch, name="worker-stop-deadline", daemon=True).start()
    try:
        with stop_signals(lambda: watchdog.notify(_Event.SIGNAL), lambda: watchdog.notify(_Event.SECOND_SIGNAL)):
            asyncio.run(run_session())
    finally:
        watchdog.notify(_Event.ENDED)


class _Event(Enum):
    SIGNAL = auto()
    SECOND_SIGNAL = auto()
    ENDING = auto()
    ENDED = auto()


@final
class _Watchdog:
    """`notify` is safe in a signal handler, which could deadlock if it logged."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._events: queue.SimpleQueue[_Event] = queue.SimpleQueue()

    def notify(self, event: _Event) -> None:
        self._events.put(event)

    def watch(self) -> None:
        stop_timeout_s = self._session.job.options.stop_timeout_s or 0.0
        deadline_s = math.inf
        while (event := self._next_event()) is not _Event.ENDED:
            now_s = time.monotonic()
            if event is _Event.SECOND_SIGNAL:
                self._exit("the worker exits after a second signal", WorkerExit.INTERRUPTED)
            if event is _Event.SIGNAL:
                self._session.stop()
                log.info("stopping the worker; a second signal stops it immediately", extra={"timeout_s": stop_timeout_s})
            if self._session.is_stopping:
                deadline_s = min(deadline_s, now_s + stop_timeout_s + EXIT_S)
            if event is _Event.ENDING:
                deadline_s = min(deadline_s, now_s + EXIT_S)
            if now_s >= deadline_s:
                self._exit("the worker did not stop in time", WorkerExit.STOP_TIMED_OUT)

    def _next_event(self) -> _Event | None:
        try:
            return self._events.get(timeout=_CHECK_INTERVAL_S)
        except queue.Empty:
            return None

    def _exit(self, reason: str, code: WorkerExit) -> NoReturn:
        # The application's log handler may be what is blocked.
        timer = threading.Timer(_LAST_LOG_LINE_S, os._exit, [code])
        timer.start()
        log.error(f"{reason}; the records since the last commit will be repeated")
        logging.shutdown()
        os._exit(code)
