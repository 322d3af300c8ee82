"""Opens existing logs as independent tasks that can run in threads.

Until it is open, a `LogToOpen` has its own open files, random generator and deletion list, so its thread shares no state with other threads
or the node. `LogDirectories` adopts the log when the thread is done, and only then does it use the shared resources.

Each log is first surveyed for the bytes past its recovery point, which must be scanned. If there are few, as after a clean shutdown, the
log is opened immediately. The others are scheduled largest first, because the longest scan determines the total time.

A problem that affects only one log (a shortage, an unsupported format) is recorded as its `obstacle`, and the other logs are opened. A
directory that is named like a log but holds other files is left untouched.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import field

from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.directories.log_removal import is_file_of_log
from odradek.storage.errors import LegacyBatches, is_shortage
from odradek.storage.files.delayed_deletions import DelayedDeletions
from odradek.storage.files.names import LOG_SUFFIX, offset_of
from odradek.storage.files.open_files import OpenFiles
from odradek.storage.journal.contents import JournaledLog
from odradek.storage.journal.replay import fill_gaps, replay
from odradek.storage.log.location import LogLocation, Salvaged
from odradek.storage.log.log import Log
from odradek.storage.recovery.closed_logs import reopened

# Up to this size a scan takes less time than planning it would.
UNPLANNED_BYTES_MAX = 1 << 20
# Logs per task: a few milliseconds of work, so that a shutdown is noticed quickly and threads get equal shares.
LOGS_PER_PORTION = 64
# Recovery scans one segment after another, and several logs are recovered concurrently.
OPEN_FILES_PER_TASK_MAX = 16


class OpeningStopped(Exception):
    """The node is shutting down. Loading is abandoned, and the directory is left as after a crash."""


@dataclass(slots=True)
class OpeningControl:
    """Set by the loop, read by the threads."""

    is_stopped: bool = False

    def check(self) -> None:
        """Raises OpeningStopped if a shutdown was requested."""
        if self.is_stopped:
            raise OpeningStopped


@dataclass(slots=True, kw_only=True, eq=False)
class LogToOpen:
    """One log with its settings and checkpointed offsets. `log` is set once it is open.

    `obstacle` is an error that kept only this log from opening. `is_foreign` means that the directory holds something other than a log.
    """

    location: LogLocation
    configuration: LogConfiguration
    recovery_point: int
    log_start_offset: int
    high_watermark: int
    was_clean: bool
    rng_seed: int
    first_segment_offset: int | None = None
    first_dirty_offset: int | None = None
    unchecked_offset: int = 0
    bytes_to_scan: int = 0
    bytes_scanned: int = 0
    log: Log | None = None
    obstacle: OSError | LegacyBatches | None = None
    is_foreign: bool = False
    # Its line from the last clean shutdown (`closed_logs`).
    closed: bytes | None = None
    # Its writes in the journal that a crash has left.
    journaled: JournaledLog | None = None
    _names: list[str] | None = None

    @property
    def topic_partition(self) -> TopicPartition:
        return self.location.topic_partition

    def reopen(self) -> bool:
        """Open the log from its `closed` line if its files are unchanged. Returns whether it is open."""
        if self.closed is None:
            return False
        line, self.closed = self.closed, None
        if self.journaled is not None:
            # A power loss can leave the files as they were at that shutdown.
            return False
        if self.configuration.segment_jitter_ms > 0:
            self.location.rng = random.Random(self.rng_seed)
        loaded = reopened(line, self.location, self.configuration, self.log_start_offset)
        if loaded is None:
            return False
        self._take(Log(self.location, self.configuration, loaded))
        return True

    def survey(self) -> None:
        """Determine how many bytes must be scanned.

        Raises:
            OSError: the disk failed.
        """
        if self.was_clean:
            return
        self._names = self.location.filesystem.list_names(self.location.directory)
        self.bytes_to_scan = sum(
            self.location.filesystem.size(f"{self.location.directory}/{name}") for name in _names_behind(self._names, self.recovery_point)
        )

    @property
    def holds_durable(self) -> bool:
        """Whether the checkpoints show durable records that have not been deleted."""
        return self.recovery_point > self.log_start_offset

    def open(self, control: OpeningControl) -> None:
        """Open the log, recovering it if needed.

        Raises:
            OSError: the disk failed.
            OpeningStopped: a shutdown was requested.
        """
        location = self.location
        names = self._names if self._names is not None else location.filesystem.list_names(location.directory)
        self._names = None
        if holds_something_else(names):
            self.is_foreign = True
            return
        location.open_files = OpenFiles(location.filesystem, OPEN_FILES_PER_TASK_MAX)
        location.rng = random.Random(self.rng_seed) if self.configuration.segment_jitter_ms > 0 else location.rng
        location.deletions = DelayedDeletions(location.filesystem)
        opened = self._load(names, control)
        if self.journaled is not None:
            if fill_gaps(opened, self.journaled, self.recovery_point):
                opened.release_files()
                opened = self._load(None, control)
            replay(opened, self.journaled)
        opened.release_files()
        self._take(opened)

    def _load(self, names: list[str] | None, control: OpeningControl) -> Log:
        salvaged = self.location.salvaged = Salvaged(restored_end=None if self.journaled is None else self.journaled.restored_end)
        opened = Log.load(
            self.location,
            self.configuration,
            recovery_point=self.recovery_point,
            log_start_offset=self.log_start_offset,
            first_segment_offset=self.first_segment_offset,
            was_clean=self.was_clean,
            names=names,
            on_scanned=lambda scanned_bytes: self._note_scanned(scanned_bytes, control),
        )
        # A later step of the recovery may have truncated a corrupt batch.
        opened.damage = tuple(damage for damage in salvaged.damage if damage.end_position <= damage.segment.size)
        return opened

    def _take(self, opened: Log) -> None:
        opened.high_watermark = self.high_watermark
        opened.first_dirty_offset = self.first_dirty_offset
        if self.unchecked_offset < opened.log_end_offset:
            opened.tail.unchecked_offset = self.unchecked_offset
        self.log = opened

    @contextmanager
    def noting_obstacle(self) -> Iterator[None]:
        """Record errors that affect only this log as its `obstacle`. Disk failures propagate."""
        try:
            yield
        except LegacyBatches as error:
            self.obstacle = error
        except OSError as error:
            if not is_shortage(error):
                raise
            self.obstacle = error

    def open_alone(self, control: OpeningControl) -> None:
        """Like `open`, but an error that affects only this log is stored in `obstacle`."""
        self.obstacle = None
        with self.noting_obstacle():
            self.open(control)

    def _note_scanned(self, scanned_bytes: int, control: OpeningControl) -> None:
        self.bytes_scanned += scanned_bytes
        control.check()


@dataclass(slots=True)
class DirectoryOpening:
    """The logs of one directory that are to be opened."""

    directory: LogDirectory
    logs: list[LogToOpen] = field(default_factory=list)

    def closed_portions(self) -> Iterator[Sequence[LogToOpen]]:
        """The logs that have a line from the last clean shutdown, in portions for `reopen_each`."""
        return _portions([log for log in self.logs if log.closed is not None])

    def portions(self) -> Iterator[Sequence[LogToOpen]]:
        """The logs that are not open, in portions for `look_at`."""
        return _portions([log for log in self.logs if log.log is None])

    def plan(self) -> list[LogToOpen]:
        """The surveyed logs that are not open yet, in opening order."""
        return busiest_first(log for log in self.logs if log.log is None and log.obstacle is None and not log.is_foreign)


def _portions(logs: Sequence[LogToOpen]) -> Iterator[Sequence[LogToOpen]]:
    for first in range(0, len(logs), LOGS_PER_PORTION):
        yield logs[first : first + LOGS_PER_PORTION]


def busiest_first(logs: Iterable[LogToOpen]) -> list[LogToOpen]:
    """Sort by longest scan first, then by name so that the order is deterministic."""
    return sorted(logs, key=lambda log: (-log.bytes_to_scan, log.topic_partition))


def reopen_each(portion: Sequence[LogToOpen], control: OpeningControl) -> None:
    """Open the logs that are unchanged since the last clean shutdown. One thread is enough, because this barely waits for the disk.

    Raises:
        OpeningStopped: a shutdown was requested.
    """
    for log in portion:
        control.check()
        log.reopen()


def look_at(portion: Sequence[LogToOpen], control: OpeningControl) -> None:
    """Survey each log, and open those with little to scan.

    Raises:
        OSError: the disk failed.
        OpeningStopped: a shutdown was requested.
    """
    for log in portion:
        control.check()
        if log.reopen():
            continue
        with log.noting_obstacle():
            log.survey()
            if log.bytes_to_scan <= UNPLANNED_BYTES_MAX:
                log.open(control)


def holds_something_else(names: Sequence[str]) -> bool:
    """Whether a directory that is named like a log holds only unrelated files. An empty directory may become a log."""
    return bool(names) and not any(is_file_of_log(name) for name in names)


def _names_behind(names: Iterable[str], recovery_point: int) -> list[str]:
    """The segments that can hold records at or after `recovery_point`."""
    found = sorted((offset, name) for name in names if name.endswith(LOG_SUFFIX) and (offset := offset_of(name)) is not None)
    first = 0
    for index, (offset, _) in enumerate(found):
        if offset <= recovery_point:
            first = index
    return [name for _, name in found[first:]]
