"""A key-value store with secondary indexes.

The indexes are entries in the store's own backend, so they commit and roll back with it. They are not in the changelog: every write to
the backend updates them, also during a restoration, and a backend that lacks an index builds it in steps.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, TypeAlias, final
from weakref import WeakSet

import msgspec

from odradek.streams.stores.backend import Backend
from odradek.streams.stores.held_writes import HeldWrites
from odradek.streams.stores.key_value import KeyValueSpec, KeyValueStore
from odradek.streams.stores.store import StoreContext

# Takes a serialized key and value. No result may be a prefix of another.
SortKey: TypeAlias = Callable[[bytes, bytes], bytes]

# The store's keys must not start with a zero byte, because those of the indexes do.
FIRST_KEY: Final = b"\1"
# A read that matches more entries of one partition scans the store instead.
MATCHES_MAX: Final = 20_000
# This entry has the names of the indexes. Each has the key at which its build continues, or None if it is complete.
_PROGRESS: Final = b"\0"
_BUILD_ENTRIES: Final = 1_000
_TIMESTAMP_BYTES: Final = 8


@dataclass(kw_only=True, eq=False)
class IndexedSpec(KeyValueSpec):
    """The name of an index determines its `sort_key`. `missed` collects the indexes that a query has needed in vain."""

    sort_key: Callable[[str], SortKey]
    missed: set[str] = field(default_factory=set)

    def open(self, context: StoreContext) -> IndexedStore:
        return IndexedStore(self, context)


@final
class IndexedStore(KeyValueStore[Any, Any]):
    def __init__(self, spec: IndexedSpec, context: StoreContext) -> None:
        self.indexes, self._backend = IndexingBackend(context.backend, spec.sort_key), context.backend
        self._writes = HeldWrites(self.indexes)
        super().__init__(spec, replace(context, backend=self._writes))

    def hold_writes(self) -> HeldWrites:
        """From now on, `synced` shows only the writes that the caller has released."""
        self._writes.is_holding = True
        return self._writes

    def synced(self) -> Backend:
        """Return the backend with the indexes, after applying the cached updates unless they are held."""
        if not self._writes.is_holding:
            self.cache.scan(FIRST_KEY, FIRST_KEY)
        return self._backend


def matching_keys(backend: Backend, index: str, ranges: Sequence[tuple[bytes, bytes]], count_max: int | None = None) -> list[bytes] | None:
    """Return the sorted keys whose sort keys are in these ascending, disjoint ranges, or None if the caller has to scan."""
    if not has_index(backend, index):
        return None
    prefix = _prefix(index)
    count_max = MATCHES_MAX if count_max is None else count_max
    found = backend.scan_many([(prefix + start, prefix + end) for start, end in ranges], count_max + 1)
    return sorted([key for _, key in found]) if len(found) <= count_max else None


def has_index(backend: Backend, index: str) -> bool:
    """Whether its build is complete."""
    return _progress(backend).get(index, FIRST_KEY) is None


def index_entries(backend: Backend, index: str, start: bytes, end: bytes, count: int, reverse: bool) -> list[tuple[bytes, bytes]]:
    """Like `Backend.scan`, for a complete index. An entry starts with its sort key, and has the store's key as its value."""
    prefix = _prefix(index)
    return [(entry[len(prefix) :], key) for entry, key in backend.scan(prefix + start, prefix + end, count, reverse)]


def _progress(backend: Backend) -> dict[str, bytes | None]:
    return {} if (data := backend.get(_PROGRESS)) is None else msgspec.msgpack.decode(data)


def _prefix(index: str) -> bytes:
    return b"\0%b\0" % index.encode()


@final
class ChangedKeys:
    """The keys that were written since their reader last removed them. Beyond `count_max`, it stops collecting."""

    def __init__(self, count_max: int) -> None:
        self.keys: set[bytes] = set()
        self.has_overflowed = False
        self._count_max = count_max

    def add(self, keys: Iterable[bytes]) -> None:
        if not self.has_overflowed:
            self.keys.update(keys)
        if len(self.keys) > self._count_max:
            self.keys, self.has_overflowed = set(), True


@final
class IndexingBackend(Backend):
    """Hides and maintains the index entries of another backend."""

    def __init__(self, backend: Backend, sort_key: Callable[[str], SortKey]) -> None:
        self._backend, self._sort_key = backend, sort_key
        self.progress = _progress(backend)
        self.watchers: WeakSet[ChangedKeys] = WeakSet()

    def get(self, key: bytes) -> bytes | None:
        return self._backend.get(key)

    def scan(self, start: bytes, end: bytes | None, limit: int, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        return self._backend.scan(max(start, FIRST_KEY), end, limit, reverse)

    def put(self, key: bytes, value: bytes | None) -> None:
        if self.progress or self.watchers:
            self.write([(key, value)])
        else:
            self._backend.put(key, value)

    def write(self, entries: Iterable[tuple[bytes, bytes | None]]) -> None:
        for watcher in self.watchers:
            entries = list(entries)
            watcher.add(key for key, _ in entries)
        if self.progress:
            self._backend.expect_scans()
            new = dict(entries)
            old, entries = self._backend.get_many(list(new)), list(new.items())
            for index in self.progress:
                before, after = self._entries(index, old.items()), self._entries(index, new.items())
                entries += [(entry, after.get(entry)) for entry in before.keys() ^ after.keys()]
        self._backend.write(entries)

    def delete_range(self, start: bytes, end: bytes) -> None:
        raise NotImplementedError("a key-value store deletes no ranges")

    def build(self, wanted: Collection[str]) -> bool:
        """Take one step towards having exactly these indexes. Return whether that changed anything."""
        if unwanted := self.progress.keys() - wanted:
            self._delete_page(min(unwanted))
        elif starts := {index: start for index in wanted if (start := self.progress.get(index, FIRST_KEY)) is not None}:
            index, start = min(starts.items())
            page = self._backend.scan(start, None, _BUILD_ENTRIES)
            self._backend.write(self._entries(index, page).items())
            self.progress[index] = page[-1][0] + b"\0" if len(page) == _BUILD_ENTRIES else None
        else:
            return False
        self._backend.put(_PROGRESS, msgspec.msgpack.encode(self.progress) if self.progress else None)
        return True

    def _delete_page(self, index: str) -> None:
        """Until its last page is gone, the index counts as one whose build has just started."""
        start = _prefix(index)
        end = start[:-1] + b"\1"
        page = self._backend.scan(start, end, _BUILD_ENTRIES)
        if len(page) == _BUILD_ENTRIES:
            end = page[-1][0] + b"\0"
            self.progress[index] = FIRST_KEY
        else:
            del self.progress[index]
        self._backend.delete_range(start, end)

    def _entries(self, index: str, rows: Iterable[tuple[bytes, bytes | None]]) -> dict[bytes, bytes]:
        prefix, sort_key = _prefix(index), self._sort_key(index)
        return {prefix + sort_key(key, stored[_TIMESTAMP_BYTES:]) + key: key for key, stored in rows if stored is not None}
