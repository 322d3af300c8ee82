"""The memory and disk space that the copies of one engine share.

Columns stay in memory up to one limit, and go to mapped files up to another. The files are unlinked, so they end with the process.
"""

from __future__ import annotations

import tempfile
import threading
import time
import weakref
from collections.abc import Callable, Container
from dataclasses import dataclass
from typing import Any, Final, TypeVar, final

import pyarrow as pa

from odradek.sql.errors import LimitExceeded

T = TypeVar("T")

MEMORY_BYTES_DEFAULT: Final = 256 << 20
SPILL_BYTES_DEFAULT: Final = 8 << 30
COPIES_MAX: Final = 256
# A copy that was used this recently is not evicted for space. Otherwise one table that can never fit would evict all others.
_PROTECTED_S: Final = 60.0


class NoSpace(LimitExceeded):
    """Columns fit neither into memory nor on disk."""


@dataclass(slots=True)
class _Kept:
    copy: Any
    is_valid: Callable[[Any], bool]
    idle_s_max: float
    used_s: float


@final
class CopySpace:
    """Any thread may call the methods, except `sweep`, which belongs to the event loop."""

    def __init__(
        self, memory_bytes: int = MEMORY_BYTES_DEFAULT, spill_bytes: int = SPILL_BYTES_DEFAULT, now_s: Callable[[], float] = time.monotonic
    ) -> None:
        self.limits = {"memory": memory_bytes, "disk": spill_bytes}
        self.used = {"memory": 0, "disk": 0}
        self._now_s = now_s
        # The least recently used copy is first.
        self._kept: dict[str, _Kept] = {}
        # Freeing a batch takes the lock, and can happen in a thread that holds it.
        self._lock = threading.RLock()

    def __contains__(self, name: str) -> bool:
        return name in self._kept

    def copy(self, name: str, create: Callable[[], T], is_valid: Callable[[object], bool], idle_s_max: float) -> T:
        """Return the copy with this name. It is created if there is no valid one."""
        with self._lock:
            kept = self._kept.pop(name, None)
            if kept is not None and is_valid(kept.copy):
                copy: T = kept.copy
            else:
                copy = create()
            self._kept[name] = _Kept(copy, is_valid, idle_s_max, self._now_s())
            if len(self._kept) > COPIES_MAX:
                del self._kept[next(iter(self._kept))]
            return copy

    def sweep(self, declared: Container[str]) -> None:
        """Drop the copies that are idle or invalid, or whose names are no longer declared."""
        with self._lock:
            for name, kept in list(self._kept.items()):
                is_idle = self._now_s() - kept.used_s > kept.idle_s_max
                if is_idle or name not in declared or not kept.is_valid(kept.copy):
                    del self._kept[name]

    def clear(self) -> None:
        with self._lock:
            self._kept.clear()

    def store(self, batch: pa.RecordBatch) -> pa.RecordBatch:
        """Return an equal batch, which counts against a limit for as long as that object exists. Raises NoSpace."""
        size_bytes = batch.get_total_buffer_size()
        medium = self._reserve(size_bytes)
        try:
            if medium == "disk":
                batch = _mapped(batch)
        except OSError as error:
            self._release(medium, size_bytes)
            raise NoSpace(f"The copy of a table cannot be written: {error}.", hint="Free space in the server's TMPDIR.") from error
        weakref.finalize(batch, self._release, medium, size_bytes)
        return batch

    def _reserve(self, size_bytes: int) -> str:
        with self._lock:
            while True:
                for medium, limit in self.limits.items():
                    if self.used[medium] + size_bytes <= limit:
                        self.used[medium] += size_bytes
                        return medium
                oldest = next(iter(self._kept), None)
                if oldest is None or self._now_s() - self._kept[oldest].used_s < _PROTECTED_S:
                    break
                del self._kept[oldest]
        memory_mib, disk_mib = (limit / (1 << 20) for limit in self.limits.values())
        raise NoSpace(
            f"The copies of tables need more than their {memory_mib:g} MiB of memory and {disk_mib:g} MiB of disk space.",
            hint="Increase ksql.query.copies.max.spill.bytes, or query a materialized view of the table.",
        )

    def _release(self, medium: str, size_bytes: int) -> None:
        with self._lock:
            self.used[medium] -= size_bytes


def _mapped(batch: pa.RecordBatch) -> pa.RecordBatch:
    """Unlike a mapping of Python's `mmap`, Arrow's keeps no file descriptor open."""
    with tempfile.TemporaryFile(prefix="odradek-sql-") as file:
        file.write(batch.serialize())
        file.flush()
        with pa.memory_map(f"/dev/fd/{file.fileno()}") as mapping:
            return pa.ipc.read_record_batch(mapping.read_buffer(), batch.schema)
