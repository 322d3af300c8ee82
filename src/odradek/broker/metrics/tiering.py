"""Tiered storage metrics, under the names that JMX exporters give Apache Kafka's (KIP-405, KIP-963)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final, final

from odradek.base.prometheus import COUNTER, Family, Metric, Value, escaped
from odradek.storage.tiered.copying import only_local_sizes
from odradek.storage.tiered.remote_segment import SegmentState

if TYPE_CHECKING:
    from odradek.broker.replicas.partition import Partition
    from odradek.broker.replicas.registry import PartitionRegistry
    from odradek.broker.tiering.tiered_storage import TieredStorage

BY_TOPIC: Final = ("topic",)
BY_PARTITION: Final = ("topic", "partition")
_TOPICS: Final = "kafka_server_brokertopicmetrics_"

COPIES: Final = Metric(f"{_TOPICS}remotecopyrequests_total", BY_TOPIC, "Remote segment copy requests.", COUNTER)
COPIED_BYTES: Final = Metric(f"{_TOPICS}remotecopybytes_total", BY_TOPIC, "Bytes copied to the remote store.", COUNTER)
FAILED_COPIES: Final = Metric(f"{_TOPICS}remotecopyerrors_total", BY_TOPIC, "Failed remote segment copies.", COUNTER)
DELETIONS: Final = Metric(f"{_TOPICS}remotedeleterequests_total", BY_TOPIC, "Remote segment delete requests.", COUNTER)
FAILED_DELETIONS: Final = Metric(f"{_TOPICS}remotedeleteerrors_total", BY_TOPIC, "Failed remote segment deletions.", COUNTER)
FETCHES: Final = Metric(f"{_TOPICS}remotefetchrequests_total", BY_TOPIC, "Reads of remote records.", COUNTER)
FETCHED_BYTES: Final = Metric(f"{_TOPICS}remotefetchbytes_total", BY_TOPIC, "Bytes of remote records read.", COUNTER)
FAILED_FETCHES: Final = Metric(f"{_TOPICS}remotefetcherrors_total", BY_TOPIC, "Failed reads of remote records.", COUNTER)
COPY_LAG_BYTES: Final = Metric(
    f"{_TOPICS}remotecopylagbytes", BY_PARTITION, "Bytes of closed segments that are not yet copied to the remote store."
)
COPY_LAG_SEGMENTS: Final = Metric(
    f"{_TOPICS}remotecopylagsegments", BY_PARTITION, "Closed segments that are not yet copied to the remote store."
)
DELETE_LAG_BYTES: Final = Metric(f"{_TOPICS}remotedeletelagbytes", BY_PARTITION, "Bytes of remote segments whose deletion is in progress.")
DELETE_LAG_SEGMENTS: Final = Metric(f"{_TOPICS}remotedeletelagsegments", BY_PARTITION, "Remote segments whose deletion is in progress.")
REMOTE_SIZE: Final = Metric(f"{_TOPICS}remotelogsizebytes", BY_PARTITION, "Size of a partition in the remote store, in bytes.")
REMOTE_SEGMENTS: Final = Metric(
    f"{_TOPICS}remotelogmetadatacount", BY_PARTITION, "Segments that are in the remote store or are being copied."
)


@final
class TieringMetrics:
    """Metrics for the tiered partitions that this node leads."""

    def __init__(self, tiered: TieredStorage, partitions: PartitionRegistry) -> None:
        self._tiered = tiered
        self._partitions = partitions

    def families(self) -> Iterator[Family]:
        counts = self._tiered.parts.counts
        yield COPIES, _totals(counts.copies)
        yield COPIED_BYTES, _totals(counts.copied_bytes)
        yield FAILED_COPIES, _totals(counts.failed_copies)
        yield DELETIONS, _totals(counts.deletions)
        yield FAILED_DELETIONS, _totals(counts.failed_deletions)
        led = [partition for partition in self._partitions if partition.is_leader and partition.log.configuration.remote_storage_enable]
        # The last segment is the active one.
        yield COPY_LAG_BYTES, _each(led, lambda partition: sum(only_local_sizes(partition.log)[:-1]))
        yield COPY_LAG_SEGMENTS, _each(led, lambda partition: len(only_local_sizes(partition.log)[:-1]))
        yield DELETE_LAG_BYTES, _each(led, lambda partition: sum(self._leaving(partition)))
        yield DELETE_LAG_SEGMENTS, _each(led, lambda partition: len(self._leaving(partition)))
        yield (
            REMOTE_SIZE,
            _each(led, lambda partition: sum(self._sizes(partition, SegmentState.COPY_FINISHED, SegmentState.DELETE_STARTED))),
        )
        yield REMOTE_SEGMENTS, _each(led, lambda partition: len(self._sizes(partition, *SegmentState)))

    def _leaving(self, partition: Partition) -> list[int]:
        return self._sizes(partition, SegmentState.DELETE_STARTED)

    def _sizes(self, partition: Partition, *states: SegmentState) -> list[int]:
        remote = self._tiered.remote_log(partition.topic_id, partition.index)
        return [] if remote is None else [segment.size for segment in remote.segments() if segment.state in states]


def remote_read_families(reads: Counter[str], read_bytes: Counter[str], errors: Counter[str]) -> Iterator[Family]:
    """Each counter is by topic."""
    yield FETCHES, _totals(reads)
    yield FETCHED_BYTES, _totals(read_bytes)
    yield FAILED_FETCHES, _totals(errors)


def _totals(counts: Counter[str]) -> Iterator[Value]:
    for topic, total in list(counts.items()):
        yield (escaped(topic),), total


def _each(partitions: list[Partition], value_of: Callable[[Partition], int]) -> Iterator[Value]:
    for partition in partitions:
        yield (escaped(partition.topic), str(partition.index)), value_of(partition)
