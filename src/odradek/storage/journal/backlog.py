"""The writes that wait for a log directory's next round.

A log's tail passes every write to its `LogBacklog`, which keeps the bytes for the journal. Writing large amounts twice would cost more than
a separate sync, so a log with a large backlog drops the bytes, and the round syncs its segments instead. That also bounds the memory.

Invariant: the kept bytes continue what the log's segments and the journal have durably, once the round in progress has succeeded. Whatever
breaks that must call `request_segment_sync`.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Generic, TypeVar, final

from mypy_extensions import i64

from odradek.storage.files.disk_steps import DiskSteps, SubmitCall

# A backlog only hands its log back to the journal.
AnyLog = TypeVar("AnyLog")

# A disk writes this much in about the time of one sync.
LOG_BYTES_MAX: Final = 512 << 10
DIRECTORY_BYTES_MAX: Final = 16 << 20


@final
class DirectoryBacklog(Generic[AnyLog]):
    """The logs of one directory that wait for a round."""

    __slots__ = ("cut", "logs", "on_waiting", "size", "submit_call")

    def __init__(self, cut: Callable[[LogBacklog[AnyLog], int], DiskSteps]) -> None:
        """`cut` durably voids a log's journal entries from an offset on, or raises OSError."""
        self.cut = cut
        self.logs: list[LogBacklog[AnyLog]] = []
        self.size: i64 = 0
        # Called when the first log starts to wait. While it is None, nothing runs rounds, and no log waits for one.
        self.on_waiting: Callable[[], None] | None = None
        # Runs the syncs of truncations in threads. While it is None, a truncation waits for the disk.
        self.submit_call: SubmitCall | None = None

    def take(self) -> list[LogBacklog[AnyLog]]:
        """Remove and return the waiting logs."""
        logs, self.logs = self.logs, []
        self.size = 0
        for waiting in logs:
            waiting.is_waiting = False
        return logs


@final
class LogBacklog(Generic[AnyLog]):
    """The writes of one log that no round has taken yet."""

    __slots__ = (
        "directory",
        "encoded_log",
        "is_waiting",
        "log",
        "needs_segment_sync",
        "parts",
        "round_end_offset",
        "size",
        "start_offset",
    )

    def __init__(self, directory: DirectoryBacklog[AnyLog], log: AnyLog) -> None:
        self.directory = directory
        self.log = log
        self.is_waiting = False
        self.needs_segment_sync = False
        # The batches from `start_offset` to the log end. None while there are none, because most logs are idle.
        self.parts: list[bytes | memoryview] | None = None
        self.start_offset: i64 = 0
        self.size: i64 = 0
        # The log's durable end offset once the round in progress has succeeded, or -1.
        self.round_end_offset: i64 = -1
        # The log's part of an entry; empty until the first entry.
        self.encoded_log = b""

    def add(self, written: list[bytes | memoryview], size: i64, start_offset: i64) -> None:
        """Take over a write of `size` bytes, before which the log ended at `start_offset`."""
        directory = self.directory
        is_large = self.size + size >= LOG_BYTES_MAX or directory.size + size >= DIRECTORY_BYTES_MAX
        if is_large or self.needs_segment_sync:
            self.request_segment_sync()
            return
        parts = self.parts
        if parts is None:
            self.parts = written
            self.start_offset = start_offset
        else:
            parts.extend(written)
        self.size += size
        directory.size += size
        self._wait()

    def request_segment_sync(self) -> None:
        """Let the next round sync the log's segments instead of journaling its writes."""
        self.directory.size -= self.size
        self.clear()
        if self.directory.on_waiting is not None:
            self.needs_segment_sync = True
            self._wait()

    def clear(self) -> None:
        self.parts = None
        self.size = 0
        self.needs_segment_sync = False

    def before_truncation(self, offset: int) -> DiskSteps:
        """Make sure that recovery does not restore the batches from `offset` on.

        Raises:
            OSError: the disk failed or is full; the log must not be truncated.
        """
        self.round_end_offset = -1
        self.request_segment_sync()
        return self.directory.cut(self, offset)

    def _wait(self) -> None:
        if self.is_waiting:
            return
        self.is_waiting = True
        directory = self.directory
        directory.logs.append(self)
        on_waiting = directory.on_waiting
        if len(directory.logs) == 1 and on_waiting is not None:
            on_waiting()
