"""The reassignment of one partition: what every plan consists of."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import final

from odradek.base.identifiers import TopicPartition

# The replicas of each partition, with the preferred leader first.
ReplicaIds = Mapping[TopicPartition, tuple[int, ...]]


@final
@dataclass(frozen=True, slots=True)
class Move:
    """A partition that gets other replicas, or the same replicas in another order."""

    partition: TopicPartition
    before: tuple[int, ...]
    after: tuple[int, ...]
    # Why the planner chose this move, for display.
    reason: str = field(default="", compare=False)
    # The number of target replicas of the reassignment that was in progress when this move was planned, if there was one.
    ongoing_factor: int | None = field(default=None, compare=False)

    @property
    def assumed_factor(self) -> int:
        """The replication factor that the plan is based on. As in the controller, an ongoing reassignment counts with its targets."""
        return self.ongoing_factor or len(self.before)

    @property
    def added_ids(self) -> tuple[int, ...]:
        """The brokers that have to copy the partition."""
        return tuple(broker_id for broker_id in self.after if broker_id not in self.before)

    @property
    def removed_ids(self) -> tuple[int, ...]:
        """The brokers that delete their replica when the move finishes."""
        return tuple(broker_id for broker_id in self.before if broker_id not in self.after)


@final
@dataclass(frozen=True, slots=True)
class DiskMove:
    """A replica that moves to another log directory of its broker (KIP-113)."""

    partition: TopicPartition
    broker_id: int
    source: str
    target: str
    size_bytes: int
    reason: str = field(default="", compare=False)


def partitions_matching(replicas: ReplicaIds, patterns: Collection[str]) -> set[TopicPartition]:
    """The partitions whose topic matches one of the shell-style `patterns`."""
    topics = {partition.topic for partition in replicas}
    matching = {topic for topic in topics if any(fnmatchcase(topic, pattern) for pattern in patterns)}
    return {partition for partition in replicas if partition.topic in matching}
