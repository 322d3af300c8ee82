"""The session store."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, TypeVar

from odradek.streams.durations import TIME_MAX
from odradek.streams.records import RawRecord, Windowed
from odradek.streams.stores.backend import iterate
from odradek.streams.stores.segmented import SEGMENTS_END, SegmentedSpec, SegmentedStore
from odradek.streams.stores.store import StoreContext

K = TypeVar("K")
V = TypeVar("V")

_END_AND_START = struct.Struct(">qq")
_LONGEST_KEY = b"\xfb"


@dataclass(kw_only=True, eq=False)
class SessionSpec(SegmentedSpec):
    kind = "session"
    key_suffix_bytes = 16
    # The inactivity gap of the aggregation that owns the store.
    gap_ms: int | None = None

    def open(self, context: StoreContext) -> SessionStore[Any, Any]:
        return SessionStore(self, context)


class SessionStore(SegmentedStore[K, V]):
    """Maps sessions to values. Sessions that ended before the retention period disappear."""

    suffix_bytes = _END_AND_START.size

    def __init__(self, spec: SessionSpec, context: StoreContext) -> None:
        super().__init__(spec, context)
        # The longest session so far. It limits how far past a time a search has to look for the ends of overlapping sessions.
        saved = context.backend.get(_LONGEST_KEY)
        self._longest_ms = -1 if saved is None else int.from_bytes(saved)
        if saved is None:
            self._note_lengths(key for key, _ in iterate(context.backend, b"", SEGMENTS_END))

    def _note_lengths(self, keys: Iterable[bytes]) -> None:
        self._note_length(max((end - start for end, start in (_END_AND_START.unpack(key[-16:]) for key in keys)), default=-1))

    def _note_length(self, length_ms: int) -> None:
        if length_ms > self._longest_ms:
            self._longest_ms = length_ms
            self._context.backend.put(_LONGEST_KEY, length_ms.to_bytes(8))

    def restore(self, records: Iterable[RawRecord]) -> None:
        records = list(records)
        self._note_lengths(record.key for record in records if record.key is not None)
        super().restore(records)

    def _key_reader(self) -> Callable[[bytes], Windowed[K]]:
        return self._session_key

    def _session_key(self, changelog_key: bytes) -> Windowed[K]:
        end, start = _END_AND_START.unpack(changelog_key[-16:])
        return Windowed(self._decode_key(changelog_key[:-16]), start, end)

    def time_of(self, window: Windowed[K]) -> int:
        return window.end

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
        for backend_key, stored in self.scan_key(key, earliest_end, latest_start + max(self._longest_ms, 0), reverse):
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
        self._note_length(key.end - key.start)
        return True
