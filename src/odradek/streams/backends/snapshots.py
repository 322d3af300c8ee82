"""Keeps the snapshots that queries read a task's committed state from."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final, Protocol, final

from odradek.streams.errors import StoreError
from odradek.streams.stores.backend import Backend

SNAPSHOTS_MAX: Final = 256
# The write-ahead log grows while a snapshot is open, so one that its reader has abandoned must expire.
IDLE_S_MAX: Final = 600.0


@dataclass(frozen=True, slots=True)
class SnapshotUse:
    """Reads with the same `id` see the same commit. The snapshot ends after a read without `is_kept`."""

    id: str = ""
    must_exist: bool = False
    is_kept: bool = False


class Reader(Protocol):
    """From its first read until `rollback`, it sees the commit that was the latest at that read."""

    def backend(self, store: str) -> Backend: ...

    def rollback(self) -> None: ...

    def close(self) -> None: ...


@final
class Snapshots:
    def __init__(self, open_reader: Callable[[], Reader], clock: Callable[[], float]) -> None:
        self._open_reader, self._clock = open_reader, clock
        # By id, with the time of the last read.
        self._kept: dict[str, tuple[Reader, float]] = {}
        self._spare: Reader | None = None

    @contextmanager
    def reading(self, use: SnapshotUse, store: str) -> Iterator[Backend]:
        """Raises StoreError."""
        reader = self._take(use)
        try:
            yield reader.backend(store)
        except BaseException:
            reader.close()
            raise
        if use.is_kept:
            self._kept[use.id] = reader, self._clock()
        elif self._spare is None:
            reader.rollback()
            self._spare = reader
        else:
            reader.close()

    def _take(self, use: SnapshotUse) -> Reader:
        if use.id in self._kept:
            return self._kept.pop(use.id)[0]
        if use.must_exist:
            raise StoreError(f"the query's snapshot is gone: its task has moved, or it was not read for {IDLE_S_MAX:g} s; run it again")
        self.expire()
        if use.is_kept and len(self._kept) >= SNAPSHOTS_MAX:
            raise StoreError(f"{SNAPSHOTS_MAX} other queries have a snapshot of it")
        reader, self._spare = self._spare or self._open_reader(), None
        return reader

    def expire(self) -> None:
        for name in [name for name, (_, read_s) in self._kept.items() if self._clock() > read_s + IDLE_S_MAX]:
            self._kept.pop(name)[0].close()

    def close(self) -> None:
        for reader in filter(None, [self._spare, *(reader for reader, _ in self._kept.values())]):
            reader.close()
        self._kept, self._spare = {}, None
