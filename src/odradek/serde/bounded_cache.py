"""A thread-safe cache of limited size. One thread loads an entry while the others wait."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Hashable
from typing import Generic, TypeVar, final

from odradek.base.cache_eviction import make_room
from odradek.client.serialization import check_may_wait

Key = TypeVar("Key", bound=Hashable)
Value = TypeVar("Value")


@final
class BoundedCache(Generic[Key, Value]):
    """A cache hit takes no lock. It holds at most `count_max` entries. Failures are not cached."""

    def __init__(self, count_max: int, *, age_s_max: float | None = None, now_s: Callable[[], float] = time.monotonic) -> None:
        self._count_max = count_max
        self._age_s_max = age_s_max
        self._now_s = now_s
        self._entries: dict[Key, tuple[Value, float]] = {}
        # Reentrant, because loading a schema may load other schemas.
        self._lock = threading.RLock()

    def get(self, key: Key, load: Callable[[], Value]) -> Value:
        """Returns the cached value, or calls `load`. Raises what `load` raises, and WouldWait as `check_may_wait` does."""
        entry = self._entries.get(key)
        if entry is not None and self._is_fresh(entry):
            return entry[0]
        if not self._lock.acquire(blocking=False):
            check_may_wait()
            self._lock.acquire()
        try:
            entry = self._entries.get(key)
            if entry is None or not self._is_fresh(entry):
                entry = load(), self._now_s()
                self._entries.pop(key, None)
                make_room(self._entries, self._count_max)
                self._entries[key] = entry
            return entry[0]
        finally:
            self._lock.release()

    def _is_fresh(self, entry: tuple[Value, float]) -> bool:
        return self._age_s_max is None or self._now_s() - entry[1] < self._age_s_max
