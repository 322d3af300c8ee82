"""The Processor API: application classes with access to stores, punctuation and forwarding."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from operator import index
from typing import Any, Generic, TypeVar, overload

from odradek.client import Header
from odradek.streams.durations import TIME_MAX, Duration, to_ms
from odradek.streams.errors import TopologyError
from odradek.streams.processors import mistakes
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.processors.punctuation import Schedule
from odradek.streams.records import Record, RecordMetadata
from odradek.streams.stores.store import StoreSpec

K = TypeVar("K")
V = TypeVar("V")
KOut = TypeVar("KOut")
VOut = TypeVar("VOut")
S = TypeVar("S")


@dataclass(frozen=True, slots=True)
class StoreDefinition(Generic[S]):
    """A store for processors, as returned by `key_value_store`, `window_store` and `session_store`."""

    spec: StoreSpec


class _ReadOnlyStore:
    """A global store as other processors see it. A write would change only this instance's copy."""

    def __init__(self, store: object) -> None:
        self._store = store

    def __getattr__(self, name: str) -> Any:
        if name in ("put", "put_if_absent", "delete", "remove", "write"):
            raise TopologyError("a global store is read-only; write to its topic instead")
        return getattr(self._store, name)


class ProcessorContext(Generic[KOut, VOut]):
    """A processor's access to its task."""

    def __init__(self, node: NodeContext) -> None:
        self._node, self._task = node, node.context
        self.application_id = node.context.application_id
        self.task_id = node.context.task_id
        self.settings: Mapping[str, Any] = node.environment.settings

    def forward(
        self, key: KOut, value: VOut | None, *, timestamp: int | None = None, headers: Sequence[Header] | None = None, to: str | None = None
    ) -> None:
        """Pass a record to all children, or to the child named `to`. Timestamp and headers default to those of the input."""
        if to is not None and to not in self._node.children:
            raise ValueError(f"{to!r} is not a child of {self._node.name}; its children are {list(self._node.children)}")
        target = self._node.forward if to is None else self._node.children[to]
        if self._task.is_on_wall_clock or (timestamp is not None and timestamp != self._task.timestamp):
            self._node.sets_timestamps = True
        if timestamp is None and headers is None:
            target(key, value)
            return
        task = self._task
        saved = task.save()
        if timestamp is not None:
            if not 0 <= index(timestamp) <= TIME_MAX:
                raise ValueError(f"a timestamp must be a non-negative 64-bit integer, not {timestamp}")
            task.timestamp = index(timestamp)
        if headers is not None:
            task.headers = tuple(Header(*header) for header in headers)
        try:
            target(key, value)
        finally:
            task.load(saved)

    @overload
    def store(self, store: StoreDefinition[S]) -> S: ...
    @overload
    def store(self, store: str) -> Any: ...
    def store(self, store: StoreDefinition[Any] | str) -> Any:
        """Return a store that was passed to the operator in `stores=`, or a global store, which is read-only."""
        name = store if isinstance(store, str) else store.spec.name
        found = self._node.store(name)
        return found if name in self._node.stores else _ReadOnlyStore(found)

    def schedule(
        self, interval: Duration, callback: Callable[[int], object], *, wall_clock: bool = False, start: int | None = None
    ) -> Schedule:
        """Call `callback` with the current time once per interval of stream time, or of wall-clock time.

        Stream time advances only when records arrive. The first call happens with the first record, or after one interval of
        wall-clock time. `start` sets the timestamp of the first call instead. `cancel()` on the result ends the calls.
        """
        interval_ms, node = to_ms(interval, "interval", minimum=1), self._node
        callback = mistakes.checked(callback, node, mistakes.has_run)
        if wall_clock:
            first = self._task.now_ms() + interval_ms if start is None else start
            return node.wall_clock_punctuations.add(first, interval_ms, node.name, callback)
        schedule = node.stream_time_punctuations.add(max(start or 0, 0), interval_ms, node.name, callback)
        self._task.has_punctuators = True
        self._task.next_stream_punctuation = node.stream_time_punctuations.next_due()
        return schedule

    def commit(self) -> None:
        """Request a commit soon after the current record."""
        self._task.commit_requested = True

    def drop(self, reason: str) -> None:
        """Count the current record as dropped."""
        self._node.drop(reason)

    @property
    def metadata(self) -> RecordMetadata:
        return self._task.metadata()

    @property
    def stream_time(self) -> int:
        return self._task.stream_time

    @property
    def wall_clock_time(self) -> int:
        return self._task.now_ms()


class Processor(ABC, Generic[K, V, KOut, VOut]):
    """A custom operator. Each task creates its own instance, and sets `context` before it calls `init`."""

    context: ProcessorContext[KOut, VOut]

    def init(self, context: ProcessorContext[KOut, VOut]) -> None:
        """Get stores and schedule punctuators here. The stores are already restored."""

    @abstractmethod
    def process(self, record: Record[K, V]) -> None: ...

    def close(self) -> None:
        """Release resources. This must not forward records or write to stores."""


def custom_processor(supplier: Callable[[], Processor[Any, Any, Any, Any]], keeps_key: bool, node: NodeContext) -> Process:
    """Run a `Processor`. With `keeps_key`, it may forward only the key of its input, since no repartitioning follows."""
    task, processor = node.context, supplier()
    current_key: list[Any] = []
    if keeps_key:
        node.forward = _checking_key(node.forward, current_key)
        node.children = {name: _checking_key(child, current_key) for name, child in node.children.items()}
    processor.context = context = ProcessorContext[Any, Any](node)
    node.on_start, node.on_close = (
        lambda: mistakes.checked(processor.init, node, mistakes.has_run)(context),
        mistakes.checked(processor.close, node, mistakes.has_run),
    )

    process: mistakes.Function

    def use(bare: mistakes.Function) -> None:
        nonlocal process
        process = bare

    process = mistakes.checked(processor.process, node, mistakes.is_processed, use)

    def process_with_fixed_key(key: Any, value: Any) -> None:
        current_key.append(key)
        try:
            process(Record(key, value, task.timestamp, task.headers))
        finally:
            current_key.pop()

    return process_with_fixed_key if keeps_key else lambda key, value: process(Record(key, value, task.timestamp, task.headers))


def _checking_key(forward: Process, current_key: list[Any]) -> Process:
    def checked(key: Any, value: Any) -> None:
        if current_key and key is not current_key[-1] and key != current_key[-1]:
            raise ValueError("process_values must not change the key; use process instead")
        forward(key, value)

    return checked
