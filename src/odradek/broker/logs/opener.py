"""Opens the node's logs with up to `num.recovery.threads.per.data.dir` threads per directory, and reports the progress.

Logs that are unchanged since the last clean shutdown are opened first. Every other log is then inspected, and opened immediately if it
needs little or no scanning. Logs that need a scan come last, the busiest first (`storage.recovery.tasks`).

The event loop only dispatches work and collects results, so it handles a signal immediately: the threads stop at their next block, nothing
is marked clean, and the next start recovers from the same point as this one.

A disk failure takes its directory offline and stops the work there. The other directories continue.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Executor
from dataclasses import field

from odradek.base.clock import Clock
from odradek.base.quick_dataclass import dataclass
from odradek.broker.logs.disk_pool import run_in_pool
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.recovery.progress import RecoveryProgress
from odradek.storage.recovery.tasks import DirectoryOpening, LogToOpen, OpeningControl, OpeningStopped, look_at, reopen_each

log = logging.getLogger(__name__)

# The intervals for reporting progress to a listener and to the log.
WATCHED_INTERVAL_MS = 200
LOGGED_INTERVAL_MS = 10_000

ProgressListener = Callable[[RecoveryProgress], None]


@dataclass(slots=True)
class _Work:
    """The remaining work of one directory in a round."""

    opening: DirectoryOpening
    open: Callable[[Sequence[LogToOpen], OpeningControl], None]
    portions: deque[Sequence[LogToOpen]] = field(default_factory=deque)


class LogOpener:
    """Opens all logs of a node once. Progress goes to `on_progress` several times a second, or else to the log every ten seconds."""

    def __init__(
        self, logs: LogDirectories, clock: Clock, pool: Executor, *, threads_per_directory: int, on_progress: ProgressListener | None = None
    ) -> None:
        self._logs = logs
        self._clock = clock
        self._pool = pool
        self._threads_per_directory = threads_per_directory
        self._on_progress = on_progress
        self._control = OpeningControl()
        self._openings: list[DirectoryOpening] = []
        self._opened_count = 0
        self._is_interrupted = False
        self._began_ms = clock.monotonic_ms()

    async def open_all(self, configuration_of: Callable[[str], LogConfiguration], stop: asyncio.Event) -> bool:
        """Open every log. Return False if `stop` was set first.

        Raises:
            StartRefused: two directories hold the same partition.
            BaseExceptionGroup: a log is in a state that this release cannot open.
        """
        await run_in_pool(self._logs.read_journals(), self._pool)
        self._openings = self._logs.begin_opening(configuration_of)
        async with asyncio.TaskGroup() as tasks:
            background = [tasks.create_task(self._watch(stop)), tasks.create_task(self._report())]
            try:
                for opening in self._openings:
                    await self._do(_Work(opening, reopen_each, deque(opening.closed_portions())))
                await self._do_all(_Work(opening, look_at, deque(opening.portions())) for opening in self._openings)
                plans = [(opening, opening.plan()) for opening in self._openings if opening.directory.is_online]
                self._announce(plans)
                await self._do_all(_Work(opening, _open_each, deque([waiting] for waiting in plan)) for opening, plan in plans)
            finally:
                for task in background:
                    task.cancel()
        self._report_end()
        if not self._is_interrupted:
            self._logs.end_opening()
        return not self._is_interrupted

    def progress(self) -> RecoveryProgress:
        everything = [found for opening in self._openings for found in opening.logs]
        return RecoveryProgress(
            logs_done=self._opened_count,
            logs_total=len(everything),
            bytes_done=sum(found.bytes_scanned for found in everything),
            bytes_total=sum(found.bytes_to_scan for found in everything),
            elapsed_ms=self._clock.monotonic_ms() - self._began_ms,
        )

    async def _do_all(self, works: Iterable[_Work]) -> None:
        """Each directory has its threads, and each thread takes the next portion when it is done with one."""
        async with asyncio.TaskGroup() as tasks:
            for work in works:
                for _ in range(min(self._threads_per_directory, len(work.portions))):
                    tasks.create_task(self._do(work))

    async def _do(self, work: _Work) -> None:
        loop = asyncio.get_running_loop()
        while work.portions and work.opening.directory.is_online:
            portion = work.portions.popleft()
            try:
                await loop.run_in_executor(self._pool, work.open, portion, self._control)
            except OpeningStopped:
                self._is_interrupted = True
                return
            except OSError as error:
                self._logs.opening_failed(work.opening, error)
            except BaseException:
                self._control.is_stopped = True
                raise
            finally:
                self._opened_count += self._logs.take_in(work.opening, portion)

    async def _watch(self, stop: asyncio.Event) -> None:
        await stop.wait()
        self._control.is_stopped = True

    async def _report(self) -> None:
        while True:
            await asyncio.sleep((LOGGED_INTERVAL_MS if self._on_progress is None else WATCHED_INTERVAL_MS) / 1000)
            if self._on_progress is not None:
                self._on_progress(self.progress())
            else:
                log.warning("logs are being opened", extra=_fields(self.progress()))

    def _announce(self, plans: Sequence[tuple[DirectoryOpening, Sequence[LogToOpen]]]) -> None:
        for opening, plan in plans:
            if plan:
                log.warning(
                    "the last stop was not clean: scanning logs",
                    extra={
                        "directory": opening.directory.path,
                        "logs": len(plan),
                        "bytes": sum(waiting.bytes_to_scan for waiting in plan),
                        "threads": self._threads_per_directory,
                    },
                )

    def _report_end(self) -> None:
        progress = self.progress()
        if self._on_progress is not None:
            self._on_progress(progress)
        if self._is_interrupted:
            log.warning("log loading was interrupted; the next start repeats it", extra=_fields(progress))
        elif progress.logs_total:
            log.info("logs are open", extra=_fields(progress))


def _open_each(portion: Sequence[LogToOpen], control: OpeningControl) -> None:
    for waiting in portion:
        control.check()
        waiting.open_alone(control)


def _fields(progress: RecoveryProgress) -> dict[str, object]:
    return {
        "logs": f"{progress.logs_done} of {progress.logs_total}",
        "bytes": f"{progress.bytes_done} of {progress.bytes_total}",
        "bytes_per_s": progress.bytes_per_s,
        "left_ms": progress.left_ms,
        "elapsed_ms": progress.elapsed_ms,
    }
