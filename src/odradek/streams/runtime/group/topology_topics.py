"""Describes the topics of a topology in the form that task assignment needs, with the settings of the internal ones."""

from __future__ import annotations

from typing import Final

from odradek.streams.assignment.partitions import InternalTopic, SubtopologyTopics
from odradek.streams.runtime.state.window_changelogs import UNLIMITED_RETENTION
from odradek.streams.settings import ADDITIONAL_RETENTION_MS, GROUP_PROTOCOL, StreamsSettings
from odradek.streams.topology.topology import SubTopology, Topology

# A record's timestamp is its event time, which the broker must not replace.
_ALL_TOPICS: Final = {"message.timestamp.type": "CreateTime"}
# Records are deleted when they are processed, and never by age.
_REPARTITION: Final = {"cleanup.policy": "delete", "segment.bytes": "52428800", "retention.ms": "-1"}


def subtopology_topics(topology: Topology, settings: StreamsSettings) -> list[SubtopologyTopics]:
    """One entry for each subtopology that has tasks."""
    parts = [part for part in topology.sub_topologies() if not part.is_global]
    repartitions = frozenset(topic for part in parts for topic in part.repartition_sources)
    return [_topics_of(part, repartitions, settings) for part in parts]


def _topics_of(part: SubTopology, repartitions: frozenset[str], settings: StreamsSettings) -> SubtopologyTopics:
    def changelog(store: str) -> InternalTopic:
        spec = part.stores[store]
        defaults = spec.changelog_defaults(settings[ADDITIONAL_RETENTION_MS])
        # The topology of a streams group includes these settings, and its coordinator rejects a change.
        if spec.has_expiring_changelog and settings[GROUP_PROTOCOL].lower() == "classic":
            defaults |= UNLIMITED_RETENTION
        return InternalTopic({**_ALL_TOPICS, **defaults, **settings.topic_settings, **spec.topic_settings})

    repartition_settings = _ALL_TOPICS | _REPARTITION | settings.topic_settings
    return SubtopologyTopics(
        id=part.id,
        source_topics=frozenset(part.source_topics) - repartitions,
        source_patterns=part.source_patterns,
        repartition_sources={topic: InternalTopic(repartition_settings, count) for topic, count in part.repartition_sources.items()},
        repartition_sinks=repartitions.intersection(part.sink_topics),
        changelogs={topic: changelog(store) for store, topic in part.changelogs.items() if topic not in part.source_topics},
        source_changelogs={topic: changelog(store) for store, topic in part.changelogs.items() if topic in part.source_topics},
        copartition_groups=part.copartition_groups,
    )
