"""Opening the logs that are there, in pieces that need nothing of one another and may run in threads.

A `LogToOpen` has its own surroundings until it is open: its own set of open files, its own rng, its own list of what is to be deleted. So a
thread that opens it touches nothing that another touches, and nothing of the node. Whoever has begun the opening (`LogDirectories`) takes
the log in when the thread is done, and only then does it share what all logs share.

A log is first looked at: what lies behind its recovery point has to be read again. If that is little, as after a clean stop, the log is
opened on the spot. What is more is planned: the busiest first, because the longest scan decides when all are done, and a short one
fits in anywhere.

What is in the way of one log only (a shortage, a format that this release does not know) is noted as its `obstacle`, and the others are
opened. A directory that has the name of a log and holds none, but something else, is a person's, and is left alone.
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
from odradek.storage.log.location import LogLocation
from odradek.storage.log.log import Log
from odradek.storage.recovery.closed_logs import reopened

# Up to this size a scan takes less time than planning it would.
UNPLANNED_BYTES_MAX = 1 << 20
# Logs that are looked at in one go: some milliseconds, so that a stop is heard and threads have equal parts.
LOGS_PER_PORTION = 64


class OpeningStopped(Exception):
    """Somebody wants the node to stop: what was begun is left, and the directory is as a crash would leave it."""


@dataclass(slots=True)
class OpeningControl:
    """Set by the loop, read by the threads."""

    is_stopped: bool = False

    def check(self) -> None:
        """Raises OpeningStopped when that is wanted."""
        if self.is_stopped:
            raise OpeningStopped


@dataclass(slots=True, kw_only=True, eq=False)
class LogToOpen:
    """One log, its settings and what the checkpoints say of it. `log` is there once it is open.

    `obstacle` is why it could not be opened, where that concerns no other log; `is_foreign` says that there is no log, but something else.
    """

    location: LogLocation
    configuration: LogConfiguration
    recovery_point: int
    log_start_offset: int
    high_watermark: int
    was_clean: bool
    rng_seed: int
    first_dirty_offset: int | None = None
    bytes_to_scan: int = 0
    bytes_scanned: int = 0
    log: Log | None = None
    obstacle: OSError | LegacyBatches | None = None
    is_foreign: bool = False
    # What the last clean stop has written of it (`closed_logs`).
    closed: bytes | None = None
    _names: list[str] | None = None

    @property
    def topic_partition(self) -> TopicPartition:
        return self.location.topic_partition

    def reopen(self) -> bool:
        """Open it as the last clean stop has left it, if nobody has changed it since; whether it is open."""
        if self.closed is None:
            return False
        line, self.closed = self.closed, None
        if self.configuration.segment_jitter_ms > 0:
            self.location.rng = random.Random(self.rng_seed)
        loaded = reopened(line, self.location, self.configuration, self.log_start_offset)
        if loaded is None:
            return False
        self._take(Log(self.location, self.configuration, loaded))
        return True

    def survey(self) -> None:
        """Find out how much has to be read again.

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
        """Whether the checkpoints know of anything durable in it that has not been deleted."""
        return self.recovery_point > self.log_start_offset

    def open(self, control: OpeningControl) -> None:
        """Open it, which recovers it where that is needed.

        Raises:
            OSError: the disk failed.
            OpeningStopped: before it was done.
        """
        location = self.location
        names = self._names if self._names is not None else location.filesystem.list_names(location.directory)
        self._names = None
        if holds_something_else(names):
            self.is_foreign = True
            return
        location.open_files = OpenFiles(location.filesystem)
        location.rng = random.Random(self.rng_seed) if self.configuration.segment_jitter_ms > 0 else location.rng
        location.deletions = DelayedDeletions(location.filesystem)
        opened = Log.load(
            location,
            self.configuration,
            recovery_point=self.recovery_point,
            log_start_offset=self.log_start_offset,
            was_clean=self.was_clean,
            names=names,
            on_scanned=lambda scanned_bytes: self._note_scanned(scanned_bytes, control),
        )
        opened.release_files()
        self._take(opened)

    def _take(self, opened: Log) -> None:
        opened.high_watermark = self.high_watermark
        opened.first_dirty_offset = self.first_dirty_offset
        self.log = opened

    @contextmanager
    def noting_obstacle(self) -> Iterator[None]:
        """For looking at the log and opening it: what is only in its own way is noted; an error of the disk passes."""
        try:
            yield
        except LegacyBatches as error:
            self.obstacle = error
        except OSError as error:
            if not is_shortage(error):
                raise
            self.obstacle = error

    def open_alone(self, control: OpeningControl) -> None:
        """As `open`; `obstacle` says afterwards what was in its way, if only this log is concerned."""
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
        """Those of which the last clean stop has written something, in portions to be opened again."""
        return _portions([log for log in self.logs if log.closed is not None])

    def portions(self) -> Iterator[Sequence[LogToOpen]]:
        """Those that are not open, in portions to be looked at."""
        return _portions([log for log in self.logs if log.log is None])

    def plan(self) -> list[LogToOpen]:
        """Those that were looked at and are not open yet, in the order in which to open them."""
        return busiest_first(log for log in self.logs if log.log is None and log.obstacle is None and not log.is_foreign)


def _portions(logs: Sequence[LogToOpen]) -> Iterator[Sequence[LogToOpen]]:
    for first in range(0, len(logs), LOGS_PER_PORTION):
        yield logs[first : first + LOGS_PER_PORTION]


def busiest_first(logs: Iterable[LogToOpen]) -> list[LogToOpen]:
    """The longest scan first; equal ones in the order of their names, so that two starts are alike."""
    return sorted(logs, key=lambda log: (-log.bytes_to_scan, log.topic_partition))


def reopen_each(portion: Sequence[LogToOpen], control: OpeningControl) -> None:
    """Open those logs that are as the last clean stop has left them. This is work for one thread: it hardly waits for the disk.

    Raises:
        OpeningStopped: before all were looked at.
    """
    for log in portion:
        control.check()
        log.reopen()


def look_at(portion: Sequence[LogToOpen], control: OpeningControl) -> None:
    """Look at each log, and open those that need no plan.

    Raises:
        OSError: the disk failed.
        OpeningStopped: before all were looked at.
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
    """Whether a directory with these names in it is somebody's own, though its name is that of a log. An empty one may become a log."""
    return bool(names) and not any(is_file_of_log(name) for name in names)


def _names_behind(names: Iterable[str], recovery_point: int) -> list[str]:
    """The segments that can hold something at or behind `recovery_point`."""
    found = sorted((offset, name) for name in names if name.endswith(LOG_SUFFIX) and (offset := offset_of(name)) is not None)
    first = 0
    for index, (offset, _) in enumerate(found):
        if offset <= recovery_point:
            first = index
    return [name for _, name in found[first:]]
