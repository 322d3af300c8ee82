"""The entries of an index file: of fixed size, in growing order, the latest of them still in memory.

Kafka maps ten mebibytes of every index of every active segment. Here an entry waits in a small array until its owner says
`write_pending`: with the next flush, roll or close, or when a page of them has gathered. What a reader of the directory finds after a
stop is the same. A crash loses what waited, as it may: recovery writes the indexes of every segment behind the recovery point anew,
and the recovery point never moves before `write_pending` (`AbstractIndex.java`).

Searching halves the file with single reads until one block is left, so that an index costs no memory but that block: the next search is
nearly always near the last one, and then needs no read at all.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

from librt.strings import read_i32_be, read_i64_be

from odradek.storage.errors import NotInMemory
from odradek.storage.files.cached_reads import read_part
from odradek.storage.files.open_files import FileHandle
from odradek.storage.files.page_cache import ColdPages

# The last step of a search reads so many entries at once; as a rule that is one mebibyte of log.
SEARCH_BLOCK_ENTRIES: Final = 256
WIDE_KEY_SIZE: Final = 8
# Shared by all indexes in which nothing waits, which are most; never changed.
_NOTHING: Final = bytearray()


class IndexEntries:
    """Entries of `entry_size` bytes behind `handle`. A torn last entry counts as not there."""

    __slots__ = ("_block", "_block_first", "_handle", "_is_rebuilt", "_pending", "_written_count", "entry_size")

    def __init__(self, handle: FileHandle, entry_size: int, *, is_new: bool) -> None:
        self._handle = handle
        self._pending = _NOTHING
        # Entries from the file that the last search ended in, and the slot of the first of them.
        self._block = b""
        self._block_first = 0
        # -1: nobody has looked at the file yet.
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
        """The entries from `first` to before `end`, as they lie in the file.

        Raises:
            NotInMemory: only with `never_waits`, where the disk would have to be waited for.
        """
        written = self._written()
        size = self.entry_size
        data = b""
        if first < written:
            file = self._handle.file()
            try:
                data = read_part(file, (min(end, written) - first) * size, first * size, never_waits)
            except NotInMemory:
                # A search goes all over it.
                raise NotInMemory(ColdPages(file, 0, written * size)) from None
        if end > written:
            data += self._pending[max(0, first - written) * size : (end - written) * size]
        return data

    def last_slot_at_most(self, target: int, key: Struct, key_position: int, never_waits: bool = False) -> int:
        """The last slot whose key is not above `target`, -1 if there is none; keys never go down from slot to slot.

        `key` is a number of 4 or 8 bytes. The compiled loop reads it without `struct`, which would make an object for each key it looks at.
        """
        size = self.entry_size
        is_wide = key.size == WIDE_KEY_SIZE
        block, first = self._block, self._block_first
        end = first + len(block) // size
        last = (end - 1 - first) * size + key_position
        if not (end - first > 1 and _key_at(block, key_position, is_wide) <= target < _key_at(block, last, is_wide)):
            written = self._written()
            # Who is close behind the end of the log looks for what still waits.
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
        """A short range of the `written` slots, all before it not above `target` and all behind it above."""
        low, high = 0, written
        while high - low > SEARCH_BLOCK_ENTRIES:
            middle = (low + high) // 2
            if _key_at(self.block(middle, middle + 1, never_waits), key_position, is_wide) <= target:
                low = middle + 1
            else:
                high = middle
        return low, high

    def take_back(self, count: int) -> None:
        """Forget the last `count` entries, which have not been brought to the file."""
        size = count * self.entry_size
        assert size <= len(self._pending), "an index entry reached its file before its batch"
        if size:
            del self._pending[-size:]

    def keep(self, count: int) -> None:
        """Forget all but the first `count` entries, in the file too."""
        self.write_pending()
        self._block = b""
        if count < self._written():
            self._written_count = count
            self._handle.file().truncate(count * self.entry_size)

    def rebuild(self) -> None:
        """Begin anew, without entries. The file keeps what it has until the next `write_pending`."""
        self._pending = _NOTHING
        self._block = b""
        self._written_count = 0
        self._is_rebuilt = True

    def give_back_room(self) -> None:
        """After a rebuild: no zeros may stay in the file behind its entries, which go on waiting.

        Kafka reserves ten mebibytes of zeros, and a kill keeps it from cutting them off. Its tools take them for entries, and find the
        index corrupt. Anything else is left alone: the entry that a clean stop has added at the end is a true one.
        """
        size = self._handle.size()
        if size <= len(self._pending):
            return
        file = self._handle.file()
        if not any(file.pread(self.entry_size, size - self.entry_size)):
            self._keep_what_agrees()
            file.truncate(self._written_count * self.entry_size)

    def write_pending(self, held_back: int = 0) -> None:
        """Bring what waits to the file, but for the last `held_back` entries; makes the file if there is none."""
        if self._is_rebuilt:
            self._keep_what_agrees()
        written = self._written()
        file = self._handle.file(create=True)
        if file.size() != written * self.entry_size:
            # A torn entry, or zeros that Kafka had reserved and a crash kept it from cutting off.
            file.truncate(written * self.entry_size)
        due = self._pending[: len(self._pending) - held_back * self.entry_size]
        if due:
            file.append(due)
            self._written_count = written + len(due) // self.entry_size
            self._pending = self._pending[len(due) :] or _NOTHING

    def _keep_what_agrees(self) -> None:
        """After a rebuild: count what the file holds as written, as far as it is the same. As a rule it is, and nothing need be written."""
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
