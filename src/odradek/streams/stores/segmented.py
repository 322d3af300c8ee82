"""The layout that window and session stores share: entries grouped into segments by time, so that old ones expire together."""

from __future__ import annotations

import struct
from abc import abstractmethod
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from typing import Any, ClassVar, Generic, TypeVar

from odradek.streams.durations import TIME_MAX
from odradek.streams.records import RawRecord, Windowed
from odradek.streams.stores.backend import Backend, iterate
from odradek.streams.stores.cache import StoreCache, stored_form
from odradek.streams.stores.delayed_expiry import DelayedExpiry
from odradek.streams.stores.segment_keys import changelog_key_reader
from odradek.streams.stores.store import FlushListener, StateStore, StoreContext, StoreSpec

K = TypeVar("K")
V = TypeVar("V")
T = TypeVar("T")

TIME = struct.Struct(">q")
_SEGMENT_MS_MIN = 60_000
_SEGMENTS_PROBED_MAX = 4
# Entries start with a non-negative segment number, so they sort before the one-byte keys of metadata and before the index.
_STREAM_TIME_KEY = b"\xfd"
_INDEX_PREFIX = b"\xfe"
SEGMENTS_END = b"\x80"


def segment_length_ms(retention_ms: int) -> int:
    return min(max(retention_ms // 2, _SEGMENT_MS_MIN), TIME_MAX)


def has_segments_of(backend: Backend, retention_ms: int, suffix_bytes: int) -> bool:
    """Whether the first and the last entry are in the segments that this retention assigns to their times."""
    segment_ms = segment_length_ms(retention_ms)
    entries = backend.scan(b"", SEGMENTS_END, 1) + backend.scan(b"", SEGMENTS_END, 1, True)
    return all(TIME.unpack_from(key)[0] == TIME.unpack_from(key, len(key) - suffix_bytes)[0] // segment_ms for key, _ in entries)


@dataclass(kw_only=True, eq=False)
class SegmentedSpec(StoreSpec):
    has_retention = True
    has_expiring_changelog = True

    retention_ms: int
    # Added to the retention unless Java's rule applies, so that a record at the very end of the grace period finds its entries.
    extra_retention_ms: int = 0
    # Whether the store keeps a second index by time, which emit-on-close scans.
    is_time_indexed: bool = False
    # How long a window accepts records. If this is set, the store has a `DelayedExpiry`.
    open_ms: int | None = None

    @property
    def retained_ms(self) -> int:
        return self.retention_ms

    @property
    def local_layout(self) -> str:
        return super().local_layout + (", time index" if self.is_time_indexed else "")

    def fits_entries(self, backend: Backend) -> bool:
        has_entries = bool(backend.scan(b"", SEGMENTS_END, 1))
        if self.is_time_indexed and has_entries and not backend.scan(_INDEX_PREFIX, None, 1):
            return False
        return has_segments_of(backend, self.retention_ms, self.key_suffix_bytes)

    def changelog_defaults(self, additional_retention_ms: int) -> dict[str, str]:
        return {"cleanup.policy": "compact,delete", "retention.ms": str(min(self.retention_ms + additional_retention_ms, TIME_MAX))}


class SegmentedStore(StateStore, Generic[K, V]):
    """A changelog key is the serialized key plus a suffix that starts with the entry's time: a window's start or a session's end.

    A backend key is the segment number, the escaped key, two zero bytes and the same suffix. Escaping keeps each key's entries together
    even if one key is a prefix of another.
    """

    suffix_bytes: ClassVar[int]

    def __init__(self, spec: SegmentedSpec, context: StoreContext) -> None:
        super().__init__(spec.name)
        if spec.is_time_indexed:
            context = replace(context, backend=_TimeIndexedBackend(context.backend, self))
        self._context, self.retention_ms = context, spec.retention_ms + (0 if context.follows_java else spec.extra_retention_ms)
        self.segment_ms = segment_length_ms(spec.retention_ms)
        use = context.serde_use(is_key=True)
        self.encode_key, self._decode_key = spec.key_serde.encoder(use), spec.key_serde.decoder(use)
        self._changelog_key, self._public_key = changelog_key_reader(self.suffix_bytes), self._key_reader()
        self.cache = StoreCache(context, spec.value_serde, self._changelog_key, self._public_key)
        # The highest time of any entry. Retention is measured from it.
        self.observed_time = self._stored_time()
        self._saved_time, self._first_segment = self.observed_time, 0
        self._open_ms = spec.open_ms or 0
        self._delay = None if spec.open_ms is None else DelayedExpiry(context.backend, spec.retention_ms)
        # With emit-on-close: whether a window has been forwarded.
        self.is_emitted: Callable[[Windowed[K]], bool] = lambda window: True

    def _stored_time(self) -> int:
        saved = self._context.backend.get(_STREAM_TIME_KEY)
        return -1 if saved is None else int(TIME.unpack(saved)[0])

    def reload(self) -> None:
        self.observed_time = self._saved_time = self._stored_time()
        if self._delay is not None:
            self._delay.load()
        self.cache.invalidate()

    @abstractmethod
    def _key_reader(self) -> Callable[[bytes], Windowed[K]]:
        """Return the function that deserializes a changelog key."""

    @abstractmethod
    def time_ordered(self, key: bytes, suffix: bytes) -> bytes:
        """Arrange an entry's key in the order in which closed windows are emitted."""

    def time_of(self, window: Windowed[K]) -> int:
        """The time by which a window expires."""
        return window.start

    def backend_key(self, key: bytes, time: int, suffix: bytes) -> bytes:
        return b"".join((TIME.pack(time // self.segment_ms), key.replace(b"\0", b"\0\xff"), b"\0\0", suffix))

    def split(self, backend_key: bytes) -> tuple[bytes, bytes]:
        """Return the serialized key and the suffix."""
        return backend_key[8 : -self.suffix_bytes - 2].replace(b"\0\xff", b"\0"), backend_key[-self.suffix_bytes :]

    def windowed_key(self, backend_key: bytes) -> Windowed[K]:
        return self._public_key(self._changelog_key(backend_key))

    def earliest_live_time(self) -> int:
        return self.with_kept_windows(max(min(self.observed_time, self.time_limit) - self.retention_ms + 1, 0))

    def with_kept_windows(self, earliest: int) -> int:
        """Lower the time from which the stream time retains windows to that of the recently written ones."""
        return earliest if self._delay is None else min(earliest, self._delay.kept_from)

    def _get(self, key: K, time: int, suffix: bytes) -> tuple[V, int] | None:
        return None if time < self.earliest_live_time() else self.cache.get(self.backend_key(self.encode_key(key), time, suffix))

    def with_delayed_expiry(self, read: Callable[..., T], on_expired: Callable[[], None]) -> Callable[..., T]:
        """Wrap a function that reads this store for a join, so that a flush still sees the windows that expired since the last commit.

        A cache forwards an update later than it happened. The matching window of this store may have expired in between.
        """
        task = self._context.task

        def read_for_join(window: Any, *arguments: Any) -> T:
            observed_time = self.observed_time
            if task.is_flushing:
                self.observed_time = self._saved_time
            try:
                if (row := read(window, *arguments)) is None and not self.retains(self.time_of(window)):
                    on_expired()
                return row
            finally:
                self.observed_time = observed_time

        return read_for_join

    def _put(self, key: K, time: int, suffix: bytes, value: V | None, timestamp: int) -> None:
        if time < 0:
            raise ValueError(f"a window's time must not be negative, but it is {time}")
        self.cache.put(self.backend_key(self.encode_key(key), time, suffix), value, timestamp)
        self.observed_time = max(self.observed_time, time)

    def retains(self, time: int) -> bool:
        """Whether a time is within the retention period."""
        return time >= self.earliest_live_time()

    def _is_expired(self, time: int) -> bool:
        """Whether a write is too old for the retention period, in which case it is counted as dropped."""
        is_expired = 0 <= time < self.earliest_live_time()
        if is_expired:
            self._context.task.drop(self.name, "expired")
        return is_expired

    def scan_key(self, key: K, time_from: int, time_to: int, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over the backend keys and stored values of one key, with both times inclusive."""
        key_bytes = self.encode_key(key)
        time_from, time_to = max(time_from, self.earliest_live_time()), min(time_to, self.observed_time)
        if time_from > time_to:
            return
        for segment in self._segments(time_from // self.segment_ms, time_to // self.segment_ms, reverse):
            prefix = self.backend_key(key_bytes, segment * self.segment_ms, b"")
            yield from self.cache.scan(prefix + TIME.pack(time_from), prefix + (time_to + 1).to_bytes(8), reverse)

    def _segments(self, first: int, last: int, reverse: bool) -> Iterator[int]:
        """The segments in an inclusive range. While a watermark lags, the range can be long, and empty segments are then skipped."""
        while first <= last:
            segment = last if reverse else first
            if last - first > _SEGMENTS_PROBED_MAX:
                if (entry := next(self.cache.scan(TIME.pack(first), TIME.pack(last + 1), reverse), None)) is None:
                    return
                segment = TIME.unpack_from(entry[0])[0]
            yield segment
            first, last = (first, segment - 1) if reverse else (segment + 1, last)

    def _scan_all(self, time_from: int, time_to: int, reverse: bool) -> Iterator[tuple[Windowed[K], V]]:
        time_from, time_to = max(time_from, self.earliest_live_time()), min(time_to, self.observed_time)
        if time_from > time_to:
            return
        for key, stored in self.cache.scan(TIME.pack(time_from // self.segment_ms), TIME.pack(time_to // self.segment_ms + 1), reverse):
            if time_from <= TIME.unpack_from(key, len(key) - self.suffix_bytes)[0] <= time_to:
                yield self.windowed_key(key), self.cache.decoded(stored)[0]

    def items(self) -> Iterator[tuple[Windowed[K], V]]:
        """Iterate over all windows within the retention period."""
        return self._scan_all(0, TIME_MAX, False)

    def scan_by_time(self, time_from: int) -> Iterator[tuple[int, bytes]]:
        """Iterate over the times and backend keys in the time index. This includes expired entries, which still have to be emitted."""
        self.cache.flush()
        for index_key, backend_key in iterate(self._context.backend, _INDEX_PREFIX + TIME.pack(time_from), None):
            yield TIME.unpack_from(index_key, 1)[0], backend_key

    def forward_on_flush(self, listener: FlushListener, sends_old: bool) -> bool:
        return not self._context.emits_each and self.cache.forward_on_flush(listener, sends_old)

    def as_forwarded(self, read: Callable[..., T]) -> Callable[..., T]:
        """Wrap a function that reads this store, so that it sees only the updates that were forwarded."""
        return read if self._context.emits_each else self.cache.as_flushed(read)

    def restore(self, records: Iterable[RawRecord]) -> None:
        entries = []
        for record in records:
            if record.key is not None:
                key, suffix = record.key[: -self.suffix_bytes], record.key[-self.suffix_bytes :]
                time = TIME.unpack_from(suffix)[0]
                self.observed_time = max(self.observed_time, time)
                entries.append((self.backend_key(key, time, suffix), stored_form(record.value, record.timestamp_ms)))
        self._context.backend.write(entries)
        self.cache.invalidate()
        self.expire()

    def flush(self) -> bool:
        return self.cache.flush()

    def expire(self) -> None:
        if self._delay is not None and self.observed_time >= 0:
            self._delay.advance(self._context.task.now_ms(), min(self.observed_time, self.time_limit) - self._open_ms)
        # A session closes one millisecond after it leaves the shortest retention period. Emit-on-close must still find it then.
        backend, first_live = self._context.backend, (self.earliest_live_time() - 1) // self.segment_ms
        if self.observed_time != self._saved_time:
            backend.put(_STREAM_TIME_KEY, TIME.pack(self.observed_time))
            self._saved_time = self.observed_time
        if first_live > self._first_segment:
            backend.delete_range(b"", TIME.pack(first_live))
            backend.delete_range(_INDEX_PREFIX, _INDEX_PREFIX + TIME.pack(first_live * self.segment_ms))
            self._first_segment = first_live
            self.cache.forget_before(TIME.pack(first_live))

    def row_id(self, key: Any) -> bytes:
        return b"%d %d %b" % (key.start, key.end, self.encode_key(key.key))

    def has_updates(self) -> bool:
        return self.cache.has_updates()

    def cache_bytes(self) -> int:
        return self.cache.size_bytes()

    def evict(self) -> None:
        self.cache.evict()


class _TimeIndexedBackend:
    """Adds an index entry, whose value is the entry's backend key, to each write."""

    def __init__(self, backend: Backend, store: SegmentedStore[Any, Any]) -> None:
        self._backend, self._store = backend, store
        self.get, self.scan, self.delete_range = backend.get, backend.scan, backend.delete_range
        self.get_many, self.scan_many, self.scan_each = backend.get_many, backend.scan_many, backend.scan_each
        self.expect_scans = backend.expect_scans

    def part(self, prefix: bytes) -> Backend:
        return self

    def put(self, key: bytes, value: bytes | None) -> None:
        self.write([(key, value)])

    def write(self, entries: Iterable[tuple[bytes, bytes | None]]) -> None:
        store, writes = self._store, list(entries)
        writes += [
            (_INDEX_PREFIX + store.time_ordered(*store.split(key)), None if value is None else key) for key, value in writes if len(key) > 1
        ]
        self._backend.write(writes)
