"""The read side of a node without sockets, quorum or disk: partitions over logs in memory, a purgatory whose time stands still.

`SmallNode` has what `FetchPath` and the handlers of partitions ask of `odradek.broker.node.Node`. Topics are made by replaying
the records that a controller would write, so that the registry under test does all of the work.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping, Sequence
from typing import cast

from odradek.base.clock import ManualClock
from odradek.base.identifiers import Uuid
from odradek.broker.access.cluster_connections import ClusterConnections
from odradek.broker.access.mutation_quotas import MutationQuotas
from odradek.broker.access.permissions import Access
from odradek.broker.background import Tasks
from odradek.broker.cluster_view.auto_topic_creation import AutoTopicCreation
from odradek.broker.cluster_view.client_endpoints import ClientEndpoints
from odradek.broker.fetch.cold_reads import ColdReads
from odradek.broker.fetch.path import FetchParts, FetchPath
from odradek.broker.fetch.remote_fetch import RemoteFetches
from odradek.broker.fetch.remote_times import RemoteTimes
from odradek.broker.fetch.sessions import FetchSessionCache
from odradek.broker.logs.disk_pool import run_in_pool
from odradek.broker.logs.replica_moves import ReplicaMoves
from odradek.broker.metrics.client_telemetry import ClientTelemetry
from odradek.broker.node import Node
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.replicas.deferred_logs import DeferredLogs
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.requests.context import RequestContext
from odradek.broker.requests.purgatory import Purgatory
from odradek.broker.requests.slices import Slices
from odradek.config.broker.listeners import Endpoint
from odradek.config.broker.table import BROKER_SETTINGS, FETCH_MAX_BYTES
from odradek.config.settings import Settings
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.protocol.internal_records.metadata import (
    BrokerEndpoint,
    PartitionRecord,
    RegisterBrokerRecord,
    RemoveTopicRecord,
    TopicRecord,
    UnfenceBrokerRecord,
)
from odradek.protocol.message import Message
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.directories.meta_properties import MetaProperties, write_meta_properties
from odradek.storage.files.disk_health import DiskHealth
from odradek.storage.files.memory_filesystem import MemoryFileSystem
from tests.simulator.machine.virtual_loop import InlineExecutor

NODE_ID = 1
PLAINTEXT = "PLAINTEXT"
ADVERTISED: Mapping[str, Endpoint] = {PLAINTEXT: Endpoint(PLAINTEXT, "127.0.0.1", 9092)}


class ManualTimer:
    """The event loop's `call_later`, fired by hand."""

    def __init__(self) -> None:
        self.callback: Callable[[], None] | None = None
        self.delay_s: float | None = None

    def call_later(self, delay_s: float, callback: Callable[[], None]) -> ManualTimer:
        self.callback, self.delay_s = callback, delay_s
        return self

    def cancel(self) -> None:
        self.callback = self.delay_s = None

    def fire(self) -> None:
        callback, self.callback, self.delay_s = self.callback, None, None
        if callback is not None:
            callback()


def directory_id(number: int) -> Uuid:
    """The id of a node's log directory."""
    return Uuid(bytes(15) + bytes([100 + number]))


def memory_log_directories(clock: ManualClock, paths: Sequence[str] = ("/data",)) -> LogDirectories:
    """Formatted log directories on a disk in memory."""
    filesystem = MemoryFileSystem()
    for number, path in enumerate(paths):
        filesystem.make_directories(path)
        meta = MetaProperties(cluster_id="small", node_id=NODE_ID, directory_id=directory_id(number))
        write_meta_properties(filesystem, path, meta, clock.now_ms())
    disks = [DiskHealth(path, filesystem, lambda: clock.monotonic_ms() / 1000) for path in paths]
    return LogDirectories.open(filesystem, paths, clock, random.Random(3), node_id=NODE_ID, disks=disks)


class NoController:
    """For tests whose topics are all there before a client asks."""

    async def request(self, message: Message, context: RequestContext) -> Message:
        raise AssertionError(f"nothing is for the controller here: {message}")

    async def decide(self, message: Message, api_version: int) -> Message:
        raise AssertionError(f"nothing is for the controller here: {message}")


class SmallNode:
    """See the module. `settings` holds Kafka's names."""

    def __init__(
        self,
        settings: Settings | None = None,
        log_configuration: LogConfiguration | None = None,
        advertised: Mapping[str, Endpoint] = ADVERTISED,
    ) -> None:
        self.node_id = NODE_ID
        self.clock = ManualClock()
        self.timer = ManualTimer()
        self.settings = settings or Settings.of(BROKER_SETTINGS, {"node.id": str(NODE_ID)})
        self.log_configuration_by_topic: dict[str, LogConfiguration] = {}
        self.default_log_configuration = log_configuration or LogConfiguration()
        self.purgatory = Purgatory(self.clock, self.timer.call_later)
        self.logs = memory_log_directories(self.clock)
        self.rng = random.Random(5)
        self.slices = Slices()
        self.pool = InlineExecutor()
        self.partitions = PartitionRegistry(NODE_ID, self.logs, self.purgatory, self._configuration_of)
        self.deferred_logs = DeferredLogs(self.partitions, lambda: run_in_pool(self.logs.forget_former_logs(), self.pool))
        # No replica moves here: there is one directory, and nobody to do the work.
        self.moves = ReplicaMoves(self.logs, self.partitions, self.pool, cast(Tasks, None), lambda: 0)
        self.fetch_sessions = FetchSessionCache(self.clock, random.Random(7))
        self.metadata = MetadataPublisher()
        self.endpoints = ClientEndpoints(NODE_ID, advertised, is_alone=lambda: len(self.image.cluster.brokers) <= 1)
        self.remote_fetches: RemoteFetches | None = None
        self.remote_times: RemoteTimes | None = None
        self.auto_topics = AutoTopicCreation(self.settings, self.metadata, NoController(), self.clock)
        self.access: Access | None = None
        self.standby = None
        self.telemetry = ClientTelemetry()
        self.mutations = MutationQuotas(self.settings, self.clock)
        self.cluster_connections = ClusterConnections(None)
        self.replay(
            RegisterBrokerRecord(
                broker_id=NODE_ID, end_points=[BrokerEndpoint(name=PLAINTEXT, host="broker-1", port=9092)], rack="cellar", fenced=True
            ),
            UnfenceBrokerRecord(id=NODE_ID),
        )

    @property
    def as_node(self) -> Node:
        """For functions that are typed for the real one."""
        return cast(Node, self)

    @property
    def image(self) -> MetadataImage:
        return self.metadata.image

    @property
    def fetch_path(self) -> FetchPath:
        """A fetch path over the parts of this node, which never finds a record on the disk alone."""
        return FetchPath(
            FetchParts(
                sessions=self.fetch_sessions,
                partitions=self.partitions,
                metadata=self.metadata,
                endpoints=self.endpoints,
                purgatory=self.purgatory,
                cold_reads=cast(ColdReads, None),
                clock=self.clock,
                response_bytes_max=self.settings[FETCH_MAX_BYTES],
                remote_fetches=self.remote_fetches,
            )
        )

    def replay(self, *records: MetadataRecord) -> None:
        """Publish an image with `records` on top of the last one."""
        delta = MetadataDelta(self.image)
        for record in records:
            delta.replay(record)
        # The registry is no subscriber: what fails in it has to fail the test, and the publisher would log it.
        self.metadata.publish(delta, delta.apply(self.image.offset + len(records), 1))
        self.partitions.on_metadata_update(delta, self.image)

    def write_with(self, threads) -> None:
        """Use `threads` for background writes."""
        for directory in self.logs.directories:
            directory.health.write_threads = threads

    def create_topic(
        self, name: str, partitions: int = 1, *, leader: int = NODE_ID, replicas: tuple[int, ...] = (NODE_ID,), leader_epoch: int = 0
    ) -> Uuid:
        """A topic of its own id, by the records of the controller."""
        topic_id = Uuid(random.Random(name).randbytes(16))
        records: list[MetadataRecord] = [TopicRecord(name=name, topic_id=topic_id)]
        records.extend(
            partition_record(topic_id, index, leader=leader, replicas=replicas, leader_epoch=leader_epoch) for index in range(partitions)
        )
        self.replay(*records)
        return topic_id

    def delete_topic(self, topic_id: Uuid) -> None:
        self.replay(RemoveTopicRecord(topic_id=topic_id))

    def partition(self, topic: str, index: int = 0) -> Partition:
        found = self.partitions.get(topic, index)
        assert found is not None
        return found

    def append(self, topic: str, *values: bytes, index: int = 0, timestamp: int = 1_000) -> None:
        """One batch, as the produce path leaves it at the end of a turn."""
        partition = self.partition(topic, index)
        partition.log.append(batch_of(*values, timestamp=timestamp), partition.leader_epoch, self.clock.now_ms())
        partition.after_append()

    def advance(self, elapsed_ms: int) -> None:
        """Let time pass, and the timer fire if it is armed for then."""
        self.clock.advance(elapsed_ms)
        self.purgatory.expire_due()

    def context(self, api_key: int, api_version: int, listener: str = PLAINTEXT) -> RequestContext:
        return RequestContext(
            api_key=api_key,
            api_version=api_version,
            correlation_id=77,
            client_id="reader",
            listener_name=listener,
            client_host="10.0.0.9",
            client_port=50000,
            dialled_host="127.0.0.1",
            dialled_port=9092,
            connection_id=1,
        )

    def _configuration_of(self, topic: str, image: MetadataImage) -> LogConfiguration:
        return self.log_configuration_by_topic.get(topic, self.default_log_configuration)


def partition_record(
    topic_id: Uuid, index: int = 0, *, leader: int = NODE_ID, replicas: tuple[int, ...] = (NODE_ID,), leader_epoch: int = 0
) -> PartitionRecord:
    return PartitionRecord(
        partition_id=index,
        topic_id=topic_id,
        replicas=list(replicas),
        isr=list(replicas),
        leader=leader,
        leader_epoch=leader_epoch,
        directories=[directory_id(0)] * len(replicas),
    )


def batch_of(*values: bytes, timestamp: int = 1_000) -> bytes:
    """A batch as a producer makes it: the offsets count from 0."""
    return encode_batch([Record(position, timestamp + position, None, value, ()) for position, value in enumerate(values)])
