"""The window store."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, TypeVar

from odradek.streams.durations import TIME_MAX
from odradek.streams.records import RawRecord, Windowed
from odradek.streams.stores.segment_keys import window_key_reader
from odradek.streams.stores.segmented import TIME, SegmentedSpec, SegmentedStore
from odradek.streams.stores.store import StoreContext

K = TypeVar("K")
V = TypeVar("V")

# The window's start, and a sequence number that is 0 unless the store retains duplicates.
WINDOW_SUFFIX = struct.Struct(">qi")
_SEQUENCE_KEY = b"\xfc"


@dataclass(kw_only=True, eq=False)
class WindowSpec(SegmentedSpec):
    kind = "window"
    key_suffix_bytes = 12

    size_ms: int
    retains_duplicates: bool = False

    def open(self, context: StoreContext) -> WindowStore[Any, Any]:
        return WindowStore(self, context)


class WindowStore(SegmentedStore[K, V]):
    """Maps a key and a window's start time to a value. Windows older than the retention period disappear."""

    suffix_bytes = WINDOW_SUFFIX.size

    def __init__(self, spec: WindowSpec, context: StoreContext) -> None:
        self._size_ms, self._retains_duplicates = spec.size_ms, spec.retains_duplicates
        super().__init__(spec, context)
        self._sequence = int.from_bytes(context.backend.get(_SEQUENCE_KEY) or b"")

    def _key_reader(self) -> Callable[[bytes], Windowed[K]]:
        return window_key_reader(self._decode_key, self._size_ms)

    def time_ordered(self, key: bytes, suffix: bytes) -> bytes:
        return suffix[:8] + key + suffix[8:]

    def key_frame(self, start: int) -> tuple[bytes, bytes]:
        """What precedes and what follows the escaped key in the backend keys of a window."""
        return TIME.pack(start // self.segment_ms), b"\0\0" + WINDOW_SUFFIX.pack(start, 0)

    def get(self, key: K, start: int) -> V | None:
        found = self._get(key, start, WINDOW_SUFFIX.pack(start, 0))
        return None if found is None else found[0]

    def put(self, key: K, value: V | None, start: int) -> None:
        """Set a window's value; None deletes it. A store that retains duplicates adds the value instead, and ignores None."""
        if self._is_expired(start) or (self._retains_duplicates and value is None):
            return
        if self._retains_duplicates:
            self._set_sequence(self._sequence + 1 & 0x7FFFFFFF)
        self._put(key, start, WINDOW_SUFFIX.pack(start, self._sequence), value, self._context.task.timestamp)

    def _set_sequence(self, sequence: int) -> None:
        # The number survives restarts, so that a new duplicate never replaces an old one.
        self._sequence = sequence
        self._context.backend.put(_SEQUENCE_KEY, sequence.to_bytes(4))

    def fetch(self, key: K, time_from: int = 0, time_to: int = TIME_MAX, *, reverse: bool = False) -> Iterator[tuple[int, V]]:
        """Iterate over the start times and values of a key's windows that start in the range, which is inclusive."""
        for backend_key, stored in self.scan_key(key, time_from, time_to, reverse):
            yield WINDOW_SUFFIX.unpack(backend_key[-self.suffix_bytes :])[0], self.cache.decoded(stored)[0]

    def fetch_all(self, time_from: int = 0, time_to: int = TIME_MAX, *, reverse: bool = False) -> Iterator[tuple[Windowed[K], V]]:
        """Iterate over the windows of all keys that start in the range. The order is by segment, then key, then time."""
        return self._scan_all(time_from, time_to, reverse)

    def read(self, key: Windowed[K], as_of: int | None = None) -> tuple[V, int] | None:
        return self._get(key.key, key.start, WINDOW_SUFFIX.pack(key.start, 0))

    def write(self, key: Windowed[K], value: V | None, timestamp: int) -> bool:
        self._put(key.key, key.start, WINDOW_SUFFIX.pack(key.start, 0), value, timestamp)
        return True

    def restore(self, records: Iterable[RawRecord]) -> None:
        if self._retains_duplicates:
            records = list(records)
            self._set_sequence(max([self._sequence, *(int.from_bytes(record.key[-4:]) for record in records if record.key)]))
        super().restore(records)
