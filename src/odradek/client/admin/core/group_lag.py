"""Computes a group's lag for each partition (`ConsumerGroupCommand.collectGroupsOffsets`).

Lag is the log end offset, which for a consumer is the high watermark, minus the committed offset. It is a distance in offsets, so records
of open transactions and markers count. It is unknown if no offset is committed, or if the topic was deleted or has no leader.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.client.admin.core.group_description import GroupDescription, MemberDescription
from odradek.client.admin.core.offset_calls import Committed

_NAMED_MAX: Final = 5

HEARTBEAT_GROUP_SUFFIX: Final = ".source-heartbeat"
VIEW_HEARTBEAT_GROUP_SUFFIX: Final = ".view-heartbeat"


@final
@dataclass(frozen=True, slots=True)
class PartitionLag:
    """One partition of a group, and the member that reads it. None where there is none, or it is unknown."""

    partition: TopicPartition
    committed: Committed | None
    log_end_offset: int | None
    member: MemberDescription | None
    # In a share group, `committed` is the start offset, and this many records after it are already complete.
    completed_count: int = 0
    # The records that a share group has archived without a dead letter queue.
    skipped_count: int | None = None

    @property
    def lag(self) -> int | None:
        """Negative where the partition has lost records that the group has read."""
        if self.committed is None or self.log_end_offset is None:
            return None
        return self.log_end_offset - self.committed.offset - self.completed_count


def is_heartbeat_group(group_id: str) -> bool:
    """Such a group consumes nothing. Its offsets are the times of the heartbeats of a source connector or a view."""
    return group_id.endswith((HEARTBEAT_GROUP_SUFFIX, VIEW_HEARTBEAT_GROUP_SUFFIX))


def partitions_of(group: GroupDescription | None, committed: Iterable[TopicPartition]) -> set[TopicPartition]:
    """Every partition that is assigned to a member or has a committed offset."""
    assigned = {partition for member in group.members for partition in member.assignment} if group is not None else set()
    return assigned | set(committed)


def partition_lags(
    group: GroupDescription, committed: Mapping[TopicPartition, Committed], log_end_offsets: Mapping[TopicPartition, int]
) -> list[PartitionLag]:
    """One row for each partition that is assigned or has a committed offset, sorted by topic and partition."""
    if is_heartbeat_group(group.group_id):
        return []
    rows = [
        PartitionLag(partition, committed.get(partition), log_end_offsets.get(partition), member)
        for member in group.members
        for partition in member.assignment
    ]
    assigned = {row.partition for row in rows}
    rows += [PartitionLag(one, committed[one], log_end_offsets.get(one), None) for one in committed if one not in assigned]
    return sorted(rows, key=lambda row: (row.partition, row.member.member_id if row.member is not None else ""))


def total_lag(lags: Iterable[int | None]) -> int | None:
    """The sum of the known lags; None where none is known."""
    known = [lag for lag in lags if lag is not None]
    return sum(known) if known else None


def omission_notes(omitted: Mapping[str, Sequence[TopicPartition]]) -> list[str]:
    """A note for each group whose total lag omits partitions."""
    notes = []
    for group, partitions in omitted.items():
        if partitions:
            more = f" and {len(partitions) - _NAMED_MAX:,} more" if len(partitions) > _NAMED_MAX else ""
            named = ", ".join(map(str, partitions[:_NAMED_MAX]))
            notes.append(f"note: the lag of {group} omits partitions without a committed offset or a leader: {named}{more}")
    return notes
