"""Removes a journal's files, after flushing the logs that depend on them. That bounds its size, and how long it keeps a record."""

from __future__ import annotations

from contextlib import suppress
from typing import final

from odradek.base.errors import StorageFailure
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.errors import NoRoom
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.journal.backlog import LogBacklog
from odradek.storage.journal.contents import JournalContents, remove_journal
from odradek.storage.journal.log_flushes import LogFlushes
from odradek.storage.log.flush_work import FlushWork
from odradek.storage.log.log import Log


@final
class Retirement:
    """The removal of a journal's `contents`.

    Call `prepare` for each of `logs`, run and end `flushes`, and call `remove` only if all of that has succeeded.
    """

    def __init__(self, filesystem: FileSystem, directory: LogDirectory, contents: JournalContents, logs: list[LogBacklog[Log]]) -> None:
        self._filesystem = filesystem
        self._path = directory.path
        self.contents = contents
        self.logs = logs
        self.flushes = LogFlushes(directory)

    def prepare(self, backlog: LogBacklog[Log]) -> bool:
        """Add the log's flush. Returns False if the log cannot be flushed now."""
        held = backlog.log
        if held.is_half_cut:
            return False
        if held.is_offline or held.tail.backlog is not backlog:
            # The log is being deleted, or has moved to another directory.
            return True
        try:
            self.flushes.add(held, _begin_flush(held, holds_files=self.flushes.can_hold_files))
        except StorageFailure:
            return False
        return True

    def remove(self) -> None:
        """Remove the files, in any thread. Raises OSError if the disk has failed."""
        remove_journal(self._filesystem, self._path, self.contents)


def _begin_flush(held: Log, *, holds_files: bool) -> FlushWork:
    """A complete flush if one is due and fits on the disk. Otherwise only the segments are synced, which may have been truncated."""
    work: FlushWork | None = None
    with suppress(NoRoom):
        work = held.begin_flush(holds_files=holds_files)
    return work or held.begin_flush_of_batches(holds_files=holds_files)
