"""Closes the logs of a node at shutdown. A directory is marked clean only after every log in it is closed and durable."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence

from odradek.base.errors import StorageFailure
from odradek.storage.directories.checkpoints import Checkpoint, Checkpoints
from odradek.storage.directories.directory_set import DirectorySet
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.errors import is_shortage
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.journal.journal import Journal
from odradek.storage.log.log import Log
from odradek.storage.recovery.closed_logs import line_of, write_closed_logs

log = logging.getLogger(__name__)


class LogClosing:
    """One shutdown. Pass `logs` to `close_some`, optionally in chunks on several threads, and then call `finish`.

    `logs` has the online directories, and is empty if they were never taken into use. `fail` takes a directory offline.
    """

    def __init__(
        self,
        filesystem: FileSystem,
        directories: DirectorySet,
        checkpoints: Checkpoints,
        logs: dict[LogDirectory, list[Log]],
        journals: Mapping[LogDirectory, Journal],
        fail: Callable[[LogDirectory, OSError], None],
    ) -> None:
        self._filesystem = filesystem
        self._directories = directories
        self._checkpoints = checkpoints
        self._journals = journals
        self._fail = fail
        # The closed-log entries for the next start, by directory.
        self._closed: dict[str, list[bytes]] = {}
        self.logs = logs

    def sync_together(self, directory: LogDirectory, logs: Sequence[Log]) -> bool:
        """Before `close_some`: make these logs durable with one sync of their file system, so that closing them needs no fsync.

        Returns False, and does nothing, if the system cannot do that. After a failure, the next start recovers the whole directory.
        """
        try:
            if len(directory.coverable([held.directory for held in logs])) < len(logs):
                return False
            for held in logs:
                held.write_for_close()
            directory.sync_all()
        except (OSError, StorageFailure) as error:
            directory.is_in_order = False
            log.error("log could not be closed", extra={"directory": directory.path, "reason": str(error)})
            return True
        for held in logs:
            held.note_all_durable()
        return True

    def close_some(self, directory: LogDirectory, logs: Sequence[Log]) -> None:
        """Close these logs of `directory`. Stop at the first failure, which makes the next start recover the whole directory."""
        for held in logs:
            if not directory.is_in_order or not directory.is_online:
                return
            try:
                held.close()
                line = line_of(held.location, held.parts()) if held.hole_offset is None else None
                if line is not None:
                    self._closed.setdefault(directory.path, []).append(line)
            except (OSError, StorageFailure) as error:
                directory.is_in_order = False
                log.error("log could not be closed", extra={"partition": str(held.topic_partition), "reason": str(error)})

    def finish(self, broker_epoch: int) -> None:
        """Write the checkpoints, mark the directories that closed without errors as clean, and release the locks."""
        if self.logs:
            for checkpoint in Checkpoint:
                self._checkpoints.write(checkpoint)
            for directory in self._directories.online():
                try:
                    write_closed_logs(self._filesystem, directory.path, self._closed.get(directory.path, ()))
                    journal = self._journals[directory]
                    if not directory.is_in_order or journal.unreplayed:
                        continue
                    journal.remove_files()
                    # Only recovery finds a gap again, so a directory with an unresolved one is not marked clean.
                    if all(held.hole_offset is None for held in self.logs[directory]):
                        directory.mark_clean(broker_epoch)
                except OSError as error:
                    (self._directories.note_shortage if is_shortage(error) else self._fail)(directory, error)
        self._directories.release()
