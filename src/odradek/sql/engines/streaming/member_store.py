"""A state store of multisets, with one entry for each member.

Only members, markers and deadlines are logged. A set's size and the index of deadlines are derived from them, also during restoration, so
they agree with the members wherever a crash has cut the changelog. Nothing is cached, so the changelog has the order of the writes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Final, final

from odradek.streams.records import RawRecord
from odradek.streams.stores.backend import iterate, prefix_end
from odradek.streams.stores.store import StateStore, StoreContext, StoreSpec

SET_ID_BYTES: Final = 12
# A logged key is _SETS, the set's id, and one of the next three tags. The deadline sorts last, so it is deleted last.
_SETS, _MEMBER, _MARKER, _DEADLINE = b"s", b"a", b"b", b"c"
_SIZES, _BY_DEADLINE = b"n", b"t"
_TAG: Final = 1 + SET_ID_BYTES
# A commit deletes this many expired entries, and two more for each one written.
_DELETIONS_MIN: Final = 5_000
# What happened before this many flushes has reached Kafka.
_UNCONFIRMED_FLUSHES: Final = 3


@dataclass(kw_only=True, eq=False)
class MemberStoreSpec(StoreSpec):
    kind = "members"

    def open(self, context: StoreContext) -> MemberStore:
        return MemberStore(self.name, context)


@final
class MemberStore(StateStore):
    """`clock` returns the event time that deadlines refer to."""

    def __init__(self, name: str, context: StoreContext) -> None:
        super().__init__(name)
        self.clock: Callable[[], int] = lambda: -1
        self.task = context.task
        self._context, self._backend = context, context.backend
        self._write_count = 0
        self._recent_markers: deque[set[bytes]] = deque([set()], _UNCONFIRMED_FLUSHES)
        self._recent_times = deque([-1], _UNCONFIRMED_FLUSHES)

    def size(self, set_id: bytes) -> int:
        return self._number(_SIZES + set_id)

    def members(self, set_id: bytes) -> Iterator[tuple[bytes, int]]:
        prefix = _SETS + set_id + _MEMBER
        return ((key[len(prefix) :], int(count)) for key, count in iterate(self._backend, prefix, prefix_end(prefix)))

    def update(self, set_id: bytes, member: bytes, new_count: Callable[[int], int]) -> None:
        """Change how often a member occurs. At 0 it leaves the set."""
        key = _SETS + set_id + _MEMBER + member
        old = self._number(key)
        self._write(key, old, new_count(old))

    def mark(self, set_id: bytes, marker: bytes) -> None:
        self._write(_SETS + set_id + _MARKER + marker, 0, 1)
        self._recent_markers[-1].add(marker)

    def is_marked(self, set_id: bytes, marker: bytes) -> bool:
        return not self.is_durable(marker) or bool(self._number(_SETS + set_id + _MARKER + marker))

    def is_durable(self, marker: bytes) -> bool:
        """Whether the changelog is certain to have a marker that was written, and everything before it."""
        return not any(marker in recent for recent in self._recent_markers)

    def retain(self, set_id: bytes, duration_ms: int) -> None:
        """Keep a set at least this long after the record in process. A set without such a call never expires."""
        key, needed = _SETS + set_id + _DEADLINE, self.task.timestamp + duration_ms
        if (old := self._number(key)) < needed:
            self._write(key, old, min(needed + duration_ms // 2, 2**63))

    def restore(self, records: Iterable[RawRecord]) -> None:
        for record in records:
            if record.key is not None:
                self._apply(record.key, self._number(record.key), int(record.value or 0))

    def expire(self) -> None:
        """The time is that of an earlier commit, because the records after it may be processed again."""
        self._recent_markers.append(set())
        self._recent_times.append(self.clock())
        budget = _DELETIONS_MIN + 2 * self._write_count
        for index_key, _ in iterate(self._backend, _BY_DEADLINE, _BY_DEADLINE + max(self._recent_times[0], 0).to_bytes(8)):
            prefix = _SETS + index_key[-SET_ID_BYTES:]
            entries = self._backend.scan(prefix, prefix_end(prefix), budget)
            for key, number in entries:
                self._write(key, int(number), 0)
            if (budget := budget - len(entries)) <= 0:
                break
        self._write_count = 0

    def _number(self, key: bytes) -> int:
        return int(self._backend.get(key) or 0)

    def _write(self, key: bytes, old: int, new: int) -> None:
        if new != old:
            self._apply(key, old, new)
            self._context.log(key, _stored(new), self.task.now_ms())
            self._write_count += 1

    def _apply(self, key: bytes, old: int, new: int) -> None:
        put, set_id, tag = self._backend.put, key[1:_TAG], key[_TAG : _TAG + 1]
        put(key, _stored(new))
        if tag == _MEMBER and (step := bool(new) - bool(old)):
            put(_SIZES + set_id, _stored(self.size(set_id) + step))
        elif tag == _DEADLINE:
            put(_BY_DEADLINE + old.to_bytes(8) + set_id, None)
            put(_BY_DEADLINE + new.to_bytes(8) + set_id, _stored(new))


def _stored(number: int) -> bytes | None:
    return b"%d" % number if number else None
