"""Broker and partition metrics, under kafka_exporter's names.

kafka_exporter monitors a whole cluster from outside. Each node reports itself and the partitions that it leads, so the totals over all
nodes match its output.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from typing import TYPE_CHECKING, Final, final

from odradek.base.prometheus import Family, Metric, Value, escaped

if TYPE_CHECKING:
    from odradek.broker.quorum.metadata_publisher import MetadataPublisher
    from odradek.broker.replicas.registry import PartitionRegistry
    from odradek.metadata.partition_registration import PartitionRegistration

_BY_PARTITION: Final = ("topic", "partition")

BROKERS: Final = Metric("kafka_brokers", (), "Number of active brokers.")
BROKER: Final = Metric("kafka_broker_info", ("id", "address"), "1, with this broker's id and address as labels.")
PARTITIONS: Final = Metric("kafka_topic_partitions", ("topic",), "Partitions of a topic that this node leads.")
LEADER: Final = Metric("kafka_topic_partition_leader", _BY_PARTITION, "Leader of a partition, for partitions that this node leads.")
IS_PREFERRED: Final = Metric(
    "kafka_topic_partition_leader_is_preferred",
    _BY_PARTITION,
    "1 if the preferred replica is the leader, for partitions that this node leads.",
)
REPLICAS: Final = Metric("kafka_topic_partition_replicas", _BY_PARTITION, "Number of replicas of a partition that this node leads.")
IN_SYNC: Final = Metric("kafka_topic_partition_in_sync_replica", _BY_PARTITION, "ISR size of a partition that this node leads.")
UNDER_REPLICATED: Final = Metric(
    "kafka_topic_partition_under_replicated_partition", _BY_PARTITION, "1 if a partition that this node leads is under-replicated."
)


@final
class TopicMetrics:
    """Metrics for broker `node_id` and the partitions that it leads."""

    def __init__(self, partitions: PartitionRegistry, metadata: MetadataPublisher, node_id: int) -> None:
        self._partitions = partitions
        self._metadata = metadata
        self._node_id = node_id

    async def families(self) -> AsyncIterator[Family]:
        brokers = self._metadata.image.cluster.brokers
        yield BROKERS, [((), sum(not broker.is_fenced for broker in brokers.values()))]
        own = brokers.get(self._node_id)
        if own is not None:
            client_listener = next(iter(own.listeners.values()))
            yield BROKER, [((str(self._node_id), escaped(f"{client_listener.host}:{client_listener.port}")), 1)]
        led = Counter(partition.topic for partition in self._partitions if partition.is_leader)
        yield PARTITIONS, [((escaped(topic),), count) for topic, count in led.items()]
        yield LEADER, self._led(lambda found: found.leader)
        yield IS_PREFERRED, self._led(lambda found: int(found.has_preferred_leader))
        yield REPLICAS, self._led(lambda found: len(found.replicas))
        yield IN_SYNC, self._led(lambda found: len(found.isr))
        yield UNDER_REPLICATED, self._led(lambda found: int(len(found.isr) < len(found.replicas)))

    def _led(self, value_of: Callable[[PartitionRegistration], int]) -> Iterator[Value]:
        for partition in self._partitions:
            if partition.is_leader and partition.registration is not None:
                yield (escaped(partition.topic), str(partition.index)), value_of(partition.registration)
