"""The offset at which each leader epoch starts in one partition's log (`LeaderEpochFileCache.java`, KIP-101, KIP-279).

The entries are stored in `leader-epoch-checkpoint`. Epochs and start offsets both increase, and a new entry removes those that contradict
it. Every change replaces the file.

For a local log the replacement is not synced until the next flush, before the recovery point moves, because recovery can rebuild lost
entries from the batches. A tiered log no longer has its old batches on disk, so its file is synced before it replaces the previous one.
A thread does that (`begin_write`), and the recovery point waits for it.

If a tiered log loses the file all the same, the rebuilt one lacks the epochs of the remote segments. It `is_partial` until they are
restored, and a marker file preserves that across restarts, so that its first entry is not mistaken for the log start.

mypyc compiles this module; it also runs uncompiled.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from typing import Final, final

from odradek.base.identifiers import NO_LEADER_EPOCH, NO_OFFSET
from odradek.storage.errors import CorruptCheckpoint
from odradek.storage.files.checkpoint_file import EpochStart, read_epoch_checkpoint
from odradek.storage.files.disk_steps import DiskSteps
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import LEADER_EPOCH_CHECKPOINT
from odradek.storage.log.epoch_file import EpochFile, EpochWrite

# Not a valid leader epoch. An appender with this as its last epoch treats the next batch as the first of an epoch, and writes the file.
NOTHING_WRITTEN: Final = -2


@final
class LeaderEpochs:
    """The leader epochs of one log, in order."""

    __slots__ = (
        "_directory",
        "_entries",
        "_file",
        "_filesystem",
        "_has_marker",
        "_is_uncertain",
        "_writes_count",
        "_written",
        "durable_version",
        "is_partial",
        "latest_epoch",
        "syncs_every_write",
        "version",
    )

    def __init__(
        self, filesystem: FileSystem, directory: str, known: Sequence[EpochStart] | None = None, *, has_marker: bool = False
    ) -> None:
        """`known` is the file's content if the caller has it, and empty if there is no file. `has_marker` is whether the marker exists."""
        self._filesystem = filesystem
        self._directory = directory
        self._entries: tuple[EpochStart, ...] = tuple(known or ())
        # The greatest epoch, -1 in a log that never had a leader. Every fetch reads it, so `_set_entries` keeps it current.
        self.latest_epoch: int = self._entries[-1].epoch if self._entries else NO_LEADER_EPOCH
        # The entries in the file.
        self._written = self._entries
        # Whether a thread may have replaced them.
        self._is_uncertain = False
        self._file: EpochFile | None = None
        self._writes_count = 0
        # The number of times that the file was replaced, and the latest version that is durable.
        self.version = self.durable_version = 0
        self.syncs_every_write = False
        self._has_marker = has_marker
        self.is_partial = has_marker
        if known is None:
            self._load()

    @property
    def entries(self) -> list[EpochStart]:
        return list(self._entries)

    def _set_entries(self, entries: tuple[EpochStart, ...]) -> None:
        self._entries = entries
        self.latest_epoch = entries[-1].epoch if entries else NO_LEADER_EPOCH

    @property
    def written_epoch(self) -> int:
        """`latest_epoch` if the file is up to date, or `NOTHING_WRITTEN` if the next append must write it."""
        return self.latest_epoch if self._is_written() else NOTHING_WRITTEN

    @property
    def earliest(self) -> EpochStart | None:
        return self._entries[0] if self._entries else None

    def previous_epoch(self) -> int:
        """The epoch before the latest, -1 if there is none."""
        return self._entries[-2].epoch if len(self._entries) > 1 else NO_LEADER_EPOCH

    def assign(self, epoch: int, start_offset: int) -> bool:
        """Record that `epoch` starts at `start_offset`, if new. Returns whether anything changed. `write_changes` persists it."""
        assert epoch >= 0
        assert start_offset >= 0
        entries = list(self._entries)
        if not _adopt(entries, EpochStart(epoch, start_offset)):
            return False
        self._set_entries(tuple(entries))
        return True

    def write_changes(self) -> None:
        """Replace the file if it is out of date, in this thread."""
        write = self._next_write()
        if write is not None:
            write.run()
            self.end_write(write)

    def begin_write(self) -> EpochWrite | None:
        """Like `write_changes`, but a write that syncs is returned instead. Run it in any thread, and then call `end_write`."""
        if not self.syncs_every_write:
            self.write_changes()
            return None
        write = self._next_write()
        if write is not None:
            self._is_uncertain = True
        return write

    def end_write(self, write: EpochWrite) -> None:
        """Record that `write` has succeeded."""
        if write.number != self._writes_count or write.file is not self._file:
            return
        self._written = write.entries
        self._has_marker = write.is_partial
        self._is_uncertain = False
        self.version += 1
        if write.is_synced:
            self.durable_version = self.version

    def write_steps(self) -> DiskSteps:
        """Like `write_changes`, but a write that syncs is yielded."""
        write = self.begin_write()
        if write is not None:
            yield write.run
            self.end_write(write)

    def _next_write(self) -> EpochWrite | None:
        if self._is_written() and (self.is_partial or not self._has_marker):
            return None
        file = self._file
        if file is None:
            file = self._file = EpochFile(self._filesystem, self._directory, has_marker=self._has_marker)
        self._writes_count += 1
        return EpochWrite(file, self._writes_count, self._entries, self.is_partial, self.syncs_every_write)

    def starts_after(self, offset: int) -> bool:
        """Whether no epoch is known for `offset`."""
        return not self._entries or self._entries[0].start_offset > offset

    def end_offset_for(self, epoch: int, log_end_offset: int) -> tuple[int, int]:
        """The greatest epoch not above `epoch`, and its exclusive end offset; (-1, -1) if unknown."""
        if epoch == NO_LEADER_EPOCH or self.latest_epoch == NO_LEADER_EPOCH or epoch > self.latest_epoch:
            return NO_LEADER_EPOCH, NO_OFFSET
        if epoch == self.latest_epoch:
            return epoch, log_end_offset
        higher = bisect_right(self._entries, epoch, key=_epoch_of)
        found = self._entries[higher - 1].epoch if higher else epoch
        return found, self._entries[higher].start_offset

    def epoch_for_offset(self, offset: int) -> int:
        """The epoch in which the record at `offset` was written, -1 if that is before the first known."""
        index = bisect_right(self._entries, offset, key=_start_of)
        return self._entries[index - 1].epoch if index else NO_LEADER_EPOCH

    def truncate_from_end(self, end_offset: int) -> None:
        """Remove the epochs that start at or after `end_offset`."""
        self._set_entries(_with_records(self._entries, end_offset))

    def spare_file(self, log_end_offset: int) -> None:
        """Before closing, revert to the file's entries if they differ only in epochs without records.

        Opening the log drops those epochs anyway, and replacing the file would cost an fsync.
        """
        if self._can_spare_file(log_end_offset):
            self._set_entries(self._written)

    def is_settled(self, log_end_offset: int) -> bool:
        """Whether closing the log neither writes nor syncs the file."""
        return self.version == self.durable_version and (self._is_written() or self._can_spare_file(log_end_offset))

    def _can_spare_file(self, log_end_offset: int) -> bool:
        if self._is_uncertain or not self._written:
            return False
        return _with_records(self._written, log_end_offset) == _with_records(self._entries, log_end_offset)

    def truncate_from_start(self, start_offset: int) -> None:
        """Remove the epochs that end before `start_offset`. The epoch that contains it now starts there."""
        passed = bisect_right(self._entries, start_offset, key=_start_of)
        if not passed or (passed == 1 and self._entries[0].start_offset == start_offset):
            return
        self._set_entries((EpochStart(self._entries[passed - 1].epoch, start_offset), *self._entries[passed:]))

    def fill_in(self, earlier: Sequence[EpochStart]) -> None:
        """Prepend epochs that were recovered from earlier batches."""
        self._set_entries((*earlier, *[entry for entry in self._entries if entry.epoch > earlier[-1].epoch]))

    def clear(self) -> None:
        self._set_entries(())

    def moved_to(self, directory: str) -> None:
        """Record that the log's directory was renamed."""
        self._directory = directory
        file, self._file = self._file, None
        if file is not None:
            file.is_abandoned = True

    def path_to_sync(self) -> str | None:
        """The file's path, if it has changed since its last fsync. Its directory must be synced after it."""
        return self._path() if self.version > self.durable_version else None

    def make_durable(self) -> None:
        """Write and sync the entries, unless they are already durable."""
        self.write_changes()
        if self.version > self.durable_version:
            self._filesystem.fsync(self._path())
            self._filesystem.fsync_directory(self._directory)
            self.durable_version = self.version

    def _load(self) -> None:
        try:
            entries = read_epoch_checkpoint(self._filesystem, self._path())
        except CorruptCheckpoint:
            # A power loss tore the file. Recovery fills in the epochs of the batches that it scans.
            entries = []
        self._written = tuple(entries)
        adopted: list[EpochStart] = []
        for entry in entries:
            _adopt(adopted, entry)
        self._set_entries(tuple(adopted))

    def _is_written(self) -> bool:
        return not self._is_uncertain and self._written == self._entries

    def _path(self) -> str:
        return f"{self._directory}/{LEADER_EPOCH_CHECKPOINT}"


def _adopt(entries: list[EpochStart], entry: EpochStart) -> bool:
    """Append `entry`, replacing the entries that contradict it. Returns False if it is already known."""
    if entries and entries[-1].epoch == entry.epoch and entry.start_offset >= entries[-1].start_offset:
        return False
    while entries and (entries[-1].epoch >= entry.epoch or entries[-1].start_offset >= entry.start_offset):
        entries.pop()
    entries.append(entry)
    return True


def _with_records(entries: Iterable[EpochStart], log_end_offset: int) -> tuple[EpochStart, ...]:
    """The entries that start before the end of the log."""
    return tuple(entry for entry in entries if entry.start_offset < log_end_offset)


def _epoch_of(entry: EpochStart) -> int:
    return entry.epoch


def _start_of(entry: EpochStart) -> int:
    return entry.start_offset
