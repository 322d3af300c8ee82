"""The session store."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, TypeVar

from odradek.streams.durations import TIME_MAX
from odradek.streams.records import Windowed
from odradek.streams.stores.segmented import SegmentedSpec, SegmentedStore
from odradek.streams.stores.store import StoreContext

K = TypeVar("K")
V = TypeVar("V")

_END_AND_START = struct.Struct(">qq")


@dataclass(kw_only=True, eq=False)
class SessionSpec(SegmentedSpec):
    kind = "session"

    def open(self, context: StoreContext) -> SessionStore[Any, Any]:
        return SessionStore(self, context)


class SessionStore(SegmentedStore[K, V]):
    """Maps sessions to values. Sessions that ended before the retention period disappear."""

    suffix_bytes = _END_AND_START.size

    def _public_key(self, changelog_key: bytes) -> Windowed[K]:
        end, start = _END_AND_START.unpack(changelog_key[-16:])
        return Windowed(self._decode_key(changelog_key[:-16]), start, end)

    def time_ordered(self, key: bytes, suffix: bytes) -> bytes:
        return suffix + key

    def get(self, session: Windowed[K]) -> V | None:
        found = self.read(session)
        return None if found is None else found[0]

    def put(self, session: Windowed[K], value: V | None) -> None:
        """Set a session's value; None deletes it."""
        if not self._is_expired(session.end):
            self.write(session, value, session.end)

    def remove(self, session: Windowed[K]) -> None:
        self.put(session, None)

    def fetch(
        self, key: K, earliest_end: int = 0, latest_start: int = TIME_MAX, *, reverse: bool = False
    ) -> Iterator[tuple[Windowed[K], V]]:
        """Iterate over a key's sessions that overlap the range, which is inclusive, in the order of their ends."""
        for backend_key, stored in self.scan_key(key, earliest_end, TIME_MAX, reverse):
            end, start = _END_AND_START.unpack(backend_key[-self.suffix_bytes :])
            if start <= latest_start:
                yield Windowed(key, start, end), self.cache.decoded(stored)[0]

    def read(self, key: Windowed[K], as_of: int | None = None) -> tuple[V, int] | None:
        """Return the value, and the session's end as its timestamp."""
        found = self._get(key.key, key.end, _END_AND_START.pack(key.end, key.start))
        return None if found is None else (found[0], key.end)

    def write(self, key: Windowed[K], value: V | None, timestamp: int) -> bool:
        # Sessions have no timestamp of their own. The changelog record gets that of the record in process.
        self._put(key.key, key.end, _END_AND_START.pack(key.end, key.start), value, self._context.task.timestamp)
        return True
