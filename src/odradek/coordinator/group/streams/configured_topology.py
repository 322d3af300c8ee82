"""Checks a topology against the cluster's topics, and derives partition counts and task counts (`InternalTopicManager.java`).

A repartition topic without a fixed count gets the largest count among the inputs of the subtopology that writes it. Copartitioned topics
must have equal counts. A changelog topic has one partition per task. The broker creates the internal topics that are missing.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.java_hashes import in_hash_map_order
from odradek.coordinator.group.streams.status import StatusCode
from odradek.coordinator.group.streams.topology import InternalTopic, Subtopology, Topology, input_topics
from odradek.metadata.image import MetadataImage

# An assignment is written in one batch, with at least 12 bytes per task, so a larger one would not fit in the default batch size.
TASKS_MAX: Final = 100_000
TOPICS_IN_STATUS_MAX: Final = 3


@final
@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class ConfiguredTopology:
    """A topology as it applies to the topics whose hash is `metadata_hash`."""

    metadata_hash: int
    # Why tasks cannot be assigned yet, or None if they can.
    problem: tuple[StatusCode, str] | None = None
    # By subtopology id. Empty if source topics are missing or partition counts conflict.
    task_counts: Mapping[str, int] = field(default_factory=dict)
    # The partition count of every required topic. Empty in the same cases.
    partition_counts: Mapping[str, int] = field(default_factory=dict)
    # The internal topics to create, with their partition counts filled in.
    missing_topics: Sequence[InternalTopic] = ()

    @property
    def is_ready(self) -> bool:
        return self.problem is None


class _IncorrectlyPartitioned(Exception):
    """Partition counts conflict. The message becomes the status detail."""


def configure(topology: Topology, image: MetadataImage, metadata_hash: int) -> ConfiguredTopology:
    """Apply `topology` to the topics of `image`.

    Raises:
        RequestRefused: the topology is invalid, whichever topics are created.
    """
    topics = image.topics.by_name
    existing = {name: len(topics[name].partitions) for name in topology.required_topics if name in topics}
    subtopologies = list(topology.subtopologies.values())
    missing = sorted({name for one in subtopologies for name in one.source_topics} - existing.keys())
    if missing:
        problem = (StatusCode.MISSING_SOURCE_TOPICS, f"Source topics {_summary(missing)} are missing.")
        return ConfiguredTopology(metadata_hash=metadata_hash, problem=problem)
    try:
        return _configure(subtopologies, existing, metadata_hash)
    except _IncorrectlyPartitioned as error:
        return ConfiguredTopology(metadata_hash=metadata_hash, problem=(StatusCode.INCORRECTLY_PARTITIONED_TOPICS, str(error)))


def _configure(subtopologies: Sequence[Subtopology], existing: Mapping[str, int], metadata_hash: int) -> ConfiguredTopology:
    decided = _repartition_counts(subtopologies, existing)
    _enforce_copartitioning(subtopologies, existing, decided)
    counts = {**decided, **existing}
    task_counts: dict[str, int] = {}
    for one in subtopologies:
        if not input_topics(one):
            raise _invalid(f"No source topics found for subtopology {one.subtopology_id}")
        task_counts[one.subtopology_id] = max(counts[name] for name in input_topics(one))
        decided.update((topic.name, task_counts[one.subtopology_id]) for topic in one.state_changelog_topics)
    if sum(task_counts.values()) > TASKS_MAX:
        raise _invalid(f"The topology has {sum(task_counts.values())} tasks, but a streams group can have at most {TASKS_MAX}.")
    internal = {
        topic.name: InternalTopic(topic.name, topic.partitions or decided[topic.name], topic.replication_factor, topic.topic_configs)
        for one in subtopologies
        for topic in (*one.repartition_source_topics, *one.state_changelog_topics)
    }
    missing = []
    for name in in_hash_map_order(internal):
        expected = internal[name].partitions
        if name not in existing:
            missing.append(internal[name])
        elif existing[name] != expected:
            raise _IncorrectlyPartitioned(
                f"Existing topic {name} has different number of partitions: expected {expected}, found {existing[name]}"
            )
    detail = f"Internal topics are missing: {_summary([topic.name for topic in missing])}"
    return ConfiguredTopology(
        metadata_hash=metadata_hash,
        problem=(StatusCode.MISSING_INTERNAL_TOPICS, detail) if missing else None,
        task_counts=task_counts,
        partition_counts={**decided, **existing},
        missing_topics=missing,
    )


def _repartition_counts(subtopologies: Sequence[Subtopology], existing: Mapping[str, int]) -> dict[str, int]:
    """Propagate partition counts from the source topics to the repartition topics, one pass at a time."""
    counts = {topic.name: topic.partitions for one in subtopologies for topic in one.repartition_source_topics if topic.partitions}
    unresolved = [one for one in subtopologies if one.repartition_sink_topics]
    while unresolved:
        known_count = len(counts)
        waiting = []
        for one in unresolved:
            inputs = [counts[topic.name] for topic in one.repartition_source_topics if topic.name in counts]
            inputs += [existing[name] for name in one.source_topics]
            if inputs:
                count = max(inputs)
                for name in one.repartition_sink_topics:
                    counts.setdefault(name, count)
            elif any(name not in counts for name in one.repartition_sink_topics):
                waiting.append(one)
        if waiting and len(counts) == known_count:
            raise _invalid(
                "Failed to compute number of partitions for all repartition topics. "
                "There may be loops in the topology that cannot be resolved."
            )
        unresolved = waiting
    if any(topic.name not in counts for one in subtopologies for topic in one.repartition_source_topics):
        raise _invalid(
            "Failed to compute number of partitions for all repartition topics, "
            "because a repartition source topic is never used as a sink topic."
        )
    return counts


def _enforce_copartitioning(subtopologies: Sequence[Subtopology], existing: Mapping[str, int], decided: dict[str, int]) -> None:
    """Give the repartition topics of each copartition group the group's partition count, in `decided`."""
    repartition = {topic.name for one in subtopologies for topic in one.repartition_source_topics}
    fixed = {topic.name for one in subtopologies for topic in one.repartition_source_topics if topic.partitions}

    def counts_of(names: Iterable[str]) -> dict[str, int]:
        return {name: existing[name] if name in existing else decided[name] for name in sorted(names)}

    # A fixed topic keeps its count, or the topology is rejected.
    fixed_counts = set(counts_of(fixed).values())
    for one in subtopologies:
        for group in one.copartition_groups:
            names = {one.source_topics[index] for index in group.source_topics}
            names.update(one.repartition_source_topics[index].name for index in group.repartition_source_topics)
            if not names:
                continue
            internal = counts_of(names & repartition)
            count = _common_count(counts_of(names - repartition), internal, fixed_counts)
            for name, own_count in internal.items():
                if name in fixed and own_count != count:
                    raise _IncorrectlyPartitioned(
                        f"Number of partitions [{own_count}] of repartition topic [{name}] "
                        f"doesn't match number of partitions [{count}] of the source topic."
                    )
                decided[name] = count


def _common_count(external: Mapping[str, int], internal: Mapping[str, int], fixed_counts: Set[int]) -> int:
    """Return the partition count of a copartition group.

    Without external topics, Apache Kafka uses the fixed counts of the whole topology, including topics outside the group.
    """
    candidates = set(external.values()) or fixed_counts or {max(internal.values())}
    if len(candidates) > 1:
        listed = ", ".join(f"{name}={count}" for name, count in (external or internal).items())
        raise _IncorrectlyPartitioned(f"Following topics do not have the same number of partitions: [{{{listed}}}]")
    return next(iter(candidates))


def _summary(names: Sequence[str]) -> str:
    more = len(names) - TOPICS_IN_STATUS_MAX
    return ", ".join(names[:TOPICS_IN_STATUS_MAX]) + (f" and {more} additional topics" if more > 0 else "")


def _invalid(message: str) -> RequestRefused:
    return RequestRefused(ErrorCode.STREAMS_INVALID_TOPOLOGY, message)
