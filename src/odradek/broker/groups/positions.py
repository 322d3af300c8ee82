"""How far the consumer groups have read a broker's compacted logs, so that a group that is away misses no deletion.

A tombstone outlasts the default `delete.retention.ms` until every group with a committed offset has passed it, but for at most
`removal_bounds.GROUP_WAIT_MS_MAX`. An explicit `delete.retention.ms` keeps Kafka's meaning, on which an erasure relies.

Every replica queries all group coordinators (`peer_queries`), and stores nothing. While a partition of `__consumer_offsets` has no report,
as during a failover or on Apache Kafka, any group may be at the start.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import batched
from typing import Final, final

from odradek.base.clock import Clock
from odradek.base.identifiers import Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.base.steps import Steps
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.groups.coordinator import GroupCoordinator
from odradek.broker.logs.peer_queries import KEYS_PER_REQUEST_MAX, NoReport, key_of, parse_key, query_keys
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.requests.slices import Slices
from odradek.config.broker.automatic_replication import INTERNAL_TOPIC_SETTINGS
from odradek.config.broker.log_settings import LOG_CLEANER_DELETE_RETENTION_MS
from odradek.config.topic.log_configuration import LONG_MAX
from odradek.config.topic.settings import DELETE_RETENTION_MS
from odradek.controller.topic_names import GROUP_METADATA_TOPIC
from odradek.coordinator.group.offsets.store import OffsetsByTopic
from odradek.metadata.image import MetadataImage
from odradek.storage.cleaner.removal_bounds import UNKNOWN_GROUPS_OFFSET

KEY_PREFIX: Final = "odradek.group.position."
# The partitions of `__consumer_offsets` that a response covers.
SHARDS_KEY: Final = f"{KEY_PREFIX}shards"
# A coordinator visits all its groups for a query, so one query serves the compactions of this period.
REUSED_MS: Final = 60_000


@dataclass(frozen=True, slots=True, kw_only=True)
class PositionParts:
    node_id: int
    # The cleaner starts before the broker has registered, and so before it has a coordinator.
    groups: Callable[[], GroupCoordinator | None]
    partitions: PartitionRegistry
    metadata: MetadataPublisher
    configuration: DynamicConfiguration
    brokers: BrokerPeers
    clock: Clock
    slices: Slices


@final
class GroupPositions:
    """The lowest committed offset of each of a broker's compacted partitions."""

    def __init__(self, parts: PositionParts) -> None:
        self._parts = parts
        self._offsets: dict[str, int] = {}
        self._queried_ms = 0

    def waits_for_groups(self, partition: Partition) -> bool:
        """The brokers' own topics never wait: no group reads them as a table, and they would only grow."""
        if not partition.log.configuration.is_compacted or partition.topic in INTERNAL_TOPIC_SETTINGS:
            return False
        is_set_on_topic = DELETE_RETENTION_MS.name in self._parts.metadata.image.configs.of_topic(partition.topic)
        return not is_set_on_topic and not self._parts.configuration.current.is_given(LOG_CLEANER_DELETE_RETENTION_MS)

    async def lowest_offset(self, partition: Partition) -> int:
        """The offset from which the tombstones wait for a group."""
        if not self.waits_for_groups(partition) or GROUP_METADATA_TOPIC not in self._parts.metadata.image.topics.by_name:
            return LONG_MAX
        key = _key_of(partition)
        now_ms = self._parts.clock.monotonic_ms()
        if key not in self._offsets or now_ms - self._queried_ms >= REUSED_MS:
            keys = [_key_of(hosted) for hosted in self._parts.partitions if self.waits_for_groups(hosted)]
            offsets: dict[str, int] = {}
            for chunk in batched(keys, KEYS_PER_REQUEST_MAX, strict=False):
                offsets |= await self._query(chunk)
            self._offsets, self._queried_ms = offsets, now_ms
        return self._offsets.get(key, UNKNOWN_GROUPS_OFFSET)

    async def _query(self, keys: Sequence[str]) -> dict[str, int]:
        topic = self._parts.metadata.image.topics.by_name.get(GROUP_METADATA_TOPIC)
        shards = {} if topic is None else topic.partitions
        leaders = sorted({registration.leader for registration in shards.values() if registration.leader >= 0})
        reports = await asyncio.gather(*(self._report_of(leader, keys) for leader in leaders))
        covered = {text for report in reports for text in report.get(SHARDS_KEY, "").split()}
        if not covered.issuperset(map(str, shards)):
            return dict.fromkeys(keys, UNKNOWN_GROUPS_OFFSET)
        return {key: min((int(report[key]) for report in reports if key in report), default=LONG_MAX) for key in keys}

    async def _report_of(self, broker_id: int, keys: Sequence[str]) -> Mapping[str, str]:
        if broker_id == self._parts.node_id:
            groups = self._parts.groups()
            return {} if groups is None else await self._parts.slices.finish(position_values(groups, self._parts.metadata.image, keys))
        values = await query_keys(self._parts.brokers, broker_id, keys)
        return {} if isinstance(values, NoReport) else values


def _key_of(partition: Partition) -> str:
    return key_of(KEY_PREFIX, partition.topic_id, partition.index)


# By topic name: the topic's id, and the query's key of each partition.
WantedKeys = dict[str, tuple[Uuid, dict[int, str]]]


def _wanted_offsets(by_topic: OffsetsByTopic, wanted: WantedKeys) -> Iterator[tuple[str, int]]:
    """The keys for which one group has committed an offset, each with that offset."""
    for name in by_topic.keys() & wanted.keys():
        topic_id, key_by_index = wanted[name]
        for index in by_topic[name].keys() & key_by_index.keys():
            committed = by_topic[name][index]
            if committed.offset >= 0 and committed.is_of_topic(topic_id):
                yield key_by_index[index], committed.offset


def position_values(groups: GroupCoordinator, image: MetadataImage, keys: Sequence[str]) -> Steps[dict[str, str]]:
    """The response to a query. It omits the partitions for which this broker's groups have no offset."""
    topics = image.topics
    wanted: WantedKeys = {}
    for key in keys[:KEYS_PER_REQUEST_MAX]:
        parsed = parse_key(KEY_PREFIX, key, 1)
        if parsed is None:
            continue
        wanted_id, (index,) = parsed
        topic = topics.by_id.get(Uuid(wanted_id))
        if topic is not None:
            _, key_by_index = wanted.setdefault(topic.name, (topic.id, {}))
            key_by_index[index] = key
    offsets_topic = topics.by_name.get(GROUP_METADATA_TOPIC)
    shard_indexes = [] if offsets_topic is None else list(offsets_topic.partitions)
    lowest: dict[str, int] = {}
    covered = []
    for shard_index in shard_indexes:
        runner = groups.runner_at(shard_index)
        shard = None if runner is None else runner.peek()
        if shard is None:
            continue
        covered.append(str(shard_index))
        for group_id in list(shard.offsets.groups()):
            for key, offset in _wanted_offsets(shard.offsets.of_group(group_id), wanted):
                lowest[key] = min(lowest.get(key, LONG_MAX), offset)
            yield
    return {key: str(offset) for key, offset in lowest.items()} | {SHARDS_KEY: " ".join(covered)}
