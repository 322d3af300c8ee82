"""Decides where the retry of a worker's dead letter is written, and who else receives it there."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import final

from odradek.base.errors import ExplainedError
from odradek.base.identifiers import TopicPartition
from odradek.base.share_dlq_names import RETRY_ROLE, companion_name
from odradek.client.connection.core.cluster import TopicDescription


@final
@dataclass(frozen=True, slots=True)
class GroupTopics:
    """The topics to which a group's members subscribe, and those for which it has offsets."""

    subscribed: frozenset[str] = frozenset()
    committed: frozenset[str] = frozenset()


@final
@dataclass(frozen=True, slots=True)
class RetryRoute:
    """The route for the dead letters that `group_id` has in `dlq_topic`. `groups` are all groups that the user may describe."""

    dlq_topic: str
    group_id: str
    groups: Mapping[str, GroupTopics]

    @property
    def retry_topic(self) -> str:
        """A group that also subscribes to this topic gets its retries there."""
        return companion_name(self.dlq_topic, RETRY_ROLE)

    @property
    def _inputs(self) -> frozenset[str]:
        """Committed offsets outlive a subscription, so they count only while the group has no members."""
        group = self.groups.get(self.group_id, GroupTopics())
        return group.subscribed or group.committed

    def target(self, origin_topic: str) -> str:
        return self.retry_topic if self.retry_topic in self._inputs else origin_topic

    def other_readers(self, targets: Collection[str]) -> list[str]:
        """The groups that would receive the records a second time."""
        others = {name: group.subscribed | group.committed for name, group in self.groups.items() if name != self.group_id}
        return sorted(name for name, topics in others.items() if not topics.isdisjoint(targets))

    def check(self, origins: Collection[TopicPartition], topics: Mapping[str, TopicDescription]) -> None:
        """Raise ExplainedError unless the group would receive the retries. Forged headers must not direct records to other topics."""
        for origin in sorted(origins):
            target = self.target(origin.topic)
            if target not in topics or not topics[target].partitions:
                raise ExplainedError(f"the topic {target} does not exist", help_line="nothing was retried")
            if target not in self._inputs:
                raise ExplainedError(f"the group {self.group_id} does not read {target}", help_line="nothing was retried; start its worker")
            if target == origin.topic and origin.partition not in topics[target].partitions:
                raise ExplainedError(f"the partition {origin} does not exist", help_line="nothing was retried")
