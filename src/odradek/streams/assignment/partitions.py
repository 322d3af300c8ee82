"""Derives the tasks and the partition counts of internal topics from the partition counts of the source topics.

The rules are those of Kafka Streams (`RepartitionTopics`, `CopartitionedTopicsEnforcer`, `PartitionGrouper`, `ChangelogTopics`), so a
Java and a Python group leader create the same topics. Unlike in Java, an existing repartition topic keeps its partition count when a
source topic grows, so the state downstream of it stays valid.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.services.core.offset_values import is_position_topic
from odradek.streams.assignment.task_id import TaskId


class AssignmentError(OdradekError):
    """The tasks cannot be assigned, because the topics or the members of the group do not fit the topology."""

    def __init__(self, message: str, *, topics: Collection[str] = ()) -> None:
        super().__init__(message)
        self.topics = topics


class MissingSourceTopics(AssignmentError):
    """The topology reads a topic that does not exist."""


class PartitionCountChanged(AssignmentError):
    """State or a join depends on the partition count of a source topic, and that count no longer fits."""


@dataclass(frozen=True, slots=True)
class InternalTopic:
    """A repartition or changelog topic. `partition_count` is None unless the topology fixes it."""

    settings: Mapping[str, str] = field(default_factory=dict)
    partition_count: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class SubtopologyTopics:
    """The topics of one subtopology, by their full names. `source_topics` excludes repartition topics.

    `source_changelogs` are source topics that also serve as the changelog of a table.
    """

    id: int
    source_topics: frozenset[str] = frozenset()
    source_patterns: tuple[re.Pattern[str], ...] = ()
    repartition_sources: Mapping[str, InternalTopic] = field(default_factory=dict)
    repartition_sinks: frozenset[str] = frozenset()
    changelogs: Mapping[str, InternalTopic] = field(default_factory=dict)
    source_changelogs: Mapping[str, InternalTopic] = field(default_factory=dict)
    copartition_groups: tuple[frozenset[str], ...] = ()


@dataclass(frozen=True, slots=True)
class TaskLayout:
    """All tasks with their input partitions, the stateful ones with their changelog partitions, and the internal topics they need."""

    inputs: Mapping[TaskId, frozenset[TopicPartition]]
    changelogs: Mapping[TaskId, frozenset[TopicPartition]]
    internal_topics: Mapping[str, InternalTopic]


def lay_out_tasks(subtopologies: Sequence[SubtopologyTopics], partition_counts: Mapping[str, int]) -> TaskLayout:
    """`partition_counts` has the existing topics that the application subscribes to.

    Raises:
        AssignmentError: a source topic is missing, or topics that are joined have different partition counts.
    """
    if missing := sorted({topic for one in subtopologies for topic in one.source_topics} - partition_counts.keys()):
        raise MissingSourceTopics(f"source topics do not exist: {', '.join(missing)}; create them and start the application again")
    repartitions = {name: topic for one in subtopologies for name, topic in one.repartition_sources.items()}
    sources = _sources_by_subtopology(subtopologies, partition_counts)
    counts = {topic: partition_counts[topic] for topics in sources.values() for topic in topics if topic not in repartitions}
    existing = {name: partition_counts[name] for name in repartitions if name in partition_counts}
    counts |= _repartition_counts(subtopologies, sources, repartitions, counts | existing)
    for group in (group for one in subtopologies for group in one.copartition_groups):
        counts |= _copartitioned(group & counts.keys(), repartitions, counts, existing)

    internal = {name: InternalTopic(topic.settings, counts[name]) for name, topic in repartitions.items()}
    inputs: dict[TaskId, frozenset[TopicPartition]] = {}
    changelogs: dict[TaskId, frozenset[TopicPartition]] = {}
    for one in subtopologies:
        task_count = max((counts[topic] for topic in sources[one.id]), default=0)
        for index in range(task_count):
            task = TaskId(one.id, index)
            inputs[task] = frozenset(TopicPartition(topic, index) for topic in sources[one.id] if index < counts[topic])
            if one.changelogs or one.source_changelogs:
                reused = (topic for topic in one.source_changelogs if index < counts[topic])
                changelogs[task] = frozenset(TopicPartition(topic, index) for topic in (*one.changelogs, *reused))
        if task_count:
            internal |= {name: InternalTopic(topic.settings, task_count) for name, topic in one.changelogs.items()}
    return TaskLayout(inputs, changelogs, internal)


def _sources_by_subtopology(subtopologies: Sequence[SubtopologyTopics], existing: Collection[str]) -> dict[int, set[str]]:
    """A topic that a source names explicitly, and an internal topic, never matches a pattern."""
    sources = {one.id: {*one.source_topics, *one.repartition_sources} for one in subtopologies}
    named = {topic for one in subtopologies for topic in (*sources[one.id], *one.changelogs)}
    for topic in sorted(name for name in existing if name not in named and not is_position_topic(name)):
        matches = [(one.id, pattern) for one in subtopologies for pattern in one.source_patterns if pattern.fullmatch(topic)]
        if len(matches) > 1:
            raise AssignmentError(f"the topic {topic} matches two source patterns: {matches[0][1].pattern} and {matches[1][1].pattern}")
        if matches:
            sources[matches[0][0]].add(topic)
    return sources


def _repartition_counts(
    subtopologies: Sequence[SubtopologyTopics],
    sources: Mapping[int, Collection[str]],
    repartitions: Mapping[str, InternalTopic],
    existing_counts: Mapping[str, int],
) -> dict[str, int]:
    """A new topic without a fixed count gets the largest known count among the sources of the subtopologies that write it."""
    known = dict(existing_counts) | {name: one.partition_count for name, one in repartitions.items() if one.partition_count is not None}
    while unknown := [name for name in repartitions if name not in known]:
        for name in unknown:
            writers = (one for one in subtopologies if name in one.repartition_sinks)
            if upstream := [known[topic] for one in writers for topic in sources[one.id] if topic in known]:
                known[name] = max(upstream)
        if not known.keys() & unknown:
            raise MissingSourceTopics(
                f"the partition count of {unknown[0]} is unknown, because no source topic upstream of it exists", topics=unknown[:1]
            )
    return {name: known[name] for name in repartitions}


def _copartitioned(
    group: Collection[str], repartitions: Mapping[str, InternalTopic], counts: Mapping[str, int], existing: Mapping[str, int]
) -> dict[str, int]:
    """External topics and repartition topics with a fixed count must agree. The other repartition topics adapt."""
    fixed = {topic: counts[topic] for topic in sorted(group) if topic not in repartitions or repartitions[topic].partition_count}
    if len(set(fixed.values())) > 1:
        listed = ", ".join(f"{topic} has {count}" for topic, count in fixed.items())
        raise PartitionCountChanged(
            f"topics that are joined need the same number of partitions, but {listed}; call repartition() on one side", topics=list(fixed)
        )
    kept = [existing[topic] for topic in group if topic in existing]
    return dict.fromkeys(group, max(fixed.values() or kept or [counts[topic] for topic in group], default=0))
