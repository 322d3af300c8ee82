"""Creates the states and cores of a worker's tasks, and holds what they share."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import final

from odradek.client import AdminClient, TopicPartition
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.errors import FatalError, fail
from odradek.streams.processors.node import TaskEnvironment
from odradek.streams.processors.pacer import Pacer
from odradek.streams.processors.task import Task
from odradek.streams.processors.timestamps import BROKER_MAX_AHEAD_MS
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.error_handling import ErrorHandlers
from odradek.streams.runtime.future_timestamps import checked_topics
from odradek.streams.runtime.state.local_layout import LocalLayout
from odradek.streams.runtime.state.state_directory import StateDirectory
from odradek.streams.runtime.state.task_state import TaskState, database_kind
from odradek.streams.settings import CACHE_BYTES, DEFAULT_DSL_STORE, DESERIALIZATION_HANDLER, LATE_TOPIC, MAX_AHEAD_MS, NUM_STREAM_THREADS
from odradek.streams.stores.backend import Backend
from odradek.streams.stores.indexed import IndexedSpec
from odradek.streams.stores.queryable import can_be_queried
from odradek.streams.stores.store import StateStore, StoreSpec
from odradek.streams.topology.nodes import SinkNode
from odradek.streams.topology.realignment import global_tables_topology
from odradek.streams.topology.topology import SubTopology, Topology
from odradek.streams.watermarks.plan import WatermarkPlan


class PartitionCountUnknown(FatalError):
    """A partitioner needs the partition count of a topic that a function has chosen. The worker looks it up and repeats the work."""

    def __init__(self, topic: str) -> None:
        super().__init__(f"the partition count of {topic} is not known yet")
        self.topic = topic


@final
class TaskFactory:
    """`partition_counts` has the sink topics whose records the tasks partition themselves."""

    def __init__(self, topology: Topology, clients: Clients, directory: StateDirectory, handlers: ErrorHandlers, pacer: Pacer) -> None:
        self.topology = topology
        self.parts = {part.id: part for part in topology.sub_topologies()}
        self._global_topology = global_tables_topology(topology) if topology.global_stores else topology
        self.global_parts = [part for part in self._global_topology.sub_topologies() if part.is_global]
        self.global_stores: dict[str, StateStore] = {}
        self.partition_counts = dict.fromkeys(_self_partitioned_topics(topology), 0)
        self._settings = settings = clients.settings
        self.cache_bytes = -(-settings[CACHE_BYTES] // settings[NUM_STREAM_THREADS])
        # The stores whose queries need a `CommittedStore`.
        self.isolated_stores = _isolated_stores(topology) if settings.is_exactly_once else frozenset[str]()
        plan = WatermarkPlan(topology)
        self._depends_on_time = bool(plan.needed)
        self.watermarks = plan if plan.needed and not settings.follows_java else None
        self._max_ahead_ms = settings[MAX_AHEAD_MS]
        self._checked_topics: frozenset[str] = frozenset()
        self.on_future_input: Callable[[str | None], None] = lambda topic: None
        self._clients = clients
        self._directory = directory
        self._handlers = handlers
        self._pacer = pacer

    async def limit_timestamps(self, admin: AdminClient) -> None:
        """In later tasks, a record with a wrong timestamp fails at its source, where a handler can skip it before it advances time."""
        if self._max_ahead_ms < 0:
            sources = {topic for part in self.parts.values() for topic in part.source_topics}
            self._checked_topics = await checked_topics(admin, sources)
            self._max_ahead_ms = BROKER_MAX_AHEAD_MS

    def task_state(self, task_id: TaskId, partitions: Collection[TopicPartition]) -> TaskState:
        """The state of a task that reads these partitions. It is not open yet."""
        part = self.parts[task_id.subtopology]
        logs = ((TopicPartition(topic, task_id.partition), part.stores[store]) for store, topic in part.changelogs.items())
        changelogs = {one: spec for one, spec in logs if one.topic not in part.source_topics or one in partitions}
        return self._state(str(task_id), part, task_id.partition, changelogs)

    def global_state(self, part: SubTopology, partitions: Collection[TopicPartition]) -> TaskState:
        """Each worker has its own copy of a global store. `part` is one of `global_parts`."""
        (spec,) = (spec for spec in part.stores.values() if spec.name in self.topology.global_stores)
        return self._state(f"global-{self._clients.worker_number}-{part.id}", part, 0, dict.fromkeys(partitions, spec))

    def _state(self, name: str, part: SubTopology, partition: int, changelogs: Mapping[TopicPartition, StoreSpec]) -> TaskState:
        has_snapshots = any(spec.has_snapshots for spec in part.stores.values())
        is_in_memory = self._settings[DEFAULT_DSL_STORE] == "in_memory" and not has_snapshots
        persistent = [spec for spec in part.stores.values() if not (spec.in_memory or is_in_memory)]
        return TaskState(
            name,
            changelogs,
            frozenset(spec.name for spec in persistent),
            isolated=self.isolated_stores,
            layout=LocalLayout(persistent, self._settings, is_global=part.is_global),
            try_lock=partial(self._directory.try_lock, name),
            open_database=database_kind(self._settings, has_snapshots=has_snapshots),
            new_core=partial(self._core, part, partition),
        )

    def _core(self, part: SubTopology, partition: int, open_backend: Callable[[StoreSpec], Backend]) -> Task:
        # Every worker reads a global topic, so its bad records are not sent to the dead letter topic.
        global_handler = self._settings.handlers[DESERIALIZATION_HANDLER.name]
        environment = TaskEnvironment(
            now_ms=self._clients.environment.now_ms,
            open_backend=open_backend,
            partition_count=self._partition_count,
            global_stores=self.global_stores,
            cache_bytes_max=self.cache_bytes,
            on_deserialization_error=global_handler if part.is_global else self._handlers.deserialization,
            on_processing_error=fail if part.is_global else self._handlers.processing,
            on_serialization_error=self._handlers.production,
            settings=self._settings.given,
            follows_java=self._settings.follows_java,
            max_ahead_ms=-1 if part.is_global else self._max_ahead_ms,
            checked_topics=self._checked_topics,
            on_future_input=(lambda topic: None) if part.is_global else self.on_future_input,
            warns_of_future=self._depends_on_time and not part.is_global,
            defers_long_flushes=True,
            commit_group=self if self._settings.is_exactly_once else None,
            pacer=self._pacer,
            late_topic=self._settings[LATE_TOPIC],
        )
        return Task(self._global_topology if part.is_global else self.topology, part, partition, environment)

    def _partition_count(self, topic: str) -> int:
        if count := self.partition_counts.setdefault(topic, 0):
            return count
        raise PartitionCountUnknown(topic)


def _isolated_stores(topology: Topology) -> frozenset[str]:
    """A global store has only committed records, and an indexed store hides its uncommitted writes itself."""
    names = {name for name, spec in topology.stores.items() if can_be_queried(spec) and not isinstance(spec, IndexedSpec)}
    return frozenset(names.difference(topology.global_stores))


def _self_partitioned_topics(topology: Topology) -> list[str]:
    sinks = (
        node
        for node in topology.nodes.values()
        if isinstance(node, SinkNode) and (node.partitioner or node.key_partitioner or node.key_serde.window_suffix_bytes)
    )
    return [topology.topic_name(node.topic) for node in sinks if isinstance(node.topic, str)]
