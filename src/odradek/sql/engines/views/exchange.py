"""Passes the output of a step to the steps that read it: in memory within a task, and otherwise through the repartition topic.

The key of a repartition record has the plan's fingerprint, the step and its input. The value is a list of items. A larger one than
a record can hold is sent in pieces, whose keys also have the sending task, the piece's index and the number of pieces.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, final
from zlib import crc32

from odradek.changes.commits.fence import FenceService
from odradek.records.record import Header
from odradek.sql.engines.streaming.environment import Environment
from odradek.sql.engines.streaming.processing_log import ProcessingFailure
from odradek.sql.engines.unread_spans import SkipControl
from odradek.sql.engines.views.doubts import DOUBT, OutputControl
from odradek.sql.engines.views.encoding import Change, consolidator, key_getter, pack, pack_all, rows_in
from odradek.sql.engines.views.event_time.idleness import TimeControl
from odradek.sql.engines.views.large_entries import pieces_of
from odradek.sql.engines.views.operators.accumulators import Accumulators
from odradek.sql.engines.views.operators.base import chunks
from odradek.sql.engines.views.plan import AggregateStep, Flow, Step, ViewPlan
from odradek.sql.engines.views.problems import Problems, error_counts
from odradek.sql.engines.views.record_limits import RecordLimits
from odradek.sql.engines.views.shared_decoding import Decoding
from odradek.sql.engines.views.stages import compile_flow
from odradek.sql.engines.views.state import Section
from odradek.streams.processors.node import NodeContext

TOPIC: Final = "changes-repartition"
# A list of several items is split until it has at most this size.
RECORD_BYTES_MAX: Final = 64 << 10


@dataclass(frozen=True)
class View:
    """What the tasks of a view share. `counts` has the changes that each step has produced in this process."""

    plan: ViewPlan
    partitions: int
    env: Environment
    log: Callable[[ProcessingFailure], None]
    counts: Counter[str] = field(default_factory=Counter)
    limits: RecordLimits = field(default_factory=RecordLimits)
    fences: FenceService = field(default_factory=FenceService)
    output: OutputControl = field(default_factory=OutputControl)
    skips: SkipControl = field(default_factory=SkipControl)
    times: TimeControl = field(default_factory=TimeControl)
    decoding: Decoding = field(default_factory=Decoding)
    # By topic, a time at which its table had the declared key. Earlier changes of the key were reverted.
    key_uses_ms: dict[str, int] = field(default_factory=dict)
    # What each route of the reader tasks holds in columns.
    held_bytes: dict[object, int] = field(default_factory=dict)


class Route(NamedTuple):
    """The way from a step to one input of another: the flow's stages, the combining of their results into items, and their delivery."""

    flow: Flow
    step: Step
    side: int
    transform: Callable[[list[Change]], list[Change]]
    shrink: Callable[[Iterable[Change]], list[Any]]
    deliver: Callable[[list[Any]], None]

    def send(self, changes: list[Change]) -> None:
        self.deliver(self.shrink(self.transform(changes)))


def packed_batches(items: list[Any]) -> Iterator[bytes]:
    if len(data := pack(items)) <= RECORD_BYTES_MAX or len(items) == 1:
        yield data
    else:
        for part in chunks(items, max(1, len(items) // (len(data) // RECORD_BYTES_MAX + 2))):
            yield from packed_batches(part)


def assembled(pieces: Section, data: bytes, sender: str, index: int, count: int) -> bytes | None:
    """Return the whole value with its last piece. The others are stored, because a commit can come between two."""
    if index < count - 1:
        pieces.writes[pieces.prefix + pack((sender, index))] = data
        return None
    keys = [pieces.prefix + pack((sender, earlier)) for earlier in range(index)]
    stored = pieces.get_many(keys)
    pieces.writes.update(dict.fromkeys(keys))
    return b"".join(stored[key] for key in keys) + data


@final
class Exchange:
    def __init__(self, view: View, node: NodeContext, *, is_reader: bool) -> None:
        # The items for this task, by step number and input.
        self.inboxes: defaultdict[int, defaultdict[int, list[Any]]] = defaultdict(lambda: defaultdict(list))
        self._view = view
        self._context = node.context
        self._pacer = node.environment.pacer
        self._topic = node.topic_name(TOPIC)
        self._own_partition = None if is_reader else node.context.partition
        self._routes: dict[Step, list[Route]] = {}
        self._source_topics = view.plan.topics
        # The task's error counts when it last sent doubts or changes. A restarted task announces its errors again.
        self._errors: dict[str, int] = {}
        # Set by a compute task, which sends no doubt to itself.
        self.on_doubt: Callable[[], None] = lambda: None

    def doubt(self) -> None:
        """Warn all compute tasks of the changes that follow."""
        if self._view.output.is_strict():
            self.on_doubt()
            for partition in range(self._view.partitions):
                if partition != self._own_partition:
                    self._send(partition, self._view.plan.steps[-1], 0, [], (DOUBT,))

    def announce_errors(self) -> None:
        """Send doubts if the task has counted an error since the last call, unless it is the only one that has to know."""
        if (self._own_partition is not None and self._view.partitions == 1) or not self._view.output.is_strict():
            return
        earlier, self._errors = self._errors, error_counts(self._context.offset_metadata, self._source_topics)
        if any(count > earlier.get(name, 0) for name, count in self._errors.items()):
            self.doubt()

    def emit(self, producer: Step, changes: list[Change]) -> None:
        self._view.counts[producer.id] += len(changes)
        for route in self.routes_from(producer):
            self._pacer.offer_pause()
            route.send(changes)

    def routes_from(self, producer: Step) -> list[Route]:
        if producer not in self._routes:
            inputs = ((step, side, one) for step in self._view.plan.steps for side, one in enumerate(step.inputs))
            self._routes[producer] = [
                self._route(flow, step, side) for step, side, one in inputs for flow in one.flows if flow.producer is producer
            ]
        return self._routes[producer]

    def _route(self, flow: Flow, step: Step, side: int) -> Route:
        view, rows = self._view, step.inputs[side]
        problems = Problems(self._context, view.log, step.id)
        problems.rejects_numbers_as_text = view.plan.has_inferred_text
        transform = compile_flow(flow, step, side, view.env.functions, problems, self._pacer)
        key_of, stays = key_getter(rows.keys), rows.is_local or (view.partitions == 1 and self._own_partition == 0)
        shrink: Callable[[Iterable[Change]], list[Any]] = list if stays else consolidator(rows.types)
        if isinstance(step, AggregateStep) and step.is_preaggregated:
            shrink = Accumulators(step).combiner()

        def deliver(items: list[Any]) -> None:
            if stays or not rows.key_width or view.partitions == 1:
                self._deliver(self._context.partition if stays else 0, step, side, items)
            else:
                self.distribute(step, side, items, pack_all(list(map(key_of, rows_in(items)))))

        return Route(flow, step, side, transform, shrink, deliver)

    def distribute(self, step: Step, side: int, items: list[Any], keys: Iterable[bytes]) -> None:
        """Deliver each item to the task that has its packed key."""
        parts, count = [items], self._view.partitions
        if count > 1:
            parts = [[] for _ in range(count)]
            for item, checksum in zip(items, map(crc32, keys), strict=True):
                parts[checksum % count].append(item)
        for partition, part in enumerate(parts):
            self._deliver(partition, step, side, part)

    def broadcast(self, step: Step, side: int, items: list[Any]) -> None:
        for partition in range(self._view.partitions):
            if partition != self._own_partition:
                self.send(partition, step, side, items)

    def _deliver(self, partition: int, step: Step, side: int, items: list[Any]) -> None:
        if items and partition == self._own_partition:
            self.inboxes[step.number][side] += items
        elif items:
            self.send(partition, step, side, items)

    def send(self, partition: int, step: Step, side: int, items: list[Any], headers: Sequence[Header] = ()) -> None:
        self.announce_errors()
        self._send(partition, step, side, items, headers)

    def _send(self, partition: int, step: Step, side: int, items: list[Any], headers: Sequence[Header]) -> None:
        context, address = self._context, (self._view.plan.fingerprint, step.number, side)
        key, now_ms = pack(address), context.now_ms()
        for data in packed_batches(items):
            if len(key) + len(data) <= self._view.limits.changes:
                context.output.append((self._topic, partition, key, data, now_ms, headers, None))
                continue
            pieces = pieces_of(data)
            for index, piece in enumerate(pieces):
                piece_key = pack((*address, context.task_id, index, len(pieces)))
                context.output.append((self._topic, partition, piece_key, piece, now_ms, headers, None))
