"""`.txnindex`: the transactions that were aborted in a segment (`TransactionIndex.java`, `AbortedTxn.java`).

An entry is an i16 version (0) and four i64 values: the producer id, the first offset, the marker's offset, and the last stable offset when
the marker was written. Entries are in marker order. The file is created when the first transaction is aborted.

Entries are written immediately. If the disk is full, they stay pending in memory, where readers also see them.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from operator import attrgetter
from struct import Struct

from odradek.base.quick_dataclass import dataclass
from odradek.storage.errors import CorruptIndex
from odradek.storage.files.cached_reads import read_part
from odradek.storage.files.disk_steps import DiskSteps, run_in_place
from odradek.storage.files.filesystem import File
from odradek.storage.files.open_files import FileHandle

ENTRY_SIZE = 34
ENTRY_VERSION = 0
_ENTRY = Struct(">hqqqq")
_LAST_OFFSET = attrgetter("last_offset")


@dataclass(frozen=True, slots=True, kw_only=True)
class AbortedTransaction:
    """The records that a read_committed consumer must skip: those of this producer from `first_offset` to the marker."""

    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


class TransactionIndex:
    """The transaction index of one segment. It is small or absent, so it is read in full on first use."""

    __slots__ = ("_aborted", "_base_offset", "_had_no_file", "_is_name_new", "_waiting_count", "handle")

    def __init__(self, handle: FileHandle, base_offset: int, *, is_new: bool) -> None:
        self.handle = handle
        self._base_offset = base_offset
        # How many of the last entries are not in the file yet.
        self._waiting_count = 0
        # None until first use. The entries are then read, unless the file is known not to exist.
        self._aborted: list[AbortedTransaction] | None = None
        self._had_no_file = is_new
        self._is_name_new = False

    def append(self, aborted: AbortedTransaction) -> None:
        """Add an entry whose marker is already in the log, and write all pending entries.

        Raises:
            OSError: the entry was added in memory but not written; `write_waiting` retries.
        """
        self.entries().append(aborted)
        self._waiting_count += 1
        self.write_waiting()

    def write_waiting(self) -> None:
        """Write the pending entries.

        Raises:
            OSError: the entries remain pending.
        """
        if not self._waiting_count:
            return
        entries = self.entries()
        written_size = (len(entries) - self._waiting_count) * ENTRY_SIZE
        file = self.handle.file(create=True)
        if file.size() > written_size:
            # Remove a partial entry left by a full disk or a crash.
            file.truncate(written_size)
        file.append(_encoded(entries[-self._waiting_count :]))
        self._waiting_count = 0
        self._is_name_new = self._is_name_new or not written_size

    def take_new_name(self) -> bool:
        """Whether the file may have been created since the last call, in which case its directory must be synced too."""
        is_name_new, self._is_name_new = self._is_name_new, False
        return is_name_new

    def entries(self, *, never_waits: bool = False) -> list[AbortedTransaction]:
        """All entries. The index owns the returned list.

        Raises:
            CorruptIndex: an entry has an unknown version, or ends before the segment's base offset.
        """
        if self._aborted is None:
            self._aborted = [] if self._had_no_file else self._read(never_waits)
        return self._aborted

    def collect(self, first_offset: int, upper_bound: int, *, never_waits: bool = False) -> tuple[list[AbortedTransaction], bool]:
        """The aborted transactions that overlap the offsets from `first_offset` up to, but excluding, `upper_bound`.

        The second value is True if no later segment can contain another one.
        """
        found: list[AbortedTransaction] = []
        entries = self.entries(never_waits=never_waits)
        if not entries:
            return found, False
        for index in range(bisect_left(entries, first_offset, key=_LAST_OFFSET), len(entries)):
            aborted = entries[index]
            if aborted.first_offset < upper_bound:
                found.append(aborted)
            if aborted.last_stable_offset >= upper_bound:
                return found, True
        return found, False

    def truncate_to(self, offset: int) -> DiskSteps:
        """Remove the transactions whose marker is at or after `offset`."""
        entries = self.entries()
        kept = [aborted for aborted in entries if aborted.last_offset < offset]
        if len(kept) < len(entries):
            written_count = len(entries) - self._waiting_count
            if len(kept) < written_count:
                yield from _cut(self.handle.file(), len(kept))
            self._waiting_count = max(0, len(kept) - written_count)
            self._aborted = kept

    def begin_empty(self) -> None:
        """Record that the file does not exist, which saves looking for it."""
        self._had_no_file = True

    def replace_all(self, aborted: list[AbortedTransaction]) -> None:
        """Replace all entries. A file with identical content is not rewritten."""
        if not aborted and (self._had_no_file if self._aborted is None else not self._aborted):
            return
        self._aborted, self._waiting_count = list(aborted), len(aborted)
        try:
            file = self.handle.file()
        except FileNotFoundError:
            pass
        else:
            content = file.pread(file.size(), 0)
            if content == _encoded(aborted):
                self._waiting_count = 0
            elif content:
                run_in_place(_cut(file, 0))
        self.write_waiting()

    def _read(self, never_waits: bool) -> list[AbortedTransaction]:
        try:
            file = self.handle.file()
        except FileNotFoundError:
            return []
        count = file.size() // ENTRY_SIZE
        content = read_part(file, count * ENTRY_SIZE, 0, never_waits)
        entries = []
        for version, producer_id, first_offset, last_offset, last_stable_offset in _ENTRY.iter_unpack(content):
            if version != ENTRY_VERSION or last_offset < self._base_offset:
                raise CorruptIndex(f"{self.handle.path} holds an entry of version {version} with last offset {last_offset}")
            entries.append(
                AbortedTransaction(
                    producer_id=producer_id, first_offset=first_offset, last_offset=last_offset, last_stable_offset=last_stable_offset
                )
            )
        return entries


def _cut(file: File, entries_count: int) -> DiskSteps:
    """Truncate durably. Flushes skip an empty index, and an entry restored by a crash would hide committed records at its offsets."""
    file.truncate(entries_count * ENTRY_SIZE)
    yield file.fsync


def _encoded(entries: Iterable[AbortedTransaction]) -> bytes:
    return b"".join(
        _ENTRY.pack(ENTRY_VERSION, aborted.producer_id, aborted.first_offset, aborted.last_offset, aborted.last_stable_offset)
        for aborted in entries
    )
