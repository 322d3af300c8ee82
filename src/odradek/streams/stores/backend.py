"""The byte-level storage under a state store, and its in-memory implementation."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Any, Protocol

from sortedcontainers import SortedDict  # type: ignore[import-untyped]

_FIRST_PAGE_ENTRIES = 16
_PAGE_ENTRIES_MAX = 1024


class Backend(Protocol):
    """A map of bytes, sorted by unsigned byte order. Reads see all earlier writes. A failure raises `StoreError`.

    Durability is not part of this interface: the runtime commits its backends together with the changelog offsets.
    """

    def get(self, key: bytes, /) -> bytes | None: ...

    def get_many(self, keys: Sequence[bytes], /) -> dict[bytes, bytes]:
        """Return the entries of those keys that exist."""
        return {key: value for key in keys if (value := self.get(key)) is not None}

    def scan_many(self, ranges: Sequence[tuple[bytes, bytes]], limit: int, /) -> list[tuple[bytes, bytes]]:
        """Return the first `limit` entries of ascending, disjoint ranges."""
        found: list[tuple[bytes, bytes]] = []
        for start, end in ranges:
            found += self.scan(start, end, limit - len(found))
            if len(found) == limit:
                break
        return found

    def scan_each(self, ranges: Sequence[tuple[bytes, bytes]], limit: int, /) -> list[list[tuple[bytes, bytes]]]:
        """Return the first `limit` entries of each of these disjoint ranges."""
        return [self.scan(start, end, limit) for start, end in ranges]

    def put(self, key: bytes, value: bytes | None, /) -> None:
        """Set a key. None deletes it."""

    def write(self, entries: Iterable[tuple[bytes, bytes | None]], /) -> None:
        """Apply several puts in order."""

    def scan(self, start: bytes, end: bytes | None, limit: int, reverse: bool = False, /) -> list[tuple[bytes, bytes]]:
        """Return the first `limit` entries with start <= key < end, or the last ones in descending order. None is unbounded."""

    def delete_range(self, start: bytes, end: bytes, /) -> None:
        """Delete the entries with start <= key < end."""

    def part(self, prefix: bytes, /) -> Backend:
        """Return a backend for only the keys with this prefix, whose scans do not slow down other parts. Parts must not overlap."""
        return self

    def expect_scans(self) -> None:
        """Keep the coming writes sorted, so that a scan does not wait for them."""
        return


def iterate(backend: Backend, start: bytes, end: bytes | None, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
    """Iterate over start <= key < end in pages. The caller may write meanwhile; later pages reflect those writes."""
    limit = _FIRST_PAGE_ENTRIES
    while True:
        page = backend.scan(start, end, limit, reverse)
        yield from page
        if len(page) < limit:
            return
        if reverse:
            end = page[-1][0]
        else:
            start = page[-1][0] + b"\0"
        limit = min(limit * 4, _PAGE_ENTRIES_MAX)


def prefix_end(prefix: bytes) -> bytes | None:
    """The smallest key that is greater than all keys with this prefix, or None if there is none."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else None


class MemoryBackend(Backend):
    """A backend that keeps everything in memory. It sorts its keys only from the first scan on, because many stores never scan."""

    def __init__(self) -> None:
        self._entries: Any = {}

    def get(self, key: bytes) -> bytes | None:
        value: bytes | None = self._entries.get(key)
        return value

    def put(self, key: bytes, value: bytes | None) -> None:
        if value is None:
            self._entries.pop(key, None)
        else:
            self._entries[key] = value

    def write(self, entries: Iterable[tuple[bytes, bytes | None]]) -> None:
        stored = self._entries
        for key, value in entries:
            if value is None:
                stored.pop(key, None)
            else:
                stored[key] = value

    def scan(self, start: bytes, end: bytes | None, limit: int, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        if type(self._entries) is dict:
            self._entries = SortedDict(self._entries)
        entries = self._entries
        return [(key, entries[key]) for key in islice(entries.irange(start, end, (True, False), reverse), limit)]

    def delete_range(self, start: bytes, end: bytes) -> None:
        entries = self._entries
        keys = (key for key in entries if start <= key < end) if type(entries) is dict else entries.irange(start, end, (True, False))
        for key in list(keys):
            del entries[key]
