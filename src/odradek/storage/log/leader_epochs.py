"""The offset at which each leader epoch starts in one partition's log (`LeaderEpochFileCache.java`, KIP-101, KIP-279).

The entries are stored in `leader-epoch-checkpoint`. Epochs and start offsets both increase, and a new entry removes those that contradict
it. Every change replaces the file.

For a local log the replacement is not synced until the next flush, before the recovery point moves, because recovery can rebuild lost
entries from the batches. A tiered log no longer has its old batches on disk, so its file is synced before it replaces the previous one.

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
from odradek.storage.files.checkpoint_file import EpochStart, read_epoch_checkpoint, write_epoch_checkpoint
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import LEADER_EPOCH_CHECKPOINT, PARTIAL_EPOCHS_MARKER

# What no leader epoch is: with this as its last epoch, an appender takes the next batch for the first of an epoch, and writes.
NOTHING_WRITTEN: Final = -2


@final
class LeaderEpochs:
    """The leader epochs of one log, in order."""

    __slots__ = (
        "_directory",
        "_entries",
        "_filesystem",
        "_has_marker",
        "_written",
        "durable_version",
        "is_partial",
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
        # What the file says.
        self._written = self._entries
        # How often the file was replaced, and which of these is on the disk for good.
        self.version = self.durable_version = 0
        self.syncs_every_write = False
        self._has_marker = has_marker
        self.is_partial = has_marker
        if known is None:
            self._load()

    @property
    def entries(self) -> list[EpochStart]:
        return list(self._entries)

    @property
    def latest_epoch(self) -> int:
        """The greatest epoch, -1 in a log that never had a leader."""
        return self._entries[-1].epoch if self._entries else NO_LEADER_EPOCH

    @property
    def written_epoch(self) -> int:
        """As `latest_epoch` if the file says all that is known here; `NOTHING_WRITTEN` if the next append has to bring it there."""
        return self.latest_epoch if self._is_written() else NOTHING_WRITTEN

    @property
    def earliest(self) -> EpochStart | None:
        return self._entries[0] if self._entries else None

    def previous_epoch(self) -> int:
        """The epoch before the latest, -1 if there is none."""
        return self._entries[-2].epoch if len(self._entries) > 1 else NO_LEADER_EPOCH

    def assign(self, epoch: int, start_offset: int) -> bool:
        """Note that `epoch` begins at `start_offset`, unless that is known; says whether anything changed. `write_changes` writes it."""
        assert epoch >= 0
        assert start_offset >= 0
        entries = list(self._entries)
        if not _adopt(entries, EpochStart(epoch, start_offset)):
            return False
        self._entries = tuple(entries)
        return True

    def write_changes(self) -> None:
        """Replace the file if it does not say what is known here."""
        if not self._is_written():
            if self.is_partial and not self._has_marker:
                self._filesystem.replace(f"{self._directory}/{PARTIAL_EPOCHS_MARKER}", b"", sync=True)
                self._has_marker = True
            write_epoch_checkpoint(self._filesystem, self._path(), self._entries, sync=self.syncs_every_write)
            self._written = self._entries
            self.version += 1
            if self.syncs_every_write:
                self.durable_version = self.version
        if self._has_marker and not self.is_partial:
            self._filesystem.unlink(f"{self._directory}/{PARTIAL_EPOCHS_MARKER}")
            self._has_marker = False

    def starts_after(self, offset: int) -> bool:
        """Whether no epoch is known for `offset`."""
        return not self._entries or self._entries[0].start_offset > offset

    def end_offset_for(self, epoch: int, log_end_offset: int) -> tuple[int, int]:
        """The greatest epoch not above `epoch` and the offset behind its last record: (-1, -1) if that is unknown."""
        if epoch == NO_LEADER_EPOCH or not self._entries or epoch > self.latest_epoch:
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
        """Forget the epochs that begin at or behind `end_offset`."""
        self._entries = _with_records(self._entries, end_offset)

    def spare_file(self, log_end_offset: int) -> None:
        """The log is about to be closed: go back to what the file says, if that is the same but for epochs without a record. Whoever opens
        the log forgets these anyway, and each file that is replaced has to be waited for."""
        if self._written and _with_records(self._written, log_end_offset) == _with_records(self._entries, log_end_offset):
            self._entries = self._written

    def truncate_from_start(self, start_offset: int) -> None:
        """Forget the epochs that end before `start_offset`; the one that holds it begins there."""
        passed = bisect_right(self._entries, start_offset, key=_start_of)
        if not passed or (passed == 1 and self._entries[0].start_offset == start_offset):
            return
        self._entries = (EpochStart(self._entries[passed - 1].epoch, start_offset), *self._entries[passed:])

    def fill_in(self, earlier: Sequence[EpochStart]) -> None:
        """Put in front what the batches there say."""
        self._entries = (*earlier, *[entry for entry in self._entries if entry.epoch > earlier[-1].epoch])

    def clear(self) -> None:
        self._entries = ()

    def moved_to(self, directory: str) -> None:
        """The log's directory has another name now."""
        self._directory = directory

    def path_to_sync(self) -> str | None:
        """The file, if it has changed since it was made durable; its directory has to be made durable behind it."""
        return self._path() if self.version > self.durable_version else None

    def make_durable(self) -> None:
        """Bring what is known here to the disk, and wait for it; nothing happens if it is there."""
        self.write_changes()
        if self.version > self.durable_version:
            self._filesystem.fsync(self._path())
            self._filesystem.fsync_directory(self._directory)
            self.durable_version = self.version

    def _load(self) -> None:
        try:
            entries = read_epoch_checkpoint(self._filesystem, self._path())
        except CorruptCheckpoint:
            # A torn file after a power cut: recovery fills in the epochs of what it scans.
            entries = []
        self._written = tuple(entries)
        adopted: list[EpochStart] = []
        for entry in entries:
            _adopt(adopted, entry)
        self._entries = tuple(adopted)

    def _is_written(self) -> bool:
        return self._written == self._entries

    def _path(self) -> str:
        return f"{self._directory}/{LEADER_EPOCH_CHECKPOINT}"


def _adopt(entries: list[EpochStart], entry: EpochStart) -> bool:
    """Put `entry` at the end, in place of those that contradict it; False if it is known."""
    if entries and entries[-1].epoch == entry.epoch and entry.start_offset >= entries[-1].start_offset:
        return False
    while entries and (entries[-1].epoch >= entry.epoch or entries[-1].start_offset >= entry.start_offset):
        entries.pop()
    entries.append(entry)
    return True


def _with_records(entries: Iterable[EpochStart], log_end_offset: int) -> tuple[EpochStart, ...]:
    """Those that begin before the end of the log."""
    return tuple(entry for entry in entries if entry.start_offset < log_end_offset)


def _epoch_of(entry: EpochStart) -> int:
    return entry.epoch


def _start_of(entry: EpochStart) -> int:
    return entry.start_offset
