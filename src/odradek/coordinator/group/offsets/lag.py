"""Consumer lag of a shard's groups, as far as this node can compute it (`ConsumerGroupCommand.getLag`).

Lag is the log end offset (for a consumer, the high watermark) minus the committed offset. Like Kafka's tool, it does not use the last
stable offset. Only the leader knows the log end offset, so lag is unknown if another node leads the partition or the topic is deleted.
Partitions without a committed offset are omitted, because the group's start position is unknown. Consumers treat a negative offset as none.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import final

from odradek.coordinator.group.group import Group
from odradek.coordinator.group.offsets.store import OffsetsByTopic

# Returns the log end offset for a topic and partition, or None if this node does not know it.
LogEndOffsetOf = Callable[[str, int], int | None]


@final
@dataclass(frozen=True, slots=True)
class CommittedPartition:
    """One partition that a group has committed an offset for. `log_end_offset` is None where this node does not know it."""

    topic: str
    partition: int
    committed_offset: int
    log_end_offset: int | None

    @property
    def lag(self) -> int | None:
        """Negative if the partition has lost records that the group has read."""
        return None if self.log_end_offset is None else self.log_end_offset - self.committed_offset


@final
@dataclass(frozen=True, slots=True)
class GroupLag:
    """The lag of a group, which may be empty. Partitions are sorted by topic and index."""

    group_id: str
    member_count: int
    partitions: tuple[CommittedPartition, ...]


def group_lag(group: Group, offsets: OffsetsByTopic, log_end_offset_of: LogEndOffsetOf) -> GroupLag:
    return GroupLag(group.group_id, len(group.members), tuple(_partitions(offsets, log_end_offset_of)))


def _partitions(offsets: OffsetsByTopic, log_end_offset_of: LogEndOffsetOf) -> Iterator[CommittedPartition]:
    for topic in sorted(offsets):
        for index, committed in sorted(offsets[topic].items()):
            if committed.offset >= 0:
                yield CommittedPartition(topic, index, committed.offset, log_end_offset_of(topic, index))
