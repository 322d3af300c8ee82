"""The topology of a streams group: its subtopologies and the topics that they read and write (`StreamsTopology.java`)."""

from __future__ import annotations

from collections.abc import Mapping
from copy import copy
from typing import final

from odradek.base.java_hashes import in_hash_map_order
from odradek.protocol.internal_records import group as records
from odradek.protocol.messages import streams_group_heartbeat as heartbeat

Subtopology = records.Subtopology
InternalTopic = records.StreamsGroupTopologyValueTopicInfo


@final
class Topology:
    """An immutable topology. `value` is its record."""

    __slots__ = ("epoch", "required_topics", "subtopologies", "subtopology_by_source", "value")

    def __init__(self, value: records.StreamsGroupTopologyValue) -> None:
        self.value = value
        self.epoch = value.epoch
        by_id = {subtopology.subtopology_id: subtopology for subtopology in value.subtopologies}
        # Partition counts can depend on the order of the subtopologies, and an Apache Kafka coordinator must compute the same counts.
        self.subtopologies: Mapping[str, Subtopology] = {key: by_id[key] for key in in_hash_map_order(by_id)}
        self.subtopology_by_source = {topic: key for key, one in self.subtopologies.items() for topic in input_topics(one)}
        changelogs = (topic.name for one in value.subtopologies for topic in one.state_changelog_topics)
        # The topics that must exist before tasks are assigned.
        self.required_topics = frozenset(self.subtopology_by_source).union(changelogs)

    @classmethod
    def of_request(cls, topology: heartbeat.Topology) -> Topology:
        return cls(records.StreamsGroupTopologyValue(topology.epoch, [_subtopology(one) for one in topology.subtopologies]))

    def is_same_as(self, other: Topology) -> bool:
        """Compare two topologies, ignoring the order of their subtopologies and copartition groups, and the order within those groups.

        Java's client lists copartition groups in hash table order, which other clients cannot always reproduce.
        """
        return self.epoch == other.epoch and (self.subtopologies == other.subtopologies or self._normalized() == other._normalized())

    def _normalized(self) -> dict[str, Subtopology]:
        normalized = {key: copy(one) for key, one in self.subtopologies.items()}
        for one in normalized.values():
            groups = sorted(
                (sorted(group.source_topics), sorted(group.source_topic_regex), sorted(group.repartition_source_topics))
                for group in one.copartition_groups
            )
            one.copartition_groups = [records.CopartitionGroup(*group) for group in groups]
        return normalized


def input_topics(subtopology: Subtopology) -> list[str]:
    """Return the source topics and the repartition source topics."""
    return [*subtopology.source_topics, *(topic.name for topic in subtopology.repartition_source_topics)]


def _subtopology(sent: heartbeat.Subtopology) -> Subtopology:
    return Subtopology(
        subtopology_id=sent.subtopology_id,
        source_topics=sent.source_topics,
        source_topic_regex=sent.source_topic_regex,
        state_changelog_topics=[_internal_topic(topic) for topic in sent.state_changelog_topics],
        repartition_sink_topics=sent.repartition_sink_topics,
        repartition_source_topics=[_internal_topic(topic) for topic in sent.repartition_source_topics],
        copartition_groups=[
            records.CopartitionGroup(group.source_topics, group.source_topic_regex, group.repartition_source_topics)
            for group in sent.copartition_groups
        ],
    )


def _internal_topic(sent: heartbeat.TopicInfo) -> InternalTopic:
    configs = [records.TopicConfig(config.key, config.value) for config in sent.topic_configs]
    return InternalTopic(sent.name, sent.partitions, sent.replication_factor, configs)
