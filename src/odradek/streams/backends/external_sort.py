"""Sorts more writes than fit in memory, so that a restoration fills a B-tree in key order and writes each page once."""

from __future__ import annotations

import heapq
import tempfile
from collections.abc import Iterable, Iterator
from operator import itemgetter
from pathlib import Path
from typing import Final, TypeAlias, final

import msgspec

Write: TypeAlias = tuple[bytes, bytes | None]

# The memory for the run that is being collected. Merging holds one block of each run.
RUN_BYTES: Final = 4 << 20
_BLOCKS_PER_RUN: Final = 256
_OBJECT_BYTES: Final = 130
_KEY: Final = itemgetter(0)
_DECODE: Final = msgspec.msgpack.Decoder(list[Write]).decode


@final
class ExternalSort:
    """Keeps sorted runs in an unnamed file, which disappears with the process. The methods raise OSError."""

    def __init__(self, directory: Path) -> None:
        self.size_bytes = 0
        self._file = tempfile.TemporaryFile(dir=directory)  # noqa: SIM115
        # The positions and sizes of each run's blocks.
        self._runs: list[list[tuple[int, int]]] = []
        self._pending: list[Write] = []
        self._pending_bytes = 0

    def add(self, writes: Iterable[Write]) -> None:
        writes = list(writes)
        size_bytes = sum([len(key) + len(value or b"") for key, value in writes])
        self._pending += writes
        self.size_bytes += size_bytes
        self._pending_bytes += size_bytes + _OBJECT_BYTES * len(writes)
        if self._pending_bytes >= RUN_BYTES:
            run = self._take_pending()
            step = len(run) // _BLOCKS_PER_RUN + 1
            blocks = (msgspec.msgpack.encode(run[first : first + step]) for first in range(0, len(run), step))
            self._runs.append([(self._file.tell(), self._file.write(block)) for block in blocks])

    def _take_pending(self) -> list[Write]:
        latest, self._pending, self._pending_bytes = dict(self._pending), [], 0
        return sorted(latest.items(), key=_KEY)

    def merged(self) -> Iterable[Write]:
        """All writes by key, with the latest write of a key last. Nothing can be added afterwards."""
        return heapq.merge(*map(self._read, self._runs), self._take_pending(), key=_KEY)

    def _read(self, blocks: list[tuple[int, int]]) -> Iterator[Write]:
        for position, size in blocks:
            self._file.seek(position)
            yield from _DECODE(self._file.read(size))

    def close(self) -> None:
        self._file.close()
