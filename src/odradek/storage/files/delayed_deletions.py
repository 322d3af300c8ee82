"""Removes renamed files and directories after `file.delete.delay.ms`.

Times are from the monotonic clock. The delay lets readers that have just looked up a segment finish with it. Paths that are still pending
at shutdown keep their suffix (`.deleted`, `-delete`) and are removed at the next start. A full disk skips the delay, which is safe because
this node's readers hold their files open.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from heapq import heapify, heappop, heappush

from odradek.storage.directories.log_removal import deleted_topic_in, remove_deleted_log
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import DELETED_SUFFIX, TRANSACTION_INDEX_SUFFIX

log = logging.getLogger(__name__)


class DelayedDeletions:
    """A queue of paths ordered by deletion time."""

    __slots__ = ("_due", "_filesystem")

    def __init__(self, filesystem: FileSystem) -> None:
        self._filesystem = filesystem
        self._due: list[tuple[int, str, bool]] = []

    def __len__(self) -> int:
        return len(self._due)

    def add_file(self, path: str, due_ms: int) -> None:
        assert path.endswith(DELETED_SUFFIX), f"{path} is not named like a deleted file"
        heappush(self._due, (due_ms, path, False))

    def add_directory(self, path: str, due_ms: int) -> None:
        """Schedule the removal of a deleted log's directory, which must have a `-delete` name (`log_removal`)."""
        assert deleted_topic_in(path.rpartition("/")[2]) is not None, f"{path} is not named like a deleted log"
        heappush(self._due, (due_ms, path, True))

    def take_over(self, other: DelayedDeletions) -> None:
        """Move all pending deletions from `other` to this queue."""
        for due in other._due:
            heappush(self._due, due)
        other._due.clear()

    def deadline_ms(self) -> int | None:
        """The time of the next deletion, if any."""
        return self._due[0][0] if self._due else None

    def take_due(self, now_ms: int) -> list[tuple[str, bool]]:
        """Dequeue the due (path, is_directory) pairs. The caller passes them to `remove`, optionally in a pool."""
        due = []
        while self._due and self._due[0][0] <= now_ms:
            _, path, is_directory = heappop(self._due)
            due.append((path, is_directory))
        return due

    def hasten(self, directory: str, now_ms: int) -> int:
        """Make every pending deletion in `directory` due now, and return how many were rescheduled."""
        inside = directory + "/"
        hastened = [(due_ms, path, is_directory) for due_ms, path, is_directory in self._due if due_ms > now_ms and path.startswith(inside)]
        if hastened:
            going = set(hastened)
            self._due = [waiting for waiting in self._due if waiting not in going]
            self._due.extend((now_ms, path, is_directory) for _, path, is_directory in hastened)
            heapify(self._due)
        return len(hastened)

    def add_again(self, path: str, due_ms: int, *, is_directory: bool) -> None:
        """Retry a failed deletion at `due_ms`."""
        heappush(self._due, (due_ms, path, is_directory))

    def remove(self, path: str, *, is_directory: bool) -> None:
        """Permanently remove a renamed path. A missing path is not an error.

        The rename must be durable before any file is removed. Otherwise a power loss could restore a directory's old name without its
        `partition.metadata`, making it indistinguishable from the log of a new topic with the same name. Likewise, a segment restored
        without its transaction index would appear to have no aborted transactions.
        """
        if is_directory or path.endswith(TRANSACTION_INDEX_SUFFIX + DELETED_SUFFIX):
            # The directory is gone if the log was deleted or moved after the segment was.
            with suppress(FileNotFoundError):
                self._filesystem.fsync_directory(path.rpartition("/")[0])
        if is_directory:
            foreign = remove_deleted_log(self._filesystem, path)
            if foreign:
                log.warning(
                    "keeping files that do not belong to a log",
                    extra={"directory": path, "files": ", ".join(foreign), "help": "move these files out of the log directory"},
                )
        else:
            self._filesystem.unlink(path)

    def remove_due(self, now_ms: int) -> int:
        """Remove all due paths and return their number."""
        due = self.take_due(now_ms)
        for path, is_directory in due:
            self.remove(path, is_directory=is_directory)
        return len(due)
