"""Keeps a running task's writes out of a backend until Kafka has committed them, so that queries of that backend see only commits.

An abort discards this object together with the task. `size_bytes` counts towards the limit at which a worker commits early.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, final

from odradek.streams.stores.backend import Backend

# The memory of an entry apart from its key and value: the dict slot and the object headers.
ENTRY_BYTES: Final = 120


def held_size_bytes(writes: Mapping[bytes, bytes | None]) -> int:
    """The memory that these writes take in a dict."""
    return ENTRY_BYTES * len(writes) + sum(map(len, writes)) + sum(map(len, filter(None, writes.values())))


@final
class HeldWrites(Backend):
    """Its own reads include the held writes. Until `is_holding` is set, as during a restoration, writes pass through."""

    def __init__(self, backend: Backend) -> None:
        self.is_holding = False
        # An upper bound, because a key counts each time it is written.
        self.size_bytes = 0
        self._backend = backend
        self._held: dict[bytes, bytes | None] = {}

    def release(self) -> None:
        """Apply the held writes to the backend."""
        if self._held:
            self._backend.write(self._held.items())
        self._held = {}
        self.size_bytes = 0

    def get(self, key: bytes) -> bytes | None:
        if key in self._held:
            return self._held[key]
        return self._backend.get(key)

    def put(self, key: bytes, value: bytes | None) -> None:
        self.write([(key, value)])

    def write(self, entries: Iterable[tuple[bytes, bytes | None]]) -> None:
        if not self.is_holding:
            self._backend.write(entries)
            return
        added = dict(entries)
        self._held |= added
        self.size_bytes += held_size_bytes(added)

    def scan(self, start: bytes, end: bytes | None, limit: int, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        held = {key: value for key, value in self._held.items() if start <= key and (end is None or key < end)}
        # Each held write can delete one stored entry.
        stored = dict(self._backend.scan(start, end, limit + len(held), reverse))
        entries = [(key, value) for key, value in (stored | held).items() if value is not None]
        return sorted(entries, reverse=reverse)[:limit]

    def delete_range(self, start: bytes, end: bytes) -> None:
        raise NotImplementedError("a key-value store deletes no ranges")
