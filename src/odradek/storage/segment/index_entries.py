"""The fixed-size, sorted entries of an index file. The latest entries are buffered in memory.

Kafka memory-maps 10 MiB for each index of every active segment (`AbstractIndex.java`). Here, entries stay in a small buffer until the owner
calls `write_pending`: on flush, roll or close, or when a page of them has accumulated. After a shutdown the files are the same as Kafka's.
A crash loses the buffered entries, which is safe: recovery rebuilds the indexes of all segments after the recovery point, and the recovery
point never advances before `write_pending`.

A lookup bisects the file with single-entry reads down to one block. Only that block is cached. The next lookup is nearly always close to
the previous one, and then needs no read.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

from librt.strings import read_i32_be, read_i64_be

from odradek.storage.errors import NotInMemory
from odradek.storage.files.cached_reads import read_part
from odradek.storage.files.open_files import FileHandle
from odradek.storage.files.page_cache import ColdPages

# The number of entries read in the last step of a lookup. They typically cover 1 MiB of log.
SEARCH_BLOCK_ENTRIES: Final = 256
WIDE_KEY_SIZE: Final = 8
# Shared by all indexes without pending entries, which is most of them. It is never modified.
_NOTHING: Final = bytearray()


class IndexEntries:
    """The `entry_size`-byte entries of the file at `handle`. A torn last entry is ignored."""

    __slots__ = ("_block", "_block_first", "_handle", "_is_rebuilt", "_pending", "_written_count", "entry_size")

    def __init__(self, handle: FileHandle, entry_size: int, *, is_new: bool) -> None:
        self._handle = handle
        self._pending = _NOTHING
        # The block in which the last lookup ended, and the slot of its first entry.
        self._block = b""
        self._block_first = 0
        # -1 until the file's size has been read.
        self._written_count = 0 if is_new else -1
        # Whether the file still holds what was there before `rebuild`.
        self._is_rebuilt = False
        self.entry_size = entry_size

    @property
    def handle(self) -> FileHandle:
        return self._handle

    def count(self) -> int:
        return self._written() + len(self._pending) // self.entry_size

    def append(self, entry: bytes) -> None:
        if self._pending is _NOTHING:
            self._pending = bytearray()
        self._pending += entry

    def entry(self, slot: int, never_waits: bool = False) -> bytes:
        """The entry at `slot`, counted from 0; negative counts from the end."""
        if slot < 0:
            slot += self.count()
        size = self.entry_size
        position = (slot - self._block_first) * size
        if 0 <= position < len(self._block):
            return self._block[position : position + size]
        return self.block(slot, slot + 1, never_waits)

    def block(self, first: int, end: int, never_waits: bool = False) -> bytes:
        """The raw entries from slot `first` up to, but excluding, `end`.

        Raises:
            NotInMemory: `never_waits` is set and the data is not in the page cache.
        """
        written = self._written()
        size = self.entry_size
        data = b""
        if first < written:
            file = self._handle.file()
            try:
                data = read_part(file, (min(end, written) - first) * size, first * size, never_waits)
            except NotInMemory:
                # A binary search touches the whole file, so load all of it.
                raise NotInMemory(ColdPages(file, 0, written * size)) from None
        if end > written:
            data += self._pending[max(0, first - written) * size : (end - written) * size]
        return data

    def last_slot_at_most(self, target: int, key: Struct, key_position: int, never_waits: bool = False) -> int:
        """The last slot whose key is at most `target`, or -1 if there is none. Keys are non-decreasing.

        `key` is a 4-byte or 8-byte integer. The compiled loop reads it without `struct`, which would allocate an object per key.
        """
        size = self.entry_size
        is_wide = key.size == WIDE_KEY_SIZE
        block, first = self._block, self._block_first
        end = first + len(block) // size
        last = (end - 1 - first) * size + key_position
        if not (end - first > 1 and _key_at(block, key_position, is_wide) <= target < _key_at(block, last, is_wide)):
            written = self._written()
            # Readers near the log end look up entries that are still pending.
            if self._pending and _key_at(pending := bytes(self._pending), key_position, is_wide) <= target:
                block, first, end = pending, written, self.count()
            else:
                first, end = self._narrowed(target, written, is_wide, key_position, never_waits)
                block = self._block = self.block(first, end, never_waits)
                self._block_first = first
        low, high = first, end
        while low < high:
            middle = (low + high) // 2
            if _key_at(block, (middle - first) * size + key_position, is_wide) <= target:
                low = middle + 1
            else:
                high = middle
        return low - 1

    def _narrowed(self, target: int, written: int, is_wide: bool, key_position: int, never_waits: bool) -> tuple[int, int]:
        """Bisect the `written` slots to a short range. All keys before it are at most `target`, and all keys after it are greater."""
        low, high = 0, written
        while high - low > SEARCH_BLOCK_ENTRIES:
            middle = (low + high) // 2
            if _key_at(self.block(middle, middle + 1, never_waits), key_position, is_wide) <= target:
                low = middle + 1
            else:
                high = middle
        return low, high

    def take_back(self, count: int) -> None:
        """Drop the last `count` entries, which must still be pending."""
        size = count * self.entry_size
        assert size <= len(self._pending), "an index entry reached its file before its batch"
        if size:
            del self._pending[-size:]

    def keep(self, count: int) -> None:
        """Truncate the index, including its file, to the first `count` entries."""
        self.write_pending()
        self._block = b""
        if count < self._written():
            self._written_count = count
            self._handle.file().truncate(count * self.entry_size)

    def rebuild(self) -> None:
        """Clear the index. The file is unchanged until the next `write_pending`."""
        self._pending = _NOTHING
        self._block = b""
        self._written_count = 0
        self._is_rebuilt = True

    def give_back_room(self) -> None:
        """After a rebuild, trim trailing zeros from the file. Pending entries stay pending.

        Kafka preallocates 10 MiB of zeros and does not trim them if it is killed. Its tools read the zeros as entries and report a corrupt
        index. Other trailing data is kept, because the final entry that a clean shutdown adds is valid.
        """
        size = self._handle.size()
        if size <= len(self._pending):
            return
        file = self._handle.file()
        if not any(file.pread(self.entry_size, size - self.entry_size)):
            self._keep_what_agrees()
            file.truncate(self._written_count * self.entry_size)

    def write_pending(self, held_back: int = 0) -> None:
        """Write all but the last `held_back` pending entries, creating the file if necessary."""
        if self._is_rebuilt:
            self._keep_what_agrees()
        written = self._written()
        file = self._handle.file(create=True)
        if file.size() != written * self.entry_size:
            # Remove a torn entry, or zeros that Kafka preallocated and did not trim before a crash.
            file.truncate(written * self.entry_size)
        due = self._pending[: len(self._pending) - held_back * self.entry_size]
        if due:
            file.append(due)
            self._written_count = written + len(due) // self.entry_size
            self._pending = self._pending[len(due) :] or _NOTHING

    def _keep_what_agrees(self) -> None:
        """After a rebuild, count the file's entries as written if they match. They usually do, and then no write is needed."""
        file = self._handle.file(create=True)
        found = file.pread(min(file.size(), len(self._pending)), 0)
        agreed = len(found) // self.entry_size
        if not self._pending.startswith(found):
            agreed = 0
        self._written_count = agreed
        self._pending = self._pending[agreed * self.entry_size :] or _NOTHING
        self._is_rebuilt = False

    def _written(self) -> int:
        if self._written_count < 0:
            try:
                self._written_count = self._handle.file().size() // self.entry_size
            except FileNotFoundError:
                self._written_count = 0
        return self._written_count


def _key_at(block: bytes, position: int, is_wide: bool) -> int:
    return int(read_i64_be(block, position)) if is_wide else int(read_i32_be(block, position))
