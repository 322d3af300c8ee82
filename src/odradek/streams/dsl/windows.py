"""Window definitions and suppression rules.

The grace period is how long a window accepts out-of-order records after its end. It has no default, because any default either drops
records or delays results without the author having decided so.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, ClassVar, Literal

from odradek.streams.durations import TIME_MAX, Duration, to_ms
from odradek.streams.errors import TopologyError
from odradek.streams.processors.aggregates import Aggregation
from odradek.streams.processors.session_windows import SessionWindowAggregate
from odradek.streams.processors.sliding_windows import SlidingWindowAggregate
from odradek.streams.processors.suppress import Suppression
from odradek.streams.processors.tables import TableOperator
from odradek.streams.processors.time_windows import TimeWindowAggregate
from odradek.streams.serdes.serde import Serde
from odradek.streams.serdes.windowed import SessionWindowedSerde, TimeWindowedSerde
from odradek.streams.stores.session import SessionSpec
from odradek.streams.stores.window import WindowSpec


def tumbling(size: Duration, *, grace: Duration) -> Windows:
    """Windows of a fixed size that do not overlap, aligned to the epoch."""
    return hopping(size, size, grace=grace)


def hopping(size: Duration, advance: Duration, *, grace: Duration) -> Windows:
    """Windows of a fixed size, of which a new one starts every `advance`."""
    size_ms, advance_ms = to_ms(size, "size", minimum=1), to_ms(advance, "advance", minimum=1)
    if advance_ms > size_ms:
        raise TopologyError(f"advance ({advance_ms} ms) must not exceed size ({size_ms} ms), or some records would be in no window")
    return _TimeWindows(size_ms, to_ms(grace, "grace"), advance_ms)


def sliding(difference: Duration, *, grace: Duration) -> Windows:
    """One window for each distinct set of records whose timestamps differ by at most `difference`."""
    return _SlidingWindows(to_ms(difference, "difference"), to_ms(grace, "grace"))


def session(gap: Duration, *, grace: Duration) -> Windows:
    """Periods of activity of a key, separated by more than `gap` without records."""
    return _SessionWindows(to_ms(gap, "gap", minimum=1), to_ms(grace, "grace"))


def unlimited(start: int = 0) -> Windows:
    """One window that starts at a timestamp and never closes."""
    return _UnlimitedWindows(TIME_MAX, 0, to_ms(start, "start"))


def until_window_closes(*, max_records: int | None = None, max_bytes: int | None = None) -> Suppression:
    """Emit only the final result of each window. The application fails if the buffer, which is in memory, exceeds a limit."""
    return Suppression(None, _limit(max_records, "max_records"), _limit(max_bytes, "max_bytes"), False)


def until_time_limit(
    wait: Duration, *, max_records: int | None = None, max_bytes: int | None = None, when_full: Literal["emit", "fail"] = "emit"
) -> Suppression:
    """Emit a key's latest value when stream time is `wait` past its first buffered update. A full buffer emits early or fails."""
    if when_full not in ("emit", "fail"):
        raise TopologyError(f"when_full must be 'emit' or 'fail', not {when_full!r}")
    return Suppression(to_ms(wait, "wait"), _limit(max_records, "max_records"), _limit(max_bytes, "max_bytes"), when_full == "emit")


def _limit(limit: int | None, name: str) -> int | None:
    if limit is not None and limit < 0:
        raise TopologyError(f"{name} must not be negative, but it is {limit}")
    return limit


@dataclass(frozen=True)
class Windows(ABC):
    """The argument of `windowed_by`. `size_ms` is the size, the time difference or the gap."""

    needs_merger: ClassVar[bool] = False
    includes_end: ClassVar[bool] = False
    # Whether Java's `count` with an unnamed `Materialized` uses up an extra number, as it does without windows.
    count_skips_a_name: ClassVar[bool] = True

    size_ms: int
    grace_ms: int

    @abstractmethod
    def operator(self, store: Any, aggregation: Aggregation) -> TableOperator: ...

    def definition(self) -> str:
        """What determines the windows of a record, apart from their size. Its checksum is stored, so the text must not change."""
        return "windows that follow the records"

    def retention_ms_min(self) -> int:
        return self.size_ms + self.grace_ms

    def close_delay_ms(self) -> int:
        """How long after its end a window can still change."""
        return self.grace_ms

    def store(self, arguments: dict[str, Any]) -> WindowSpec | SessionSpec:
        return WindowSpec(size_ms=self.size_ms, **arguments)

    def key_serde(self, inner: Serde[Any]) -> Serde[Any]:
        return TimeWindowedSerde(inner, self.size_ms)


@dataclass(frozen=True)
class _TimeWindows(Windows):
    advance_ms: int

    def definition(self) -> str:
        return f"a window every {self.advance_ms} ms"

    def _starts(self, timestamp: int) -> Iterable[int]:
        first = max(0, timestamp - self.size_ms + self.advance_ms) // self.advance_ms * self.advance_ms
        return range(first, timestamp + 1, self.advance_ms)

    def operator(self, store: WindowSpec, aggregation: Aggregation) -> TableOperator:
        return TimeWindowAggregate(store, aggregation, self._starts, self.grace_ms, self.advance_ms == self.size_ms)


@dataclass(frozen=True)
class _UnlimitedWindows(Windows):
    start: int

    def definition(self) -> str:
        return f"a window from {self.start}"

    def operator(self, store: WindowSpec, aggregation: Aggregation) -> TableOperator:
        if store.is_time_indexed:
            raise TopologyError("an unlimited window never closes, so emit='close' would produce no results")
        return TimeWindowAggregate(store, aggregation, lambda timestamp: [self.start] if timestamp >= self.start else [], 0, False)


class _SlidingWindows(Windows):
    count_skips_a_name = False
    includes_end = True

    def retention_ms_min(self) -> int:
        return 2 * self.size_ms + self.grace_ms

    def store(self, arguments: dict[str, Any]) -> WindowSpec | SessionSpec:
        return super().store(_uncached_on_close(arguments))

    def operator(self, store: WindowSpec, aggregation: Aggregation) -> TableOperator:
        return SlidingWindowAggregate(store, aggregation, self.grace_ms)


class _SessionWindows(Windows):
    needs_merger = True
    includes_end = True

    def close_delay_ms(self) -> int:
        return self.grace_ms + self.size_ms

    def store(self, arguments: dict[str, Any]) -> SessionSpec:
        return SessionSpec(gap_ms=self.size_ms, **_uncached_on_close(arguments))

    def key_serde(self, inner: Serde[Any]) -> Serde[Any]:
        return SessionWindowedSerde(inner)

    def operator(self, store: SessionSpec, aggregation: Aggregation) -> TableOperator:
        if aggregation.merger is None:
            raise TopologyError("an aggregation in session windows needs merger=, a function that combines the aggregates of two sessions")
        return SessionWindowAggregate(store, aggregation, self.size_ms, self.grace_ms)


def _uncached_on_close(arguments: dict[str, Any]) -> dict[str, Any]:
    """Sliding and session windows close continuously, so a cache would be flushed for almost every record."""
    return arguments | {"caching": False} if arguments["is_time_indexed"] else arguments
