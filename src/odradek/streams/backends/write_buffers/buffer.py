"""A store, or a part of one, whose latest writes are in a dict.

A key that changes in every commit would cost a B-tree lookup, an insert and a page each time. Here it costs a dict update:

    the table       a=1   b=1   c=1
    blocks          {a=2, b=2}  {a=3, c=deleted}
    the buffer      a=3   b=2   c=deleted              reads see a=3 and b=2

Invariant: the last write of each key in the blocks is its latest write, and the blocks have every entry of the buffer. So replaying them
restores the buffer, even after some of its entries have moved to the table.

A dict has no order. A scan therefore moves the entries to the table, and the following writes go there directly.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import batched, islice
from typing import Final, Protocol, final

from odradek.streams.backends.external_sort import Write
from odradek.streams.backends.write_buffers.blocks import Blocks, Entries, encode_entries
from odradek.streams.stores.backend import Backend

# This limits how long the first scan waits.
ENTRIES_MAX: Final = 65_536
# A full buffer moves this share of its entries to the table, so that no write waits for all of them.
_EVICTED_SHARE: Final = 0.25
# The memory of an entry apart from its key and value: the dict slot and the object headers.
_ENTRY_BYTES: Final = 130
# The blocks are replaced by one when they have this many writes for each entry, besides a few, or when there are too many of them.
_WRITES_PER_ENTRY_MAX: Final = 3
_SPARE_WRITES: Final = 256
_BLOCKS_MAX: Final = 2_048
# Encoded writes are a second copy, so they wait for the commit only up to this size. A replacement is encoded in pages too.
_UNSAVED_BYTES_MAX: Final = 1 << 20
_PAGE_ENTRIES: Final = 2_048
# Larger entries cost by their bytes, which blocks would only write more often. The mean is judged from a sample of at least 1 MiB.
ENTRY_BYTES_MAX: Final = 512
_SAMPLE_BYTES: Final = 1 << 20
# After a scan or large entries, this many commits write directly. At ten commits a second, that is ten minutes.
DIRECT_COMMITS: Final = 6_000
_UNKNOWN: Final = b"not in the buffer"


class BufferOwner(Protocol):
    """What a buffer needs from its database."""

    load_bytes: int
    commit_count: int

    def on_changed(self, buffer: WriteBuffer, growth_bytes: int) -> None:
        """The next commit has to call `save`, and a rollback `load`."""

    def limit_memory(self) -> None: ...


@final
class WriteBuffer(Backend):
    """`open_part` returns the buffer of the same store for a prefix."""

    def __init__(self, owner: BufferOwner, table: Backend, blocks: Blocks, open_part: Callable[[bytes], WriteBuffer]) -> None:
        self._owner = owner
        self._table = table
        self._blocks = blocks
        self._open_part = open_part
        # The other buffers that can have the same keys. At most one of two such buffers has entries.
        self.overlapping: list[WriteBuffer] = []
        self.size_bytes = 0
        self._entries: Entries = {}
        # The encoded writes that no block has yet.
        self._unsaved: list[bytes] = []
        self._unsaved_bytes = 0
        # These count the blocks and the unsaved writes.
        self._write_count = self._written_bytes = 0
        self._direct_until = 0

    def part(self, prefix: bytes) -> Backend:
        return self._open_part(prefix)

    # Reading

    def get(self, key: bytes) -> bytes | None:
        value = self._entries.get(key, _UNKNOWN)
        if value is not _UNKNOWN:
            return value
        if self.overlapping:
            self._empty_overlapping()
        return self._table.get(key)

    def get_many(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        if not self._entries:
            self._empty_overlapping()
            return self._table.get_many(keys)
        found: dict[bytes, bytes] = {}
        unknown: list[bytes] = []
        lookup = self._entries.get
        for key in keys:
            value = lookup(key, _UNKNOWN)
            if value is _UNKNOWN:
                unknown.append(key)
            elif value is not None:
                found[key] = value
        if unknown:
            found |= self._table.get_many(unknown)
        return found

    def scan(self, start: bytes, end: bytes | None, limit: int, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        return self._sorted_table().scan(start, end, limit, reverse)

    def scan_many(self, ranges: Sequence[tuple[bytes, bytes]], limit: int) -> list[tuple[bytes, bytes]]:
        return self._sorted_table().scan_many(ranges, limit)

    def scan_each(self, ranges: Sequence[tuple[bytes, bytes]], limit: int) -> list[list[tuple[bytes, bytes]]]:
        return self._sorted_table().scan_each(ranges, limit)

    def _sorted_table(self) -> Backend:
        """A scan of an empty buffer is no reason to stop buffering."""
        if self._entries or self._owner.commit_count < self._direct_until:
            self.expect_scans()
        return self._whole_table()

    def expect_scans(self) -> None:
        """The scans before the first commit are those of a starting task, which do not repeat."""
        commit_count = self._owner.commit_count
        self._direct_until = commit_count + (DIRECT_COMMITS if commit_count else 1)

    def _whole_table(self) -> Backend:
        """Return the table, once it has every write."""
        if self._entries:
            self._evict(len(self._entries))
        if self.overlapping:
            self._empty_overlapping()
        return self._table

    # Writing

    def put(self, key: bytes, value: bytes | None) -> None:
        if self._writes_directly():
            self._table.put(key, value)
        else:
            self._add({key: value})

    def write(self, entries: Iterable[Write]) -> None:
        if self._writes_directly():
            self._table.write(entries)
        elif added := dict(entries):
            self._add(added)

    def delete_range(self, start: bytes, end: bytes) -> None:
        self._whole_table().delete_range(start, end)

    def _writes_directly(self) -> bool:
        """A load is sorted as a whole."""
        if self._owner.commit_count < self._direct_until or self._owner.load_bytes:
            self._whole_table()
            return True
        if self.overlapping:
            self._empty_overlapping()
        return False

    def _empty_overlapping(self) -> None:
        for other in self.overlapping:
            if other._entries:
                other._evict(len(other._entries))

    def _add(self, added: Entries) -> None:
        self._entries |= added
        self._note_unsaved(added)
        if self._written_bytes > max(_SAMPLE_BYTES, ENTRY_BYTES_MAX * self._write_count):
            self._direct_until = self._owner.commit_count + DIRECT_COMMITS
            self._evict(len(self._entries))
        elif len(self._entries) > ENTRIES_MAX:
            self._evict(len(self._entries) - int((1 - _EVICTED_SHARE) * ENTRIES_MAX))
        else:
            self._on_changed()
        self._owner.limit_memory()

    def _note_unsaved(self, written: Entries) -> None:
        data = encode_entries(written)
        self._unsaved.append(data)
        self._write_count += len(written)
        self._written_bytes += len(data)
        self._unsaved_bytes += len(data)
        if self._unsaved_bytes > _UNSAVED_BYTES_MAX:
            self.save()

    def _forget_writes(self) -> None:
        self._unsaved = []
        self._unsaved_bytes = self._write_count = self._written_bytes = 0

    def shrink(self) -> None:
        """Move some of the entries to the table."""
        self._evict(int(_EVICTED_SHARE * len(self._entries)) + 1)

    def _evict(self, count: int) -> None:
        """The entries that have been here longest go first."""
        evicted = list(islice(self._entries.items(), count))
        self._table.write(evicted)
        if len(evicted) == len(self._entries):
            self._entries = {}
        else:
            for key, _ in evicted:
                del self._entries[key]
        self._on_changed()

    def _on_changed(self) -> None:
        count = len(self._entries)
        if not count or self._write_count > _WRITES_PER_ENTRY_MAX * count + _SPARE_WRITES or len(self._blocks) >= _BLOCKS_MAX:
            self._blocks.clear()
            self._forget_writes()
            for page in batched(self._entries.items(), _PAGE_ENTRIES, strict=False):
                self._note_unsaved(dict(page))
        self._report_size()

    def _report_size(self) -> None:
        """The size of an entry is estimated from the writes."""
        mean_bytes = self._written_bytes // max(self._write_count, 1)
        earlier_bytes, self.size_bytes = self.size_bytes, len(self._entries) * (_ENTRY_BYTES + mean_bytes)
        self._owner.on_changed(self, self.size_bytes - earlier_bytes)

    # Commits

    def save(self) -> None:
        """Call this before the database commits."""
        if self._unsaved:
            self._blocks.append(self._unsaved)
            self._unsaved, self._unsaved_bytes = [], 0

    def load(self) -> None:
        """Return to what the blocks have."""
        self._entries = {}
        self._forget_writes()
        for writes, size_bytes in self._blocks.load():
            for written in writes:
                self._entries |= written
                self._write_count += len(written)
            self._written_bytes += size_bytes
        self._report_size()

    def close(self) -> None:
        """Release the memory. Later calls reach the closed table, which fails."""
        self._entries, self._unsaved = {}, []
        self._direct_until = self._owner.commit_count + 1
