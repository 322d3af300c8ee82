"""The task core: one partition of a sub-topology. Raw records go in, and results and changelog records come out."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import chain
from types import FunctionType
from typing import Any

from odradek.streams.context import TaskContext
from odradek.streams.errors import ProcessingError, StreamsError, fail
from odradek.streams.processors.join_misses import JoinMisses
from odradek.streams.processors.key_expiry import KeyExpiry
from odradek.streams.processors.node import NodeContext, Process, TaskEnvironment, fan_out
from odradek.streams.processors.pending_changes import PendingChanges
from odradek.streams.processors.punctuation import PunctuationQueue
from odradek.streams.processors.read_ahead import READ_AHEAD_RECORDS_MIN, DecodedValues
from odradek.streams.processors.record_loop import guarded, process_records
from odradek.streams.processors.sink import sink
from odradek.streams.processors.source_restoration import as_changelog
from odradek.streams.processors.stream_time import OperatorTime
from odradek.streams.processors.tables import TableOperator
from odradek.streams.processors.timestamps import TimestampCheck, to_timestamp
from odradek.streams.records import OutputRecord, RawRecord, RecordMetadata
from odradek.streams.serdes.serde import InputUse, SerdeUse
from odradek.streams.stores.store import StateStore, StoreContext
from odradek.streams.topology.lineage import preloaded_nodes, upstream_nodes
from odradek.streams.topology.nodes import Node, ProcessorNode, ReadAhead, SinkNode, SourceNode
from odradek.streams.topology.topology import SubTopology, Topology


class Task:
    """Runs operators and stores without any I/O of its own.

    The caller restores the stores, calls `start`, and then feeds records to `process`. To commit, it calls `flush`, sends
    `take_output()`, and commits the offsets and the backends. A standby task is one that is never started. After an exception the
    task's state is undefined, and the caller discards everything since the last commit.
    """

    def __init__(self, topology: Topology, sub_topology: SubTopology, partition: int, environment: TaskEnvironment) -> None:
        self.topology, self.sub_topology, self.environment = topology, sub_topology, environment
        self.context = TaskContext(topology.application_id, f"{sub_topology.id}_{partition}", partition, environment.now_ms)
        self.cache_bytes_max = environment.cache_bytes_max
        # The highest timestamp processed from each topic.
        self.partition_times: dict[str, int] = {}
        self.stores: dict[str, StateStore] = {name: self._open_store(name) for name in sub_topology.stores}
        self.nodes: dict[str, NodeContext] = {}
        # The times of the operators that have a `Timing`, by group.
        self.times: dict[str, OperatorTime] = {}
        self.expiry = KeyExpiry(self)
        self._timestamp_check = TimestampCheck(self.context, environment)
        self._stream_time_punctuations, self._wall_clock_punctuations = PunctuationQueue(), PunctuationQueue()
        self._nodes_by_code: dict[int, tuple[object, NodeContext]] = {}
        self._sources: dict[str, tuple[SourceNode, Callable[[bytes], Any], Callable[[bytes], Any]]] = {}
        self._read_aheads: dict[str, ReadAhead | None] = {}
        self._buffering: list[NodeContext] = []
        # The table joins in topological order, each with the stores of the tables upstream.
        self._joins: list[tuple[PendingChanges, list[StateStore]]] = []
        self._preloaded = {node.name: node for node in preloaded_nodes(topology)}
        self._has_new_reference_data = False

    def _open_store(self, name: str) -> StateStore:
        spec, topology = self.sub_topology.stores[name], self.topology
        is_cached = spec.caching and self.cache_bytes_max > 0 and not self.sub_topology.is_global
        backend = self.environment.open_backend(spec)
        may_skip = self.environment.on_processing_error is not fail
        return spec.open(
            StoreContext(
                self.context,
                backend,
                topology.changelog_topic(name),
                topology.is_logged(name),
                is_cached,
                may_skip,
                self.environment.follows_java,
                spec.emits_each,
            )
        )

    def restore(self, store: str, records: Iterable[RawRecord]) -> None:
        if topic := self.topology.source_changelogs.get(store):
            may_skip = (self.environment.on_deserialization_error, self.environment.on_processing_error) != (fail, fail)
            records = as_changelog(topic, records, self._source(topic)[0], self.sub_topology.stores[store], self.context, may_skip=may_skip)
        self.stores[store].restore(records)

    def set_partition_time(self, topic: str, timestamp: int) -> None:
        """Continue from the partition time that was committed with the offset."""
        self.partition_times[topic] = max(timestamp, self.partition_times.get(topic, -1))
        self.context.stream_time = max(min(timestamp, 0) if self.is_preloaded(topic) else timestamp, self.context.stream_time)

    def start(self) -> None:
        """Create and initialize the operators. The stores and `context.offset_metadata` must be restored by now."""
        self._connect_nodes()
        self.expiry.connect()
        for node in self.nodes.values():
            if node.on_start is not None:
                try:
                    node.on_start()
                except Exception as error:
                    raise StreamsError(f"operator {node.name} ({node.location}) failed to initialize: {error!r}") from error
        self._buffering = [node for node in self.nodes.values() if node.on_drain is not None]

    def _connect_nodes(self) -> None:
        """Build the operators from the sinks upward, because each one holds its children's functions."""
        specs = self.sub_topology.nodes
        child_names: dict[str, list[str]] = {spec.name: [] for spec in specs}
        for spec in specs:
            for parent in spec.parents:
                child_names[parent].append(spec.name)
        self.times = {}
        times = {spec.name: self._operator_time(spec) for spec in specs}
        join_misses = defaultdict[str, JoinMisses](JoinMisses)
        pending_changes = defaultdict[object, PendingChanges](PendingChanges)
        built: dict[str, Process] = {}
        nodes: list[NodeContext] = []
        for spec in reversed(specs):
            node = NodeContext(
                spec.name,
                spec.location,
                self.context,
                self.environment,
                {name: built[name] for name in child_names[spec.name]},
                fan_out([(built[name], not isinstance(self.topology.nodes[name], SinkNode)) for name in child_names[spec.name]]),
                {name: self.stores[name] for name in spec.stores} if isinstance(spec, ProcessorNode) else {},
                self._stream_time_punctuations,
                self._wall_clock_punctuations,
                self.topology.topic_name,
                times[spec.name],
                join_misses,
                pending_changes,
                deployed_names=self.topology.deployed_names,
                on_late=self.topology.on_late,
            )
            nodes.append(node)
            if isinstance(spec, SinkNode):
                built[spec.name] = sink(spec, node)
            elif isinstance(spec, ProcessorNode):
                process = spec.operator(node)
                built[spec.name] = process if process is node.forward else self._instrumented(process, node)
        self.nodes = {node.name: node for node in reversed(nodes)}
        self._joins = [(pending, self._stores_upstream(pending)) for pending in reversed(pending_changes.values())]

    def _stores_upstream(self, join: PendingChanges) -> list[StateStore]:
        upstream = upstream_nodes(self.sub_topology, (name for name, _ in join.sides.values()))
        operators = (node.operator for node in upstream if isinstance(node, ProcessorNode))
        names = [one.store.name for one in operators if isinstance(one, TableOperator) and one.store is not None]
        return [self.stores[self.topology.deployed_names.get(name, name)] for name in names]

    def _operator_time(self, spec: Node) -> OperatorTime:
        time = OperatorTime(spec.name, self.context)
        if isinstance(spec, ProcessorNode) and spec.timing is not None:
            return self.times.setdefault(spec.name if self.environment.follows_java else spec.timing.group, time)
        return time

    def _instrumented(self, process: Process, node: NodeContext) -> Process:
        """Make failures attributable to the operator.

        By default this costs nothing per record: the closure gets its own code object, which `_failed_node` finds in the traceback.
        A handler that may continue needs a wrapper, so that the operator's siblings still get the record.
        """
        if self.environment.on_processing_error is fail and isinstance(process, FunctionType) and process.__closure__:
            code = process.__code__.replace(co_name=node.name)
            self._nodes_by_code[id(code)] = code, node
            renamed = FunctionType(code, process.__globals__, node.name, process.__defaults__, process.__closure__)
            renamed.__kwdefaults__ = process.__kwdefaults__
            return renamed
        return guarded(process, node, self._failed_node)

    def _failed_node(self, error: Exception, outermost: NodeContext) -> NodeContext:
        node, traceback = outermost, error.__traceback__
        while traceback is not None:
            node = self._nodes_by_code.get(id(traceback.tb_frame.f_code), (None, node))[1]
            traceback = traceback.tb_next
        return node

    def _source(self, topic: str) -> tuple[SourceNode, Callable[[bytes], Any], Callable[[bytes], Any]]:
        if topic not in self._sources:
            spec = self.sub_topology.source_for(topic, self.topology)
            if spec is None:
                raise StreamsError(f"task {self.context.task_id} has no source for topic {topic!r}")
            use = SerdeUse if topic in self.sub_topology.repartition_sources else InputUse
            decode_key = spec.key_serde.decoder(use(topic, True, self.context))
            self._sources[topic] = spec, decode_key, spec.value_serde.decoder(use(topic, False, self.context))
        return self._sources[topic]

    def is_preloaded(self, topic: str) -> bool:
        """Whether an input topic is preloaded, or is a repartition topic downstream of a preloaded one."""
        return bool(self._preloaded) and self._source(topic)[0].name in self._preloaded

    def is_source_preloaded(self, name: str) -> bool:
        return name in self._preloaded

    def _flush_reference_data(self) -> None:
        """A table that is derived from a preloaded one has its rows only after the caches upstream are flushed."""
        self._has_new_reference_data = False
        self.flush_stores(store for name in self._preloaded if name in self.nodes for store in self.nodes[name].stores)

    def has_timestamp_extractor(self, topic: str) -> bool:
        return self._source(topic)[0].timestamp_extractor is not None

    def timestamp_of(self, record: RawRecord) -> int:
        """The timestamp by which to order a record. A record that will fail returns -1, so that `process` gets to report it."""
        spec, decode_key, decode_value = self._source(record.topic)
        if spec.timestamp_extractor is None:
            return record.timestamp_ms
        self.context.headers = record.headers
        metadata = RecordMetadata(record.timestamp_ms, record.headers, record.topic, record.partition, record.offset)
        try:
            key = None if record.key is None else decode_key(record.key)
            return to_timestamp(spec.timestamp_extractor(key, None if record.value is None else decode_value(record.value), metadata))
        except Exception:
            return -1

    def process(self, topic: str, records: Iterable[RawRecord], upcoming: Sequence[RawRecord] = ()) -> None:
        """Process consecutive records of one topic, and run the stream-time punctuators that become due.

        After `context.is_interrupted` is set, the remaining records stay in the iterator. If the caller passes the same records as
        `upcoming`, the source may decode their values together.
        """
        spec, decode_key, decode_value = self._source(topic)
        if spec.is_raw:
            node = self.nodes[spec.name]
            self.run(node, partial(node.forward, None, iter(records)))
            self.limit_cache()
            return
        if spec.open_read_ahead is not None and len(upcoming) >= READ_AHEAD_RECORDS_MIN:
            if topic not in self._read_aheads:
                self._read_aheads[topic] = spec.open_read_ahead()
            if (read_ahead := self._read_aheads[topic]) is not None:
                decode_value = DecodedValues(read_ahead(upcoming), decode_value).__getitem__
        if is_preloaded := spec.name in self._preloaded:
            self._has_new_reference_data = True
        elif self._has_new_reference_data:
            self._flush_reference_data()
        if self._joins:
            records = self._joining_after_each(records)
        check = None if topic in self.sub_topology.repartition_sources else self._timestamp_check
        punctuate, before = partial(self._punctuate, self._stream_time_punctuations), self.partition_times.get(topic, -1)
        self.partition_times[topic] = process_records(
            records, spec, self.nodes[spec.name], decode_key, decode_value, before, check, self._failed_node, punctuate, is_preloaded
        )
        self.drain()
        self.limit_cache()

    def _joining_after_each(self, records: Iterable[RawRecord]) -> Iterator[RawRecord]:
        for record in records:
            yield record
            self._join_tables()

    def _join_tables(self) -> bool:
        """Compute the results of the table joins that have received changes. Returns whether there were any."""
        context, has_joined = self.context, False
        # Flushing the inputs of one join can pass changes to an earlier one, which then goes first.
        while join := next((join for join in self._joins if join[0].rows), None):
            (pending, stores), has_joined = join, True
            saved, was_flushing, context.is_flushing = context.save(), context.is_flushing, True
            if store := next((store for store in stores if store.has_updates()), None):
                self._attributed(store, store.flush)
            else:
                for row in pending.take():
                    name, emit = pending.sides[row.side]
                    context.load(row.context)
                    self.run(self.nodes[name], partial(emit, row))
            context.load(saved)
            context.is_flushing = was_flushing
        return has_joined

    def punctuate_wall_clock(self) -> bool:
        """Run the wall-clock punctuators that are due. Returns whether any ran."""
        now = self.context.now_ms()
        if now < self.next_wall_clock_punctuation():
            return False
        self.context.is_on_wall_clock = True
        self._punctuate(self._wall_clock_punctuations, now)
        self.context.is_on_wall_clock = False
        self.limit_cache()
        return True

    def next_wall_clock_punctuation(self) -> int:
        return self._wall_clock_punctuations.next_due()

    def _punctuate(self, queue: PunctuationQueue, now: int) -> None:
        self.drain()
        for schedule in queue.take_due(now):
            self.context.load((None, now, ()))
            self.run(self.nodes[schedule.operator], partial(schedule.callback, now))
        self.context.next_stream_punctuation = self._stream_time_punctuations.next_due()
        self.drain()

    def run(self, node: NodeContext, action: Callable[[], object]) -> None:
        """Run code that forwards records outside `process`, with the same error handling."""
        try:
            action()
        except Exception as error:
            self._failed_node(error, node).handle(error)

    def emit_due(self, node: NodeContext) -> None:
        """Let an operator emit the results that are due after a watermark has advanced its time."""
        if node.time.on_advance is not None:
            self.context.load((None, node.time.now, ()))
            self.run(node, node.time.on_advance)
            self.drain()

    def flush_stores(self, names: Iterable[str]) -> None:
        for store in map(self.stores.__getitem__, names):
            self._in_store(store, store.flush)

    def drain(self) -> None:
        """Forward the records that operators have collected into batches, and the results of table joins."""
        while True:
            for node in self._buffering:
                assert node.on_drain is not None
                self.run(node, node.on_drain)
            if not (self._joins and self._join_tables()):
                return

    def flush(self) -> None:
        """Flush all caches, which emits results and changelog records. Call this before each commit."""
        self.drain()
        for node in self.nodes.values():
            if node.on_flush is not None:
                self.run(node, node.on_flush)
        self._flush_all_stores()
        if not self.environment.defers_long_flushes:
            for _ in self.long_flush():
                pass

    @property
    def has_long_flush(self) -> bool:
        return any(node.long_flush is not None for node in self.nodes.values())

    def long_flush(self) -> Iterator[None]:
        """Complete a flush in steps. The caller can take the output after each."""
        for node in self.nodes.values():
            steps, node.long_flush = node.long_flush, None
            for _ in () if steps is None else chain(steps, [None]):
                self._flush_all_stores()
                yield

    def _flush_all_stores(self) -> None:
        # Flushing one store can update another one that was already flushed.
        while any([self._in_store(store, store.flush) for store in self.stores.values()]):  # noqa: C419
            pass
        for store in self.stores.values():
            store.expire()
        for time in self.times.values():
            time.save()
        self.context.commit_requested = False
        self.limit_cache()

    def cache_bytes(self) -> int:
        return sum(store.cache_bytes() for store in self.stores.values())

    def limit_cache(self) -> None:
        """Evict from the largest caches until all fit in `cache_bytes_max`. This can emit records."""
        while self.cache_bytes() > self.cache_bytes_max:
            store = max(self.stores.values(), key=lambda each: each.cache_bytes())
            self._in_store(store, store.evict)
        # This task's lookups fill the caches of global stores, whose own tasks run only when their topics have new records.
        global_stores = self.environment.global_stores.values()
        while global_stores and sum(store.cache_bytes() for store in global_stores) > self.cache_bytes_max:
            max(global_stores, key=lambda each: each.cache_bytes()).evict()

    def _in_store(self, store: StateStore, action: Callable[[], object]) -> object:
        self.context.is_flushing = True
        result = self._attributed(store, action)
        self.drain()
        self.context.is_flushing = False
        return result

    def _attributed(self, store: StateStore, action: Callable[[], object]) -> object:
        """Run a flush. An error that gets here interrupted it, so no handler may skip it."""
        try:
            return action()
        except StreamsError:
            raise
        except Exception as error:
            owner = next((node for node in self.nodes.values() if store.name in node.stores), None)
            if owner is None:
                raise
            node = self._failed_node(error, owner)
            raise ProcessingError(node.name, node.location, self.context.task_id, self.context.record, error) from error

    def take_output(self) -> list[OutputRecord]:
        """Remove and return the results and changelog records produced so far."""
        output = self.context.output.copy()
        self.context.output.clear()
        return output

    def close(self) -> None:
        """Close the operators, without flushing. All are closed even if one fails."""
        nodes, self.nodes, self._buffering = self.nodes, {}, []
        with ExitStack() as stack:
            for node in reversed(nodes.values()):
                if node.on_close is not None:
                    stack.callback(node.on_close)
