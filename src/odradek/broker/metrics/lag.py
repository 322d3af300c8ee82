"""Consumer lag metrics, under kafka_exporter's names.

A node reports the groups that it coordinates, and requests the high watermarks of their partitions from the other leaders. So the nodes
together report each lag exactly once.

The cost is bounded. Metrics are read and written in slices, and requests are served in between. Group partitions beyond
`GROUP_PARTITIONS_MAX` appear only in the per-topic sums, and a metric counts them.
"""

from __future__ import annotations

from asyncio import sleep
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from dataclasses import replace
from itertools import groupby
from typing import TYPE_CHECKING, Final, final

from odradek.base.prometheus import VALUES_PER_SLICE, Family, Metric, Value, escaped
from odradek.coordinator.group.offsets.lag import CommittedPartition, GroupLag

if TYPE_CHECKING:
    from odradek.broker.metrics.high_watermarks import RemoteHighWatermarks
    from odradek.broker.replicas.partition import Partition
    from odradek.broker.replicas.registry import PartitionRegistry
    from odradek.coordinator.group.shard import GroupShard

# Twenty partitions for each of 10,000 groups. That is about 40 MB of text, which Prometheus ingests in its usual 10-second timeout.
GROUP_PARTITIONS_MAX: Final = 200_000

CURRENT_OFFSET: Final = Metric(
    "kafka_consumergroup_current_offset",
    ("consumergroup", "topic", "partition"),
    "Committed offset of a consumer group in a partition, for groups that this node coordinates.",
)
LAG: Final = Metric(
    "kafka_consumergroup_lag",
    ("consumergroup", "topic", "partition"),
    "Lag of a consumer group relative to the high watermark, for groups that this node coordinates.",
)
CURRENT_OFFSET_SUM: Final = Metric(
    "kafka_consumergroup_current_offset_sum",
    ("consumergroup", "topic"),
    "Sum of a consumer group's committed offsets in a topic, for groups that this node coordinates.",
)
LAG_SUM: Final = Metric(
    "kafka_consumergroup_lag_sum",
    ("consumergroup", "topic"),
    "Total lag of a consumer group in a topic's partitions with a committed offset, for groups that this node coordinates.",
)
MEMBERS: Final = Metric(
    "kafka_consumergroup_members",
    ("consumergroup",),
    "Number of members of a consumer group, for groups that this node coordinates.",
)
END_OFFSET: Final = Metric(
    "kafka_topic_partition_current_offset",
    ("topic", "partition"),
    "High watermark of a partition that this node leads.",
)
OLDEST_OFFSET: Final = Metric(
    "kafka_topic_partition_oldest_offset",
    ("topic", "partition"),
    "Log start offset of a partition that this node leads.",
)
UNKNOWN: Final = Metric(
    "odradek_consumergroup_partitions_without_lag",
    (),
    "Number of group partitions that are missing from the lag and its sums, because their leader returned no high watermark.",
)
OMITTED: Final = Metric(
    "odradek_consumergroup_partitions_omitted",
    (),
    f"Number of group partitions that are reported only in the per-topic sums, because there are more than {GROUP_PARTITIONS_MAX}.",
)


@final
class LagMetrics:
    """The lag metrics of one node. `loaded_shards()` returns its active group shards."""

    def __init__(self, partitions: PartitionRegistry, loaded_shards: Callable[[], list[GroupShard]], remote: RemoteHighWatermarks) -> None:
        self._remote = remote
        self._partitions = partitions
        self._loaded_shards = loaded_shards

    async def families(self) -> AsyncIterator[Family]:
        groups, unknown_count = await self._groups()
        shown, omitted_count = _within_limit(groups)
        families: list[Family] = [
            (CURRENT_OFFSET, _by_partition(shown, lambda partition: partition.committed_offset)),
            (LAG, _by_partition(shown, lambda partition: partition.lag)),
            (CURRENT_OFFSET_SUM, _by_topic(groups, lambda partition: partition.committed_offset)),
            (LAG_SUM, _by_topic(groups, lambda partition: partition.lag)),
            (MEMBERS, (((escaped(group.group_id),), group.member_count) for group in groups)),
            (END_OFFSET, self._led(lambda partition: partition.high_watermark)),
            (OLDEST_OFFSET, self._led(lambda partition: partition.log.log_start_offset)),
            (OMITTED, [((), omitted_count)]),
            (UNKNOWN, [((), unknown_count)]),
        ]
        for family in families:
            yield family

    async def _groups(self) -> tuple[list[GroupLag], int]:
        """Also returns the number of unknown lags. The commits are read first, so that a later commit cannot make a lag negative."""
        local = (group for shard in self._loaded_shards() for group in shard.lags(self._log_end_offset_of))
        groups = [group async for group in _in_slices(local)]
        missing = {(one.topic, one.partition) async for group in _in_slices(groups) for one in group.partitions if one.lag is None}
        if not missing:
            return groups, 0
        ends = await self._remote.of(missing)
        completed, unknown_count = [], 0
        async for group in _in_slices(groups):
            partitions = tuple(
                replace(one, log_end_offset=ends.get((one.topic, one.partition), one.log_end_offset)) for one in group.partitions
            )
            completed.append(replace(group, partitions=partitions))
            unknown_count += sum(one.lag is None for one in partitions)
        return completed, unknown_count

    def _log_end_offset_of(self, topic: str, index: int) -> int | None:
        partition = self._partitions.get(topic, index)
        return partition.high_watermark if partition is not None and partition.is_leader else None

    def _led(self, value_of: Callable[[Partition], int]) -> Iterator[Value]:
        for partition in self._partitions:
            if partition.is_leader:
                yield (escaped(partition.topic), str(partition.index)), value_of(partition)


async def _in_slices(groups: Iterable[GroupLag]) -> AsyncIterator[GroupLag]:
    read_count = 0
    for group in groups:
        yield group
        read_count += 1 + len(group.partitions)
        if read_count >= VALUES_PER_SLICE:
            read_count = 0
            await sleep(0)


def _within_limit(groups: Iterable[GroupLag]) -> tuple[list[GroupLag], int]:
    """Return the groups whose partitions fit within the limit, and the number of partitions of the others."""
    shown: list[GroupLag] = []
    shown_count = omitted_count = 0
    for group in groups:
        count = len(group.partitions)
        if shown_count + count <= GROUP_PARTITIONS_MAX:
            shown.append(group)
            shown_count += count
        else:
            omitted_count += count
    return shown, omitted_count


def _by_partition(groups: Iterable[GroupLag], value_of: Callable[[CommittedPartition], int | None]) -> Iterator[Value]:
    for group in groups:
        name = escaped(group.group_id)
        for partition in group.partitions:
            value = value_of(partition)
            if value is not None:
                yield (name, escaped(partition.topic), str(partition.partition)), value


def _by_topic(groups: Iterable[GroupLag], value_of: Callable[[CommittedPartition], int | None]) -> Iterator[Value]:
    for group in groups:
        name = escaped(group.group_id)
        for topic, partitions in groupby(group.partitions, key=lambda partition: partition.topic):
            known = [value for partition in partitions if (value := value_of(partition)) is not None]
            if known:
                yield (name, escaped(topic)), sum(known)
