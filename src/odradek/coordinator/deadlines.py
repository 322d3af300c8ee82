"""Named timers of a coordinator shard. Pure: the caller passes the current time.

Postponing a deadline, as every heartbeat does, updates one dictionary entry; the heap entry is corrected when it is popped. Due deadlines
are returned in order of time, then of creation, so that runs are deterministic.
"""

from __future__ import annotations

from collections.abc import Hashable
from heapq import heapify, heappop, heappush
from typing import Final, Generic, TypeVar, final

# The heap is rebuilt when stale entries (cancelled or moved earlier) exceed this count and half of the heap. Otherwise members that join
# and leave would use memory until their session timeouts.
STALE_MIN: Final = 256

Action = TypeVar("Action")


@final
class _Deadline(Generic[Action]):
    __slots__ = ("action", "at_ms", "number")

    def __init__(self, at_ms: int, number: int, action: Action) -> None:
        self.at_ms = at_ms
        self.number = number
        self.action = action


@final
class Deadlines(Generic[Action]):
    """The scheduled actions of a shard. Times are monotonic milliseconds."""

    __slots__ = ("_by_name", "_heap", "_last_number")

    def __init__(self) -> None:
        self._by_name: dict[Hashable, _Deadline[Action]] = {}
        # (time, sequence number, name). Entries of moved or cancelled deadlines are detected when they are popped.
        self._heap: list[tuple[int, int, Hashable]] = []
        self._last_number = 0

    def __len__(self) -> int:
        return len(self._by_name)

    @property
    def entries_count(self) -> int:
        """The number of heap entries, including stale ones."""
        return len(self._heap)

    def __contains__(self, name: Hashable) -> bool:
        return name in self._by_name

    def set(self, name: Hashable, at_ms: int, action: Action) -> None:
        """Schedule `action` at `at_ms`, replacing any deadline with the same name."""
        before = self._by_name.get(name)
        if before is not None and before.at_ms <= at_ms:
            # The existing heap entry is pushed again with the later time when it is popped.
            before.at_ms = at_ms
            before.action = action
            return
        number = self._last_number = self._last_number + 1
        self._by_name[name] = _Deadline(at_ms, number, action)
        heappush(self._heap, (at_ms, number, name))
        if len(self._heap) > 2 * len(self._by_name) + STALE_MIN:
            self._heap = [(deadline.at_ms, deadline.number, name) for name, deadline in self._by_name.items()]
            heapify(self._heap)

    def bring_forward(self, at_ms: int) -> None:
        """Make every later deadline due at `at_ms`."""
        for name, deadline in list(self._by_name.items()):
            if deadline.at_ms > at_ms:
                self.set(name, at_ms, deadline.action)

    def cancel(self, name: Hashable) -> None:
        self._by_name.pop(name, None)

    def at_ms(self, name: Hashable) -> int | None:
        deadline = self._by_name.get(name)
        return None if deadline is None else deadline.at_ms

    def next_ms(self) -> int | None:
        """Return the time of the next check. It is never late, and early only if the first deadline was moved or cancelled."""
        self._drop_stale()
        return self._heap[0][0] if self._heap else None

    def take_due(self, now_ms: int) -> Action | None:
        """Pop the earliest due action, or return None. Call again after running it, because it may set new deadlines."""
        while self._heap and self._heap[0][0] <= now_ms:
            looked_at_ms, number, name = heappop(self._heap)
            deadline = self._by_name.get(name)
            if deadline is None or deadline.number != number:
                continue
            if deadline.at_ms > looked_at_ms:
                # Push it again even if it is due, so that deadlines between the two times fire first.
                heappush(self._heap, (deadline.at_ms, number, name))
                continue
            del self._by_name[name]
            return deadline.action
        return None

    def _drop_stale(self) -> None:
        while self._heap:
            at_ms, number, name = self._heap[0]
            deadline = self._by_name.get(name)
            if deadline is not None and deadline.number == number:
                if deadline.at_ms == at_ms:
                    return
                heappop(self._heap)
                heappush(self._heap, (deadline.at_ms, number, name))
            else:
                heappop(self._heap)
