"""Turns the plan of a view into an `odradek.streams` application. The names of its stores and topics are part of the stored format."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import Any, Final

from odradek.sql.engines.streaming.environment import Environment
from odradek.sql.engines.streaming.processing_log import ProcessingFailure
from odradek.sql.engines.streaming.topology import TableAccess
from odradek.sql.engines.views.compute_task import ComputeTask
from odradek.sql.engines.views.encoding import are_plain, normalized, pack, row_decoder
from odradek.sql.engines.views.event_time.reader import TimedReader
from odradek.sql.engines.views.exchange import TOPIC, View
from odradek.sql.engines.views.indexes import stored_sort_key
from odradek.sql.engines.views.plan import ReadStep, ViewPlan
from odradek.sql.engines.views.publisher import ROWS, Publisher
from odradek.sql.engines.views.reader import Reader, open_reader
from odradek.sql.engines.views.state import ViewStateSpec
from odradek.sql.engines.views.transactions.readers import open_readers
from odradek.sql.language.catalog.model import WINDOW_COLUMNS, Source
from odradek.streams import Serde, Streams
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.records import RawRecord, remaining_records
from odradek.streams.serdes.primitives import BYTES
from odradek.streams.settings import LONG_TRANSACTION_MS
from odradek.streams.stores.indexed import IndexedSpec
from odradek.streams.topology.nodes import ProcessorNode, SinkNode, SourceNode
from odradek.streams.topology.topology import Topology

DEFAULT_SETTINGS: Final = {
    "processing.guarantee": "exactly_once_v2",
    "auto.offset.reset": "earliest",
    # This shrinks the changelogs. It applies to the view's topic too, and gzip is the only codec that every client has.
    "compression.type": "gzip",
    "compression.gzip.level": 1,
    # The views of a server share its event loop, so a commit takes longer while many have a backlog.
    "transaction.timeout.ms": 30_000,
    # A new server takes over a view with much state at the first probe after it has restored that state.
    "probing.rebalance.interval.ms": 30_000,
}
# Skipping a batch or a repartition record would leave wrong weights for good.
_HANDLERS: Final = {f"{kind}.exception.handler": "fail" for kind in ("deserialization", "processing", "production")}
# Fences do not reach another process, and a worker does not poll while it publishes a large result.
_WHOLE_TRANSACTIONS: Final = {"num.stream.threads": 1, "max.poll.interval.ms": LONG_TRANSACTION_MS}
_STATE: Final = "state"


@dataclass(frozen=True)
class RunnableView:
    app: Streams
    table: TableAccess
    view: View

    def counts(self) -> dict[str, int]:
        """Return the number of changes that each step has produced in this process, by step id."""
        return {step.id: self.view.counts[step.id] for step in self.view.plan.steps}


class _Application(Streams):
    """The DSL cannot express a cycle, so this application has a finished topology."""

    def __init__(self, topology: Topology, settings: Mapping[str, Any]) -> None:
        super().__init__(topology.application_id, settings)
        self._topology = topology

    def topology(self) -> Topology:
        return self._topology


def build_view(
    plan: ViewPlan,
    sink: Source,
    partitions: int,
    application_id: str,
    streams_settings: Mapping[str, Any],
    env: Environment,
    *,
    log: Callable[[ProcessingFailure], None],
    staging_topic: str | None = None,
) -> RunnableView:
    """`sink` has the plan's schema. `partitions` is the number of compute tasks, which can never change.

    With `staging_topic`, that topic gets the records that `sink` would get.
    """
    view = View(plan, partitions, replace(env, functions=env.functions.with_settings(env.settings, plan.function_revision)), log)
    key_types = [column.type for column in sink.schema.keys]
    keys = Serde.of(pack if are_plain(key_types) else lambda key: pack(tuple(map(normalized, key_types, key))), row_decoder(key_types))
    values = Serde.of(pack, row_decoder(column.type for column in sink.schema.values), is_immutable=True)
    topology = Topology(application_id)
    topology.internal_topics[TOPIC] = partitions
    topology.bypassed_topics.add(topology.topic_name(TOPIC))
    topology.add_store(
        ViewStateSpec(name=_STATE, key_serde=BYTES, value_serde=BYTES, is_queryable=False, record_bytes_max=lambda: view.limits.state)
    )
    topology.add_store(
        IndexedSpec(
            name=ROWS,
            sort_key=cache(partial(stored_sort_key, sink.schema)),
            key_serde=keys,
            value_serde=values,
            caching=True,
            has_snapshots=plan.transactions is not None,
        )
    )

    read = [step.source for step in plan.steps if isinstance(step, ReadStep)]
    tables = {one.topic for one in read if one.key is not None and WINDOW_COLUMNS[0].name not in one.key}
    tables -= {source.topic for source in read if source.definition.has_expiring_rows}

    def add(name: str, topic: str, operator: Callable[[NodeContext], Process], stores: list[str], outputs: list[str]) -> None:
        topology.add(
            SourceNode(name=f"{name}-Source", topics=(topic,), key_serde=BYTES, value_serde=BYTES, is_raw=True, is_table=topic in tables)
        )
        topology.add(ProcessorNode(name=name, parents=(f"{name}-Source",), operator=operator, stores=stores))
        # The operators append their records to the task's output, so these nodes only declare the topics.
        for index, output in enumerate(outputs):
            topology.add(SinkNode(name=f"{name}-Sink-{index}", parents=(name,), topic=output, key_serde=BYTES, value_serde=BYTES))

    for number, topic in enumerate(plan.topics):
        add(f"Read-{number}", topic, partial(_reading, view, topic), [], [TOPIC])
    output = staging_topic or sink.topic
    add("Compute", TOPIC, partial(_computing, view, sink, output), [_STATE, ROWS], [TOPIC, output])
    table = TableAccess(ROWS, None, keys, (*sink.schema.keys, *sink.schema.values), ())
    settings = {**DEFAULT_SETTINGS, **streams_settings, **_HANDLERS, **(_WHOLE_TRANSACTIONS if plan.transactions else {})}
    return RunnableView(_Application(topology, settings), table, view)


def _open_reader(view: View, step: ReadStep, node: NodeContext) -> Reader:
    if step.time is not None:
        return TimedReader(view, step, node)
    return open_reader(view, step, node)


def _reading(view: View, topic: str, node: NodeContext) -> Process:
    steps = [step for step in view.plan.steps if isinstance(step, ReadStep) and step.source.topic == topic]
    log = view.plan.transactions
    readers = open_readers(view, steps, node, log) if log else [_open_reader(view, step, node) for step in steps]
    timed_readers = [reader for reader in readers if isinstance(reader, TimedReader)]

    def process(key: None, records: Iterator[RawRecord]) -> None:
        if any(reader.is_waiting for reader in timed_readers):
            # The records stay in the task's queue.
            node.context.is_interrupted = True
            return
        batch = remaining_records(records)
        for reader in readers:
            reader.process(batch)

    def flush() -> None:
        for reader in readers:
            reader.flush()

    def close() -> None:
        for reader in readers:
            reader.close()

    node.on_flush, node.on_close = flush, close
    return process


def _computing(view: View, sink: Source, topic: str, node: NodeContext) -> Process:
    state = node.store(_STATE)
    task = ComputeTask(view, node, state, Publisher(view, sink, topic, node, state))
    node.on_flush = task.flush
    return task.process
