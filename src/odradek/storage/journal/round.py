"""The blocking part of a round, which runs in a thread: one write and one sync of the journal, and the syncs of large writes.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import final

from odradek.storage.errors import is_shortage
from odradek.storage.files.descriptors import is_descriptor_shortage
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.journal.backlog import LogBacklog
from odradek.storage.journal.journal_file import JournalFile
from odradek.storage.journal.layout import encode_round
from odradek.storage.journal.log_flushes import LogFlushes
from odradek.storage.log.log import Log


@final
class Round:
    """`Journal.begin_round` fills a round, `run` performs it in any thread, and `Journal.end_round` takes its outcome."""

    __slots__ = (
        "_directory",
        "_filesystem",
        "error",
        "file",
        "flushes",
        "is_disk_failed",
        "journaled",
        "logs",
        "number",
        "parts",
        "size",
        "unstarted",
    )

    def __init__(self, filesystem: FileSystem, directory: str, number: int, logs: list[LogBacklog[Log]]) -> None:
        self._filesystem = filesystem
        self._directory = directory
        self.number = number
        self.logs = logs
        # The logs that have an entry, the entries' bytes, and their file.
        self.journaled: list[LogBacklog[Log]] = []
        self.parts: list[bytes | memoryview] = []
        self.size = 0
        self.file: JournalFile | None = None
        # The syncs of segments, and the logs whose sync could not start.
        self.flushes: LogFlushes | None = None
        self.unstarted: list[LogBacklog[Log]] = []
        # What kept the entries from becoming durable. Unless `is_disk_failed`, it is a shortage.
        self.error: OSError | None = None
        self.is_disk_failed = False

    def run(self) -> None:
        """Make the round's writes durable. Disk errors are stored, not raised."""
        if self.file is not None:
            self._write_entries(self.file)
        self.parts = []
        if self.flushes is not None and not self.is_disk_failed:
            self.flushes.run()

    def _write_entries(self, file: JournalFile) -> None:
        is_new_file = not file.is_created
        try:
            checksum, checked = encode_round(self.number, self.parts, self.size)
            file.write(checksum, checked)
        except OSError as error:
            self.fail(error, is_disk_failed=not is_shortage(error))
            return
        try:
            file.sync()
            if is_new_file:
                self._filesystem.fsync_directory(self._directory)
        except OSError as error:
            # After a failed sync, the written data may be lost even if a later sync succeeds.
            self.fail(error, is_disk_failed=not is_descriptor_shortage(error))

    def fail(self, error: OSError, *, is_disk_failed: bool) -> None:
        # The traceback would keep the file open, and with it its disk space.
        self.error = error.with_traceback(None)
        self.is_disk_failed = is_disk_failed
