"""Flushes several logs of one directory in one thread. Many logs share one sync of their file system, where the system supports that."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from odradek.base.errors import StorageFailure
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.errors import EpochsUnwritten
from odradek.storage.log.flush_work import FlushWork, run_all

if TYPE_CHECKING:
    from odradek.storage.log.log import Log

# Only this many logs keep their files open. The files of the others are opened one at a time.
LOGS_WITH_OPEN_FILES_MAX: Final = 16
# Syncing a file system also waits for the writes of other programs, so it is used only where it saves several hundred fsyncs.
SYNCED_TOGETHER_MIN: Final = 100


@final
class LogFlushes:
    """Call `add` for each log and `end` on the event loop, and `run` in between in any thread."""

    def __init__(self, directory: LogDirectory) -> None:
        self._directory = directory
        self._works: list[tuple[Log, FlushWork]] = []
        self._log_paths: list[str] = []
        self._failures: dict[FlushWork, StorageFailure] = {}
        self._has_run = False

    @property
    def can_hold_files(self) -> bool:
        """Whether the next work may keep its files open."""
        return len(self._works) < LOGS_WITH_OPEN_FILES_MAX

    def add(self, held: Log, work: FlushWork) -> None:
        self._works.append((held, work))
        self._log_paths.append(held.directory)

    def run(self) -> None:
        works = [work for _, work in self._works]
        try:
            is_synced = len(works) >= SYNCED_TOGETHER_MIN and self._sync_together()
        except OSError as error:
            failure = StorageFailure(f"{self._directory.path} could not be synced: {error}")
            failure.__cause__ = error
            self._failures = dict.fromkeys(works, failure)
        else:
            self._failures = run_all(work for work in works if not is_synced or work.epochs is not None)
        self._has_run = True

    def _sync_together(self) -> bool:
        directory = self._directory
        if len(directory.coverable(self._log_paths)) < len(self._log_paths):
            return False
        if directory.health is None:
            directory.sync_all()
        else:
            directory.health.call(directory.sync_all, is_sync=True)
        return True

    def end(self) -> list[Log]:
        """Apply the outcome, and return the logs that were not flushed. Those are offline, unless their flush can be retried."""
        # A work keeps its files open. A deleted segment must free its space even if something still refers to the ended round.
        works, self._works = self._works, []
        failures, self._failures = self._failures, {}
        failed: list[Log] = []
        for held, work in works:
            failure = failures.get(work)
            if isinstance(failure, EpochsUnwritten):
                # The journal needs only the batches to be durable, and must be retired on a full disk too.
                continue
            if failure is not None:
                held.flush_failed(failure)
            if failure is None and self._has_run:
                held.end_flush(work)
            else:
                failed.append(held)
        return failed
