"""What a streams group member sends and receives (KIP-1071), and its translation to and from StreamsGroupHeartbeat."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import groupby
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.base.java_hashes import in_bucket_order, in_hash_map_order, java_string_hash
from odradek.client.admin.core.streams_group_calls import NODE_KINDS, TopologyDescription, TopologyNode
from odradek.protocol.messages import streams_group_heartbeat as heartbeat
from odradek.protocol.messages import streams_group_topology_description_update as update

# A subtopology id and a partition.
StreamsTask = tuple[str, int]
# The partitions that each (host, port) serves.
PartitionsByEndpoint = Mapping[tuple[str, int], frozenset[TopicPartition]]
_NODE_TYPES: Final = {kind: node_type for node_type, kind in NODE_KINDS.items()}


class StreamsStatus(IntEnum):
    """A condition that the coordinator reports without removing the member."""

    STALE_TOPOLOGY = 0
    MISSING_SOURCE_TOPICS = 1
    INCORRECTLY_PARTITIONED_TOPICS = 2
    MISSING_INTERNAL_TOPICS = 3
    SHUTDOWN_APPLICATION = 4
    ASSIGNMENT_DELAYED = 5
    MISSING_CLIENT_TAGS = 6


@final
@dataclass(frozen=True, slots=True)
class StreamsTopic:
    """An internal topic. The broker chooses the partition count if it is 0, and the replication factor if it is -1."""

    configs: Mapping[str, str] = field(default_factory=dict)
    partition_count: int = 0
    replication_factor: int = -1


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class StreamsSubtopology:
    """The topics of one subtopology. All members of a group must send equal subtopologies."""

    subtopology_id: str
    source_topics: Collection[str] = ()
    repartition_sources: Mapping[str, StreamsTopic] = field(default_factory=dict)
    repartition_sinks: Collection[str] = ()
    changelogs: Mapping[str, StreamsTopic] = field(default_factory=dict)
    copartition_groups: Sequence[Collection[str]] = ()


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class StreamsAssignment:
    """The tasks that a member should run, and the input partitions of all members that have an endpoint.

    If `is_lost` is set, the member was fenced. It must drop all its tasks without a commit, because other members may already run them.
    """

    epoch: int = 0
    active: frozenset[StreamsTask] = frozenset()
    standby: frozenset[StreamsTask] = frozenset()
    warmup: frozenset[StreamsTask] = frozenset()
    active_by_endpoint: PartitionsByEndpoint = field(default_factory=dict)
    standby_by_endpoint: PartitionsByEndpoint = field(default_factory=dict)
    is_lost: bool = False


def topology_message(subtopologies: Iterable[StreamsSubtopology]) -> heartbeat.Topology:
    """Order everything as Java's client does, because Apache Kafka compares the members' topologies list by list."""
    ordered = sorted(subtopologies, key=lambda one: one.subtopology_id)
    copartitioned_count = sum(len(group) for one in ordered for group in one.copartition_groups)
    return heartbeat.Topology(0, [_subtopology(one, copartitioned_count) for one in ordered])


def _subtopology(subtopology: StreamsSubtopology, copartitioned_count: int) -> heartbeat.Subtopology:
    sources, repartitions = sorted(subtopology.source_topics), sorted(subtopology.repartition_sources)
    # Java keeps each copartition group in a hash set, and all groups in a hash set that is sized for the number of their topics.
    groups = [in_hash_map_order(sorted(group)) for group in subtopology.copartition_groups]
    groups = in_bucket_order(groups, lambda group: sum(map(java_string_hash, group)), copartitioned_count)
    return heartbeat.Subtopology(
        subtopology_id=subtopology.subtopology_id,
        source_topics=sources,
        repartition_sink_topics=sorted(subtopology.repartition_sinks),
        repartition_source_topics=_topics(subtopology.repartition_sources),
        state_changelog_topics=_topics(subtopology.changelogs),
        copartition_groups=[
            heartbeat.CopartitionGroup(
                source_topics=[sources.index(name) for name in group if name in sources],
                repartition_source_topics=[repartitions.index(name) for name in group if name in repartitions],
            )
            for group in groups
        ],
    )


def _topics(topics: Mapping[str, StreamsTopic]) -> list[heartbeat.TopicInfo]:
    return [
        heartbeat.TopicInfo(name, topic.partition_count, topic.replication_factor, key_values(topic.configs))
        for name, topic in sorted(topics.items())
    ]


def description_message(description: TopologyDescription) -> update.TopologyDescription:
    return update.TopologyDescription(
        [update.TopologyDescriptionSubtopology(key, list(map(_node_message, nodes))) for key, nodes in description.subtopologies],
        [update.TopologyDescriptionGlobalStore(*map(_node_message, nodes)) for nodes in description.global_stores],
    )


def _node_message(node: TopologyNode) -> update.TopologyDescriptionNode:
    return update.TopologyDescriptionNode(
        name=node.name,
        node_type=_NODE_TYPES[node.kind],
        source_topics=list(node.topics) if node.kind == "source" else [],
        sink_topic=node.topics[0] if node.kind == "sink" and node.topics else None,
        stores=list(node.stores),
        successors=list(node.successors),
    )


def key_values(values: Mapping[str, str]) -> list[heartbeat.KeyValue]:
    return [heartbeat.KeyValue(key, value) for key, value in sorted(values.items())]


def task_ids(tasks: Iterable[StreamsTask]) -> list[heartbeat.StreamsGroupHeartbeatRequestTaskIds]:
    return [
        heartbeat.StreamsGroupHeartbeatRequestTaskIds(subtopology_id, [partition for _, partition in of_one])
        for subtopology_id, of_one in groupby(sorted(tasks), key=lambda task: task[0])
    ]


def partitions_by_endpoint(entries: Iterable[heartbeat.EndpointToPartitions]) -> tuple[PartitionsByEndpoint, PartitionsByEndpoint]:
    """Return the active and the standby partitions. The threads of a process are separate members with the same endpoint."""
    active: dict[tuple[str, int], frozenset[TopicPartition]] = {}
    standby: dict[tuple[str, int], frozenset[TopicPartition]] = {}
    for entry in entries:
        endpoint = (entry.user_endpoint.host, entry.user_endpoint.port)
        for merged, topics in ((active, entry.active_partitions), (standby, entry.standby_partitions)):
            listed = frozenset(TopicPartition(one.topic, index) for one in topics for index in one.partitions)
            merged[endpoint] = merged.get(endpoint, frozenset()) | listed
    return active, standby
