"""The `range` assignor: each member gets a contiguous range of each topic's partitions (`RangeAssignor.java`).

Topics with the same partition count and subscribers are co-partitioned, as joins require. Static members are ordered first, by instance id,
so they keep their ranges across restarts.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise

from odradek.base.identifiers import Uuid
from odradek.base.steps import Steps
from odradek.coordinator.group.assignors.assignor import AssignedMember, Partitions
from odradek.coordinator.group.assignors.subscribers import shared_topics


def assign_ranges(members: Sequence[AssignedMember], partition_counts: Mapping[Uuid, int]) -> Steps[dict[str, Partitions]]:
    """Return the target assignment by member id."""
    ordered = sorted(members, key=_order)
    assigned: dict[str, dict[Uuid, frozenset[int]]] = {member.member_id: {} for member in ordered}
    for shared in shared_topics(ordered):
        subscribers = [assigned[ordered[number].member_id] for number in shared.subscribers]
        runs_by_count: dict[int, list[frozenset[int]]] = {}
        for topic in shared.topics:
            count = partition_counts[topic]
            if count not in runs_by_count:
                runs_by_count[count] = _runs(count, len(subscribers))
            for subscriber, run in zip(subscribers, runs_by_count[count], strict=False):
                subscriber[topic] = run
                yield
    return dict(assigned)


def _runs(partition_count: int, subscriber_count: int) -> list[frozenset[int]]:
    """Return the non-empty ranges in subscriber order. Any remaining subscribers get no partitions."""
    share, extra = divmod(partition_count, subscriber_count)
    starts = [number * share + min(number, extra) for number in range(subscriber_count + 1)]
    return [frozenset(range(start, end)) for start, end in pairwise(starts) if start < end]


def _order(member: AssignedMember) -> tuple[bool, str]:
    return (member.instance_id is None, member.instance_id if member.instance_id is not None else member.member_id)
