"""Immutable cluster metadata, read from Metadata responses: brokers, topics and partition leaders."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID, TopicPartition, Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.client.connection.core.address import Address
from odradek.protocol.messages.metadata import MetadataResponse, MetadataResponseTopic

NO_LEADER: Final = -1
NO_LEADER_EPOCH: Final = -1


@dataclass(frozen=True, slots=True)
class Broker:
    """A broker and its advertised address on the listener that served the request."""

    node_id: int
    address: Address

    def __str__(self) -> str:
        return f"{self.address} (broker {self.node_id})"


@dataclass(frozen=True, slots=True)
class PartitionDescription:
    """One partition. `leader_id` is -1 if it has no leader. The first replica is the preferred leader."""

    index: int
    leader_id: int
    replica_ids: tuple[int, ...]
    error_code: int
    in_sync_ids: tuple[int, ...] = ()
    # Replicas whose broker or log directory is offline.
    offline_ids: tuple[int, ...] = ()
    # Increases with every leader election. It is -1 before Kafka 2.1.
    leader_epoch: int = NO_LEADER_EPOCH

    @property
    def out_of_sync_ids(self) -> tuple[int, ...]:
        """The replicas that are not in the ISR, in assignment order."""
        return tuple(replica_id for replica_id in self.replica_ids if replica_id not in self.in_sync_ids)


@dataclass(frozen=True, slots=True)
class TopicDescription:
    """One topic. If `error_code` is not 0, the client sees no partitions."""

    name: str
    is_internal: bool
    error_code: int
    partitions: Mapping[int, PartitionDescription]
    # All zeros before Kafka 2.8.
    topic_id: Uuid = ZERO_UUID


@dataclass(frozen=True, slots=True)
class Cluster:
    """A cluster's brokers and the requested topics."""

    brokers: Mapping[int, Broker]
    topics: Mapping[str, TopicDescription]
    # The node id and the rack of each broker that has one.
    racks: tuple[tuple[int, str], ...] = ()

    def partition(self, partition: TopicPartition) -> PartitionDescription | None:
        """Return a partition's metadata, or None if the topic or the partition does not exist."""
        topic = self.topics.get(partition.topic)
        return None if topic is None else topic.partitions.get(partition.partition)


def cluster_of(response: MetadataResponse) -> Cluster:
    """Convert a Metadata response."""
    brokers = {broker.node_id: Broker(broker.node_id, Address(broker.host, broker.port)) for broker in response.brokers}
    racks = tuple((broker.node_id, broker.rack) for broker in response.brokers if broker.rack is not None)
    return Cluster(brokers, {topic.name: _topic_of(topic) for topic in response.topics if topic.name is not None}, racks)


def _topic_of(topic: MetadataResponseTopic) -> TopicDescription:
    partitions = {
        partition.partition_index: PartitionDescription(
            partition.partition_index,
            # A response with this error may still name the unavailable leader.
            NO_LEADER if partition.error_code == ErrorCode.LEADER_NOT_AVAILABLE else partition.leader_id,
            tuple(partition.replica_nodes),
            partition.error_code,
            tuple(partition.isr_nodes),
            tuple(partition.offline_replicas),
            partition.leader_epoch,
        )
        for partition in sorted(topic.partitions, key=lambda partition: partition.partition_index)
    }
    return TopicDescription(topic.name or "", topic.is_internal, topic.error_code, partitions, topic.topic_id)
