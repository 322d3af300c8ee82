"""The test driver, which is the counterpart of Java's TopologyTestDriver."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple, Self

from odradek.client import Header, partition_of_key
from odradek.streams.context import TaskContext
from odradek.streams.durations import Duration, to_ms
from odradek.streams.errors import StreamsError, error_handler
from odradek.streams.processors.node import TaskEnvironment
from odradek.streams.processors.task import Task
from odradek.streams.records import Record
from odradek.streams.serdes.inference import ClientSerde, SerdeLike, serde_for
from odradek.streams.serdes.serde import SerdeUse
from odradek.streams.stores.store import StateStore
from odradek.streams.testing.input_queues import InputQueues
from odradek.streams.testing.partitioned_tasks import PartitionedTasks
from odradek.streams.topology.key_partitioners import KeyPartitioner
from odradek.streams.topology.nodes import SinkNode, SourceNode
from odradek.streams.topology.topology import Topology

Headers = Mapping[str, bytes | None] | Iterable[tuple[str, bytes | None]]


class TopicRecord(NamedTuple):
    """A serialized record in one of the driver's topics."""

    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[Header]


class TestDriver:
    """Runs a topology synchronously with the production task code.

    The wall clock moves only in `advance`. The driver commits after each record, so every update is visible; in production, caching
    combines the updates of a key between two commits.

    By default one task runs the whole topology. With `partitions`, the records that a test sends between two reads count as a backlog:
    watermarks advance when the test reads a result or advances the clock.
    """

    __test__ = False

    def __init__(
        self, topology: Topology, settings: Mapping[str, Any] | None = None, *, start_time: int = 0, partitions: int | None = None
    ) -> None:
        settings = settings or {}
        self.topology = topology
        self.now_ms = int(start_time)
        self._offsets: Counter[tuple[str, int]] = Counter()
        self._unread: defaultdict[str, list[TopicRecord]] = defaultdict(list)
        global_stores: dict[str, StateStore] = {}
        handlers = [f"{kind}.exception.handler" for kind in ("deserialization", "processing", "production")]
        deserialization, processing, production = (error_handler(name, settings.get(name, "fail")) for name in handlers)
        environment = TaskEnvironment(
            now_ms=lambda: self.now_ms,
            global_stores=global_stores,
            cache_bytes_max=int(settings.get("statestore.cache.max.bytes", 10 * 1024 * 1024)),
            emit_interval_ms=0,
            on_deserialization_error=deserialization,
            on_processing_error=processing,
            on_serialization_error=production,
            settings=settings,
            follows_java=settings.get("stream.time.rule") == "java",
            max_ahead_ms=int(settings.get("timestamp.max.ahead.ms", -1)),
            late_topic=settings.get("late.records.topic.name"),
        )
        global_parts = [part for part in topology.sub_topologies() if part.is_global]
        self._global_tasks = [Task(topology, part, 0, environment) for part in global_parts]
        for task in self._global_tasks:
            global_stores.update(task.stores)
        global_nodes = {node for part in global_parts for node in part.nodes}
        whole = topology.sub_topology_of(0, (node for node in topology.nodes.values() if node not in global_nodes))
        self.task = Task(topology, whole, 0, environment)
        self._queues = InputQueues(whole.source_topics, self.task.timestamp_of, int(settings.get("max.task.idle.ms", 0)))
        if partitions is None and int(settings.get("window.idle.timeout.ms", -1)) >= 0:
            partitions = 1
        self._partitioned = None if partitions is None else PartitionedTasks(topology, settings, environment, partitions, self._commit)
        for task in self._tasks():
            task.start()
        if self._partitioned is not None:
            self._partitioned.start_watermarks()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        for task in self._tasks():
            task.close()

    def send(
        self, topic: str, value: Any, *, key: Any = None, timestamp: int | None = None, headers: Headers = (), partition: int | None = None
    ) -> None:
        """Serialize a record with the source's serdes and process it completely. The timestamp defaults to the virtual clock."""
        source, context = self._source(topic), self._serde_context(_header_list(headers))
        key_bytes = None if key is None else source.key_serde.for_sink().encoder(SerdeUse(topic, True, context))(key)
        value_bytes = None if value is None else source.value_serde.for_sink().encoder(SerdeUse(topic, False, context))(value)
        self.send_raw(topic, value_bytes, key=key_bytes, timestamp=timestamp, headers=context.headers, partition=partition)

    def send_raw(
        self,
        topic: str,
        value: bytes | None,
        *,
        key: bytes | None = None,
        timestamp: int | None = None,
        headers: Headers = (),
        partition: int | None = None,
    ) -> None:
        """Process a record that is already serialized, such as a malformed one."""
        partition = self._partition(topic, key, partition, self._source(topic).partitioner)
        self._deliver(
            self._append(topic, partition, key, value, int(self.now_ms if timestamp is None else timestamp), _header_list(headers))
        )
        self._process_all()

    def advance(self, duration: Duration) -> None:
        """Advance the wall clock and run its punctuators. Stream time, which closes windows, advances only with records."""
        self._settle()
        self.now_ms += to_ms(duration, "duration")
        for task in self._tasks():
            task.punctuate_wall_clock()
            self._commit(task)
        self._process_all()
        self._settle()

    def read(
        self, topic: str, *, key: SerdeLike[Any] | ClientSerde | None = None, value: SerdeLike[Any] | ClientSerde | None = None
    ) -> list[Record[Any, Any]]:
        """Return the records written to a topic since the last read. They are deserialized with the sink's serdes by default."""
        key_serde = self._sink(topic).key_serde if key is None else serde_for(key)
        value_serde = self._sink(topic).value_serde if value is None else serde_for(value)
        context = self._serde_context(())
        decode_key, decode_value = key_serde.decoder(SerdeUse(topic, True, context)), value_serde.decoder(SerdeUse(topic, False, context))
        records = []
        for raw in self.read_raw(topic):
            context.headers = raw.headers
            pair = None if raw.key is None else decode_key(raw.key), None if raw.value is None else decode_value(raw.value)
            records.append(Record(*pair, raw.timestamp_ms, raw.headers))
        return records

    def read_pairs(self, topic: str) -> list[tuple[Any, Any]]:
        return [(record.key, record.value) for record in self.read(topic)]

    def read_values(self, topic: str) -> list[Any]:
        return [record.value for record in self.read(topic)]

    def read_raw(self, topic: str) -> list[TopicRecord]:
        """Return the serialized records written since the last read. This also works for changelog and repartition topics."""
        self._settle()
        return self._unread.pop(topic, [])

    def written_topics(self) -> list[str]:
        """The topics that have unread records."""
        self._settle()
        return sorted(self._unread)

    def store(self, name: str, partition: int | None = None) -> Any:
        """Return a store. `partition` is required if the store has several."""
        stores = self._stores(name)
        if partition not in range(len(stores)) and (partition is not None or len(stores) > 1):
            raise StreamsError(f"the store {name!r} has {len(stores)} partitions; pass one of them as partition=, or use table()")
        return stores[partition or 0]

    def _stores(self, name: str) -> list[Any]:
        self._settle()
        if not (stores := [task.stores[name] for task in self._tasks() if name in task.stores]):
            known = sorted({each for task in self._tasks() for each in task.stores})
            raise StreamsError(f"the topology has no store {name!r}; its stores are {known}")
        return stores

    def table(self, name: str) -> dict[Any, Any]:
        """Return the contents of a store. The keys of a window or session store are `Windowed` tuples."""
        stores, view = self._stores(name), self.topology.stores[name].view
        return {key: value if view is None else view(value) for store in stores for key, value in store.items()}

    @property
    def dropped(self) -> dict[str, int]:
        """The number of dropped records by reason."""
        self._settle()
        counts: Counter[str] = Counter()
        for task in self._tasks():
            for (_, reason), count in task.context.dropped.items():
                counts[reason] += count
        return dict(counts)

    def _tasks(self) -> list[Task]:
        return [*self._global_tasks, *([self.task] if self._partitioned is None else self._partitioned.tasks.values())]

    def _settle(self) -> None:
        if self._partitioned is not None:
            self._partitioned.settle()

    def _partition(self, topic: str, key: bytes | None, chosen: int | None, partitioner: KeyPartitioner) -> int:
        count = self.task.environment.partition_count(topic)
        if chosen is None:
            return sum(self._offsets[topic, index] for index in range(count)) % count if key is None else partitioner(key, count)
        if not 0 <= chosen < count:
            raise StreamsError(f"topic {topic!r} has {count} partitions in this test, so there is no partition {chosen}")
        return chosen

    def _serde_context(self, headers: Sequence[Header]) -> TaskContext:
        context = TaskContext(self.topology.application_id, "", 0, lambda: self.now_ms)
        context.headers = headers
        return context

    def _source(self, topic: str) -> SourceNode:
        for task in self._tasks():
            if source := task.sub_topology.source_for(topic, self.topology):
                return source
        known = sorted(name for task in self._tasks() for name in task.sub_topology.source_topics)
        raise StreamsError(f"the topology does not read topic {topic!r}; it reads {known}")

    def _sink(self, topic: str) -> SinkNode:
        sinks = [node for node in self.topology.nodes.values() if isinstance(node, SinkNode)]
        fitting = [sink for sink in sinks if isinstance(sink.topic, str) and self.topology.topic_name(sink.topic) == topic]
        fitting += [sink for sink in sinks if not isinstance(sink.topic, str)]
        if not fitting:
            raise StreamsError(f"the topology has no sink for topic {topic!r}; it writes {list(self.task.sub_topology.sink_topics)}")
        return fitting[0]

    def _append(
        self, topic: str, partition: int, key: bytes | None, value: bytes | None, timestamp: int, headers: Sequence[Header]
    ) -> TopicRecord:
        self._offsets[topic, partition] += 1
        return TopicRecord(topic, partition, self._offsets[topic, partition] - 1, timestamp, key, value, tuple(headers))

    def _deliver(self, record: TopicRecord) -> None:
        if self._partitioned is not None:
            self._partitioned.add(record)
        elif self.task.sub_topology.source_for(record.topic, self.topology):
            self._queues.add(record)
        for task in self._global_tasks:
            if record.topic in task.sub_topology.source_topics:
                task.process(record.topic, [record])

    def _process_all(self) -> None:
        if self._partitioned is not None:
            self._partitioned.process_all()
        while (record := self._queues.take(self.now_ms)) is not None:
            self.task.process(record.topic, [record])
            self._commit(self.task)

    def _commit(self, task: Task) -> None:
        task.flush()
        for topic, chosen, key, value, timestamp, headers, _ in task.take_output():
            partition = self._partition(topic, key, None, partition_of_key) if chosen is None else chosen
            record = self._append(topic, partition, key, value, timestamp, headers)
            self._unread[topic].append(record)
            self._deliver(record)


def _header_list(headers: Headers) -> list[Header]:
    return [Header(*pair) for pair in (headers.items() if isinstance(headers, Mapping) else headers)]
