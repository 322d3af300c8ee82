"""Gives a store's backend two sides: the task sees its own writes, and queries see the last commit.

A transaction starts by holding its writes in a dict, which costs no read. A dict has no order, so the first scan moves them to the
backend, and later writes go there directly. Each of those first saves the entry that it replaces:

                   backend      held    saved                  the task sees    queries see
    put a=2, b=1   a=1          a, b                           a=2, b=1         a=1
    scan           a=2, b=1             a=1, b was absent      a=2, b=1         a=1

Saving costs a read, so it starts only when the store is first queried. It also stops at `SAVED_BYTES_MAX`. In both cases the last commit
is unreadable until the next one. The rows of a view use `HeldWrites` instead, because their indexes are read from the backend itself.
"""

from __future__ import annotations

import heapq
from collections.abc import Collection, Iterable, Sequence
from itertools import islice
from typing import Final, NoReturn, final

from odradek.streams.stores.backend import Backend, MemoryBackend, iterate
from odradek.streams.stores.held_writes import ENTRY_BYTES, held_size_bytes

# A worker commits at half of this size, so only a single large step reaches it, such as the expiry of a segment.
SAVED_BYTES_MAX: Final = 32 << 20
_NOT_HELD: Final = b"not held"


@final
class OpenTransaction(Backend):
    """The task's side. Until the first `commit`, as during a restoration, writes pass through. An abort discards this object."""

    def __init__(self, backend: Backend) -> None:
        self.committed = CommittedEntries(backend)
        self.is_queried = False
        # Whether `committed` has the entries of the last commit.
        self.is_commit_readable = False
        self._backend = backend
        self._is_holding = False
        self._held: dict[bytes, bytes | None] = {}
        # An upper bound, because `write` counts a key each time.
        self._held_bytes = 0
        # A cache reads a key right before it writes it, so that entry can be saved without a second read.
        self._last_read: tuple[bytes, bytes | None] | None = None

    @property
    def size_bytes(self) -> int:
        """The memory that a commit would release."""
        return self._held_bytes + self.committed.size_bytes

    def commit(self) -> None:
        """Show all writes to queries, and start the next transaction."""
        if self._held:
            self._backend.write(self._take_held().items())
        self.committed.clear()
        self._last_read = None
        self.is_commit_readable = True
        self._is_holding = True

    def get(self, key: bytes) -> bytes | None:
        value = self._held.get(key, _NOT_HELD)
        if value is _NOT_HELD:
            value = self._backend.get(key)
            self._last_read = key, value
        return value

    def get_many(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        found = self._backend.get_many(keys)
        for key in self._held.keys() & keys:
            value = self._held[key]
            if value is None:
                found.pop(key, None)
            else:
                found[key] = value
        return found

    def scan(self, start: bytes, end: bytes | None, limit: int, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        if self._is_holding:
            self._stop_holding()
        return self._backend.scan(start, end, limit, reverse)

    def put(self, key: bytes, value: bytes | None) -> None:
        if self._is_holding:
            self._hold(key, value)
            return
        if self.is_commit_readable and not self.committed.has_saved(key):
            self._save_one(key)
        self._backend.put(key, value)

    def write(self, entries: Iterable[tuple[bytes, bytes | None]]) -> None:
        if self._is_holding:
            self._hold_all(dict(entries))
            return
        if self.is_commit_readable:
            entries = list(entries)
            self._save_all({key for key, _ in entries})
        self._backend.write(entries)

    def delete_range(self, start: bytes, end: bytes) -> None:
        if self._is_holding:
            self._stop_holding()
        if self.is_commit_readable:
            self._save_range(start, end)
        self._backend.delete_range(start, end)

    def _hold(self, key: bytes, value: bytes | None) -> None:
        earlier = self._held.get(key, _NOT_HELD)
        if earlier is _NOT_HELD:
            self._held_bytes += ENTRY_BYTES + len(key)
        elif earlier:
            self._held_bytes -= len(earlier)
        if value:
            self._held_bytes += len(value)
        self._held[key] = value
        if self._held_bytes > SAVED_BYTES_MAX:
            self._stop_holding()

    def _hold_all(self, added: dict[bytes, bytes | None]) -> None:
        self._held |= added
        self._held_bytes += held_size_bytes(added)
        if self._held_bytes > SAVED_BYTES_MAX:
            self._stop_holding()

    def _take_held(self) -> dict[bytes, bytes | None]:
        held = self._held
        self._held = {}
        self._held_bytes = 0
        return held

    def _stop_holding(self) -> None:
        self._is_holding = False
        if self._held:
            self.write(self._take_held().items())

    def _may_save(self) -> bool:
        """Call this before each change of the backend. After False, the last commit is unreadable."""
        if self.is_queried and self.committed.size_bytes <= SAVED_BYTES_MAX:
            return True
        self.is_commit_readable = False
        self.committed.clear()
        return False

    def _save_one(self, key: bytes) -> None:
        if self._may_save():
            last_read = self._last_read
            value = last_read[1] if last_read is not None and last_read[0] == key else self._backend.get(key)
            self.committed.save(key, value)

    def _save_all(self, keys: Collection[bytes]) -> None:
        unsaved = [key for key in keys if not self.committed.has_saved(key)]
        if unsaved and self._may_save():
            found = self._backend.get_many(unsaved)
            for key in unsaved:
                self.committed.save(key, found.get(key))

    def _save_range(self, start: bytes, end: bytes) -> None:
        for key, value in iterate(self._backend, start, end):
            if not self._may_save():
                return
            if not self.committed.has_saved(key):
                self.committed.save(key, value)


@final
class CommittedEntries(Backend):
    """The queries' side: the backend, with the saved entries in place of the changed ones. It is read-only."""

    def __init__(self, backend: Backend) -> None:
        self.size_bytes = 0
        self._backend = backend
        self._changed_keys: set[bytes] = set()
        # The committed entries of those changed keys that had one.
        self._saved = MemoryBackend()

    def has_saved(self, key: bytes) -> bool:
        return key in self._changed_keys

    def save(self, key: bytes, value: bytes | None) -> None:
        """Keep the committed value of a key that is about to change in the backend."""
        self._changed_keys.add(key)
        self.size_bytes += ENTRY_BYTES + len(key)
        if value is not None:
            self._saved.put(key, value)
            self.size_bytes += len(value)

    def clear(self) -> None:
        if self._changed_keys:
            self._changed_keys = set()
            self._saved = MemoryBackend()
            self.size_bytes = 0

    def get(self, key: bytes) -> bytes | None:
        return self._saved.get(key) if key in self._changed_keys else self._backend.get(key)

    def scan(self, start: bytes, end: bytes | None, limit: int, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        if not self._changed_keys:
            return self._backend.scan(start, end, limit, reverse)
        stored = iterate(self._backend, start, end, reverse)
        unchanged = (entry for entry in stored if entry[0] not in self._changed_keys)
        saved = self._saved.scan(start, end, limit, reverse)
        return list(islice(heapq.merge(unchanged, saved, reverse=reverse), limit))

    def put(self, key: bytes, value: bytes | None) -> None:
        _reject_write()

    def write(self, entries: Iterable[tuple[bytes, bytes | None]]) -> None:
        _reject_write()

    def delete_range(self, start: bytes, end: bytes) -> None:
        _reject_write()


def _reject_write() -> NoReturn:
    raise NotImplementedError("a query does not write to a store")
