"""Partition and traffic metrics, under the names that JMX exporters give Apache Kafka's, so that Kafka dashboards work.

A node reports the replicas that it hosts. Traffic counters start when the node opens a partition, and reset on restart.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from typing import TYPE_CHECKING, Final, final

from odradek.base.prometheus import COUNTER, Family, Metric, Value, escaped
from odradek.replication.high_watermark import effective_min_in_sync

if TYPE_CHECKING:
    from odradek.broker.replicas.follower_fetchers import FollowerFetchers
    from odradek.broker.replicas.in_sync_proposals import InSyncProposals
    from odradek.broker.replicas.partition import Partition
    from odradek.broker.replicas.registry import PartitionRegistry

BY_TOPIC: Final = ("topic",)
BY_PARTITION: Final = ("topic", "partition")

PARTITIONS: Final = Metric("kafka_server_replicamanager_partitioncount", (), "Number of replicas on this node.")
LEADERS: Final = Metric("kafka_server_replicamanager_leadercount", (), "Number of partitions that this node leads.")
STATE: Final = Metric("kafka_server_kafkaserver_brokerstate", (), "3 (RUNNING). A broker serves no metrics while it starts or stops.")
OFFLINE: Final = Metric("kafka_server_replicamanager_offlinereplicacount", (), "Number of replicas on this node that are offline.")
REASSIGNING: Final = Metric(
    "kafka_server_replicamanager_reassigningpartitions", (), "Number of partitions led by this node that are being reassigned."
)
UNDER_REPLICATED: Final = Metric(
    "kafka_server_replicamanager_underreplicatedpartitions", (), "Number of under-replicated partitions that this node leads."
)
UNDER_MINIMUM_COUNT: Final = Metric(
    "kafka_server_replicamanager_underminisrpartitioncount",
    (),
    "Number of partitions led by this node whose ISR is below min.insync.replicas.",
)
AT_MINIMUM_COUNT: Final = Metric(
    "kafka_server_replicamanager_atminisrpartitioncount",
    (),
    "Number of partitions led by this node whose ISR is exactly at min.insync.replicas.",
)
SHRINKS: Final = Metric("kafka_server_replicamanager_isrshrinks_total", (), "ISR shrinks of partitions that this node leads.", COUNTER)
EXPANSIONS: Final = Metric(
    "kafka_server_replicamanager_isrexpands_total", (), "ISR expansions of partitions that this node leads.", COUNTER
)
MAX_LAG: Final = Metric("kafka_server_replicafetchermanager_maxlag", ("clientId",), "Maximum lag of this node's follower replicas.")
FOLLOWER_LAG: Final = Metric(
    "kafka_server_fetcherlagmetrics_consumerlag",
    ("clientId", *BY_PARTITION),
    "Lag of a follower replica relative to its leader's high watermark, in offsets.",
)
REPLICAS: Final = Metric("kafka_cluster_partition_replicascount", BY_PARTITION, "Number of replicas of a partition that this node leads.")
IN_SYNC: Final = Metric("kafka_cluster_partition_insyncreplicascount", BY_PARTITION, "ISR size of a partition that this node leads.")
UNDER_MINIMUM: Final = Metric(
    "kafka_cluster_partition_underminisr", BY_PARTITION, "1 if the ISR of a partition that this node leads is below min.insync.replicas."
)
AT_MINIMUM: Final = Metric(
    "kafka_cluster_partition_atminisr", BY_PARTITION, "1 if the ISR of a partition that this node leads is exactly at min.insync.replicas."
)
LOG_SIZE: Final = Metric("kafka_log_log_size", BY_PARTITION, "Size of a replica's log on this node, in bytes.")

MESSAGES_IN: Final = Metric(
    "kafka_server_brokertopicmetrics_messagesin_total", BY_TOPIC, "Records appended to partitions that this node leads.", COUNTER
)
BYTES_IN: Final = Metric(
    "kafka_server_brokertopicmetrics_bytesin_total", BY_TOPIC, "Bytes appended to partitions that this node leads.", COUNTER
)
BYTES_OUT: Final = Metric("kafka_server_brokertopicmetrics_bytesout_total", BY_TOPIC, "Bytes sent to consumers.", COUNTER)
REPLICATED_OUT: Final = Metric("kafka_server_brokertopicmetrics_replicationbytesout_total", BY_TOPIC, "Bytes sent to followers.", COUNTER)
PRODUCES: Final = Metric(
    "kafka_server_brokertopicmetrics_totalproducerequests_total", BY_TOPIC, "Batches accepted for partitions that this node leads.", COUNTER
)
FETCHES: Final = Metric(
    "kafka_server_brokertopicmetrics_totalfetchrequests_total",
    BY_TOPIC,
    "Fetch responses that included a partition's data or updates.",
    COUNTER,
)

# The `clientId` label of Kafka's replica fetcher metrics.
REPLICA_CLIENT: Final = "Replica"
RUNNING: Final = 3


@final
class ReplicaMetrics:
    def __init__(self, partitions: PartitionRegistry, fetchers: FollowerFetchers, proposals: InSyncProposals) -> None:
        self._partitions = partitions
        self._fetchers = fetchers
        self._proposals = proposals

    async def families(self) -> AsyncIterator[Family]:
        led = [partition for partition in self._partitions if partition.is_leader]
        lags = [(partition, lag) for partition, lag in self._fetchers.lags()]
        yield PARTITIONS, [((), len(self._partitions))]
        yield LEADERS, [((), len(led))]
        yield STATE, [((), RUNNING)]
        yield OFFLINE, [((), self._partitions.offline_count)]
        yield REASSIGNING, [((), sum(map(_is_reassigning, led)))]
        yield UNDER_REPLICATED, [((), sum(_in_sync(partition) < _replicas(partition) for partition in led))]
        yield UNDER_MINIMUM_COUNT, [((), sum(_in_sync(partition) < _minimum(partition) for partition in led))]
        yield AT_MINIMUM_COUNT, [((), sum(_in_sync(partition) == _minimum(partition) for partition in led))]
        yield SHRINKS, [((), self._proposals.shrinks_count)]
        yield EXPANSIONS, [((), self._proposals.expansions_count)]
        yield MAX_LAG, [((REPLICA_CLIENT,), max((lag for _, lag in lags), default=0))]
        yield FOLLOWER_LAG, (((REPLICA_CLIENT, *_labels(partition)), lag) for partition, lag in lags)
        yield REPLICAS, _each(led, _replicas)
        yield IN_SYNC, _each(led, _in_sync)
        yield UNDER_MINIMUM, _each(led, lambda partition: int(_in_sync(partition) < _minimum(partition)))
        yield AT_MINIMUM, _each(led, lambda partition: int(_in_sync(partition) == _minimum(partition)))
        yield LOG_SIZE, _each(list(self._partitions), lambda partition: partition.log.size)
        yield MESSAGES_IN, self._by_topic(lambda partition: int(partition.log.tail.appended_records))
        yield BYTES_IN, self._by_topic(lambda partition: int(partition.log.tail.appended_bytes))
        yield BYTES_OUT, self._by_topic(lambda partition: partition.fetched_bytes)
        yield REPLICATED_OUT, self._by_topic(lambda partition: partition.replicated_bytes)
        yield PRODUCES, self._by_topic(lambda partition: int(partition.log.tail.appends_count))
        yield FETCHES, self._by_topic(lambda partition: partition.fetches_count)

    def _by_topic(self, value_of: Callable[[Partition], int]) -> Iterator[Value]:
        totals = Counter[str]()
        for partition in self._partitions:
            totals[partition.topic] += value_of(partition)
        for topic, total in totals.items():
            yield (escaped(topic),), total


def _each(partitions: list[Partition], value_of: Callable[[Partition], int]) -> Iterator[Value]:
    for partition in partitions:
        yield _labels(partition), value_of(partition)


def _labels(partition: Partition) -> tuple[str, str]:
    return escaped(partition.topic), str(partition.index)


def _is_reassigning(partition: Partition) -> bool:
    registration = partition.registration
    return registration is not None and bool(registration.adding_replicas or registration.removing_replicas)


def _replicas(partition: Partition) -> int:
    """As in Kafka, replicas that a reassignment is adding do not count, so that a move is not reported as under-replicated."""
    registration = partition.registration
    return 0 if registration is None else len(registration.replicas) - len(registration.adding_replicas)


def _in_sync(partition: Partition) -> int:
    return 0 if partition.registration is None else len(partition.registration.isr)


def _minimum(partition: Partition) -> int:
    assigned_count = 0 if partition.registration is None else partition.registration.established_count
    return effective_min_in_sync(partition.log.configuration.min_insync_replicas, assigned_count)
