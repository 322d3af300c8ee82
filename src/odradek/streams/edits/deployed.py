"""What the cluster shows of an application's state: its topics, and the values that its tasks have committed with their offsets."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.services.core.offset_values import is_position_topic, value_name
from odradek.streams.edits.manifest import Manifest, Recorded, manifest_key, read_manifests
from odradek.streams.stores.signatures import signature_name
from odradek.streams.topology.nodes import SourceNode

# Is among the committed values while `odradek streams rebuild` deletes the state.
REBUILDING: Final = "rebuilding"
# The kind of value that marks an input topic whose offsets disappeared while its state remained.
LOST_INPUT: Final = "lost"
# The kind of value that has the partition count of a store without a changelog.
UNLOGGED_PARTITIONS: Final = "tasks"


@dataclass(frozen=True, kw_only=True)
class Deployed:
    """`ends` has the log end offsets of the topics that are named like the application's internal topics."""

    application_id: str
    partition_counts: Mapping[str, int]
    offsets: Mapping[TopicPartition, int] = field(default_factory=dict)
    values: Mapping[TopicPartition, Mapping[str, int]] = field(default_factory=dict)
    ends: Mapping[TopicPartition, int] = field(default_factory=dict)
    # The topics that are known to have been created again since the application read them.
    recreated: Collection[str] = ()

    @cached_property
    def manifests(self) -> dict[TopicPartition, dict[str, Recorded]]:
        return {partition: read_manifests(values) for partition, values in self.values.items()}

    @cached_property
    def committed_topics(self) -> set[str]:
        return {partition.topic for partition in self.offsets}

    @property
    def is_rebuilding(self) -> bool:
        return any(REBUILDING in values for values in self.values.values())

    def partitions_with(self, name: str) -> list[TopicPartition]:
        """The input partitions whose tasks have committed a store or a repartition topic."""
        signature, key = signature_name(name), manifest_key(name)
        return sorted(partition for partition, values in self.values.items() if signature in values or key in self.manifests[partition])

    def manifests_of(self, name: str, partitions: Iterable[TopicPartition]) -> list[Manifest]:
        """The latest manifest of each task, without duplicates, the newest first. Tasks differ if a version has run only briefly."""
        key = manifest_key(name)
        recorded = [(partition.partition, self.manifests[partition][key]) for partition in partitions if key in self.manifests[partition]]
        by_task: dict[int, Manifest] = {}
        for task, (_, manifest) in sorted(recorded, key=lambda item: -item[1].generation):
            by_task.setdefault(task, manifest)
        return list(dict.fromkeys(by_task.values()))

    def changelog(self, store: str) -> str:
        return f"{self.application_id}-{store}-changelog"

    def store_partition_count(self, store: str) -> int | None:
        name = value_name(UNLOGGED_PARTITIONS, store)
        recorded = max((values[name] for values in self.values.values() if name in values), default=None)
        return self.partition_counts.get(self.changelog(store), recorded)

    def internal_names(self, suffixes: str | tuple[str, ...]) -> list[str]:
        """The names of the existing topics with this ending, without the application id. Some can be another application's."""
        prefix = f"{self.application_id}-"
        names = (name for name in self.partition_counts if not is_position_topic(name))
        return sorted(name.removeprefix(prefix) for name in names if name.startswith(prefix) and name.endswith(suffixes))

    def has_records(self, topic: str) -> bool:
        return any(self.ends.get(TopicPartition(topic, index)) for index in range(self.partition_counts.get(topic, 0)))

    def unprocessed(self, topic: str) -> int:
        partitions = [TopicPartition(topic, index) for index in range(self.partition_counts.get(topic, 0))]
        return sum(max(self.ends.get(partition, 0) - self.offsets.get(partition, 0), 0) for partition in partitions)

    def topics_of(self, sources: Collection[SourceNode]) -> set[str]:
        """The input topics that these sources read."""
        patterns = [source.pattern for source in sources if source.pattern is not None]
        matching = {name for name in self.partition_counts if any(pattern.fullmatch(name) for pattern in patterns)}
        matching = {name for name in matching if not is_position_topic(name)}
        return matching.union(*(source.topics for source in sources))
