"""The interface between a task and its operators.

An operator is a factory. Each task calls it once with a `NodeContext`, and it returns the function that processes a key and a value.
Operators choose among specialized closures at that point, so that a record passes through no checks that the topology already decides.
Between table operators the value is a `Change` tuple.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeAlias

from odradek.base.dependency_errors import dependency_failure
from odradek.client import Header
from odradek.streams.context import TaskContext, logger
from odradek.streams.errors import ErrorHandler, FatalError, ProcessingError, RecordError, TopologyError, fail
from odradek.streams.processors.copies import separate_copy
from odradek.streams.processors.join_misses import JoinMisses
from odradek.streams.processors.pacer import Pacer
from odradek.streams.processors.pending_changes import PendingChanges
from odradek.streams.processors.punctuation import PunctuationQueue
from odradek.streams.processors.stream_time import OperatorTime
from odradek.streams.records import RawRecord
from odradek.streams.stores.backend import Backend, MemoryBackend
from odradek.streams.stores.store import StateStore, StoreSpec

Process: TypeAlias = Callable[[Any, Any], object]
# The errors that no handler sees. A `RecordError` has already been through one.
UNSKIPPABLE = (RecordError, FatalError, TopologyError, MemoryError)


@dataclass(kw_only=True, slots=True)
class TaskEnvironment:
    """What a task gets from the runtime or the test driver."""

    now_ms: Callable[[], int]
    open_backend: Callable[[StoreSpec], Backend] = lambda spec: MemoryBackend()
    # Called only for sinks with a custom partitioner or a windowed key.
    partition_count: Callable[[str], int] = lambda topic: 1
    global_stores: Mapping[str, StateStore] = field(default_factory=dict)
    # Zero disables caching. `Task.cache_bytes_max` starts at this value and can change later.
    cache_bytes_max: int = 10 * 1024 * 1024
    # True for `stream.time.rule=java`.
    follows_java: bool = False
    # `timestamp.max.ahead.ms`, which the runtime can change.
    max_ahead_ms: int = -1
    # That limit does not apply to the record timestamps of these topics. A broker has checked them, so the clock was set back since.
    checked_topics: frozenset[str] = frozenset()
    # Without that limit, this gets the topic of a record that is over an hour ahead, or None if only `timestamp=` has put it there.
    on_future_input: Callable[[str | None], None] = lambda topic: None
    # Whether a timestamp far ahead of `now_ms` is logged. That needs a real clock, and matters only to operators that depend on time.
    warns_of_future: bool = False
    late_topic: str | None = None
    # Whether the caller runs `Task.long_flush` after a flush.
    defers_long_flushes: bool = False
    # The tasks with the same object here share a transaction, so they all commit or all return to their last commit.
    commit_group: object | None = None
    pacer: Pacer = field(default_factory=Pacer)
    # With Java's rule, the minimum wall-clock time between two scans for the closed windows of a join.
    emit_interval_ms: int = 1000
    on_deserialization_error: ErrorHandler = fail
    on_processing_error: ErrorHandler = fail
    on_serialization_error: ErrorHandler = fail
    settings: Mapping[str, Any] = field(default_factory=dict)


@dataclass(slots=True)
class NodeContext:
    """One operator's view of its task."""

    name: str
    location: str
    context: TaskContext
    environment: TaskEnvironment
    # The downstream operators by name, and a function that calls all of them in order.
    children: Mapping[str, Process]
    forward: Process
    stores: Mapping[str, StateStore]
    stream_time_punctuations: PunctuationQueue
    wall_clock_punctuations: PunctuationQueue
    # Returns the full name of a topic: internal topics get the application ID as a prefix.
    topic_name: Callable[[str], str]
    # Only an operator with a `Timing` uses its time.
    time: OperatorTime
    # By store name, and shared by the task's operators.
    join_misses: Mapping[str, JoinMisses]
    # By table join, and shared by the task's operators.
    pending_changes: Mapping[object, PendingChanges]
    # An operator may set these. `on_start` runs after restoration. `on_drain` forwards buffered records: it runs after each batch of
    # input, after punctuation and during a flush.
    on_start: Callable[[], object] | None = None
    on_drain: Callable[[], object] | None = None
    # Runs once before each commit, before the stores are flushed.
    on_flush: Callable[[], object] | None = None
    # `on_flush` can set this to work whose output must be in this commit, but may not fit in memory. The output is sent after each step.
    long_flush: Iterator[object] | None = None
    on_close: Callable[[], object] | None = None
    # The operator of a table with a TTL sets this. It deletes a key and forwards the deletion.
    delete_key: Callable[[Any], None] | None = None
    # If an operator sets this before it opens a lookup, the lookup does not see the cached updates that are not forwarded yet.
    reads_flushed: bool = False
    # Likewise for the windows that emit-on-close has not forwarded yet.
    reads_emitted: bool = False
    # True once a processor has forwarded a timestamp that does not follow from its input.
    sets_timestamps: bool = False
    # The stores of the table in which a stream-table join looks its records up.
    joined_stores: tuple[str, ...] = ()
    # See `Topology.deployed_names`.
    deployed_names: Mapping[str, str] = field(default_factory=dict)
    # See `Topology.on_late`.
    on_late: Callable[[], object] | None = None
    _warned: set[str] = field(default_factory=set)
    _last_late: RawRecord | None = None

    @property
    def may_skip(self) -> bool:
        """Whether the processing handler may skip a failed record."""
        return self.environment.on_processing_error is not fail

    def store(self, name: str) -> Any:
        """Return a store that is connected to this operator, or a global store."""
        store = self.stores.get(self.deployed_names.get(name, name), self.environment.global_stores.get(name))
        if store is None:
            raise TopologyError(f"operator {self.name} ({self.location}) has no access to store {name!r}; list the store in stores=")
        return store

    def drop(self, reason: str) -> None:
        """Count the record in process as dropped, for a reason such as `null-key`, `null-value` or `late`."""
        self.context.drop(self.name, reason)

    def warn_once(self, problem: str) -> None:
        """Log what is probably a bug in the application, with its source line and the record in process."""
        if problem not in self._warned:
            self._warned.add(problem)
            self.context.warnings.append(f"operator {self.name}: {problem}")
            record = self.context.record
            origin = "" if record is None else f" at offset {record.offset} of {record.topic}-{record.partition}"
            extra = {"application": self.context.application_id}
            logger.warning("check operator %s (%s)%s: %s", self.name, self.location, origin, problem, extra=extra)

    def warn_of_java_rule(self, fault: str) -> None:
        """Warn if `stream.time.rule=java` makes this operator reproduce a wrong result of Kafka Streams."""
        if self.environment.follows_java:
            self.warn_once(f"with stream.time.rule=java, {fault}, as in Kafka Streams; remove that setting for exact results")

    def drop_late(self, store: str | None = None) -> None:
        """Count the record in process as late, and send it to the topic for late records, once even if it misses several windows."""
        context, record, topic = self.context, self.context.record, self.environment.late_topic
        context.drop(store or self.name, "late", explain=self.time.explanation)
        if self.on_late is not None:
            self.on_late()
        if topic is not None and record is not None and record is not self._last_late:
            self._last_late = record
            details = {"operator": self.name, "topic": record.topic, "partition": record.partition, "offset": record.offset}
            headers = [*record.headers, *(Header(f"__streams.late.{name}", str(value).encode()) for name, value in details.items())]
            context.output.append((topic, None, record.key, record.value, context.timestamp, headers, record))

    def handle(self, error: Exception, kind: type[RecordError] = ProcessingError, handler: ErrorHandler | None = None) -> None:
        """Pass a failure to an error handler, by default the processing handler. Raises unless the handler skips the record."""
        if isinstance(error, UNSKIPPABLE):
            raise error
        if (unavailable := dependency_failure(error)) is not None:
            raise FatalError(f"a dependency of operator {self.name} is unavailable: {unavailable}") from error
        failure = kind(self.name, self.location, self.context.task_id, self.context.record, error)
        try:
            response = (handler or self.environment.on_processing_error)(failure)
        except Exception as handler_error:
            raise FatalError(f"the error handler raised {handler_error!r} while it handled this error: {failure}") from handler_error
        if response == "fail":
            raise failure from error
        if response != "continue":
            raise FatalError(f"an error handler must return 'fail' or 'continue', but returned {response!r} for: {failure}") from error
        self.context.drop(self.name, kind.__name__.removesuffix("Error").lower() + "-error", failure)


Operator: TypeAlias = Callable[[NodeContext], Process]


def fan_out(children: Sequence[tuple[Process, bool]]) -> Process:
    """Return one function that calls each child in order. A child that may modify the value gets a copy, unless it is the last."""
    if not children:
        return lambda key, value: None
    *others, (last, _) = children

    def forward(key: Any, value: Any) -> None:
        for child, may_modify in others:
            child(key, separate_copy(value) if may_modify else value)
        last(key, value)

    return forward if others else last
