"""The `uniform` assignor: balances partition counts and is as sticky as the balance allows (`UniformAssignor`).

With homogeneous subscriptions each member gets a quota: counts differ by at most one, and no partition moves unnecessarily. With
heterogeneous subscriptions, unassigned partitions go to the least loaded subscriber, most constrained topics first. Partitions then move
from the most to the least loaded members until the balance stops improving.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence, Set
from heapq import heapify, heappop, heappush
from typing import Final, final

from odradek.base.identifiers import Uuid
from odradek.base.steps import Steps
from odradek.coordinator.group.assignors.assignor import AssignedMember, Partitions, frozen, has_one_subscription
from odradek.coordinator.group.assignors.subscribers import SharedTopics, shared_topics

# Maximum passes over all topics when subscriptions partly overlap. Each pass roughly halves the imbalance.
BALANCING_ROUNDS_MAX: Final = 16


def assign_uniformly(members: Sequence[AssignedMember], partition_counts: Mapping[Uuid, int]) -> Steps[dict[str, Partitions]]:
    """Return the target assignment by member id."""
    ordered = sorted(members, key=lambda member: member.member_id)
    if not ordered:
        return {}
    if has_one_subscription(ordered):
        return (yield from _assign_by_quota(ordered, partition_counts))
    return (yield from _Balancing(ordered, partition_counts).assigned())


def _assign_by_quota(members: Sequence[AssignedMember], partition_counts: Mapping[Uuid, int]) -> Steps[dict[str, Partitions]]:
    topics = sorted(members[0].topics)
    share, extra = divmod(sum(partition_counts[topic] for topic in topics), len(members))
    kept: dict[str, dict[Uuid, set[int]]] = {}
    taken: dict[Uuid, set[int]] = {topic: set() for topic in topics}
    missing: dict[str, int] = {}
    held: dict[str, list[tuple[Uuid, int]]] = {member.member_id: [] for member in members}
    for member in members:
        for partition in _in_order(member.before, partition_counts, members[0].topics):
            held[member.member_id].append(partition)
            yield
    # A member that has more than its share keeps one of the extra partitions, while any remain.
    for member in sorted(members, key=lambda it: (-len(held[it.member_id]), it.member_id)):
        has_extra = extra > 0 and len(held[member.member_id]) > share
        extra -= has_extra
        room = share + has_extra
        kept[member.member_id] = {}
        for topic, index in held[member.member_id]:
            if room > 0 and index not in taken[topic]:
                kept[member.member_id].setdefault(topic, set()).add(index)
                taken[topic].add(index)
                room -= 1
            yield
        missing[member.member_id] = room
    unassigned = ((topic, index) for topic in topics for index in range(partition_counts[topic]) if index not in taken[topic])
    for member in members:
        room = missing[member.member_id]
        if extra > 0 and room == 0 and sum(map(len, kept[member.member_id].values())) == share:
            extra -= 1
            room = 1
        elif extra > 0 and room > 0:
            extra -= 1
            room += 1
        for _ in range(room):
            topic, index = next(unassigned)
            kept[member.member_id].setdefault(topic, set()).add(index)
            yield
    assert next(unassigned, None) is None, "partitions were left unassigned"
    return (yield from frozen({member.member_id: kept[member.member_id] for member in members}))


def _in_order(partitions: Partitions, partition_counts: Mapping[Uuid, int], topics: Set[Uuid]) -> Iterator[tuple[Uuid, int]]:
    """The partitions of `topics` that still exist."""
    for topic in sorted(partitions):
        if topic in topics:
            for index in sorted(partitions[topic]):
                if index < partition_counts[topic]:
                    yield topic, index


@final
class _Balancing:
    """The working state of an assignment for heterogeneous subscriptions."""

    def __init__(self, members: Sequence[AssignedMember], partition_counts: Mapping[Uuid, int]) -> None:
        self._members = members
        self._partition_counts = partition_counts
        self._sizes = [0] * len(members)
        # The index of the member that owns each partition.
        self._owners: dict[tuple[Uuid, int], int] = {}
        # Most constrained first: many partitions for few subscribers leave the least choice.
        self._shared = sorted(shared_topics(members), key=self._scarcity)

    def _scarcity(self, shared: SharedTopics) -> tuple[float, int, Uuid]:
        count = sum(self._partition_counts[topic] for topic in shared.topics)
        return (-count / len(shared.subscribers), len(shared.subscribers), shared.topics[0])

    def _partitions(self, shared: SharedTopics) -> Iterator[tuple[Uuid, int]]:
        return ((topic, index) for topic in shared.topics for index in range(self._partition_counts[topic]))

    def assigned(self) -> Steps[dict[str, Partitions]]:
        yield from self._keep()
        for shared in self._shared:
            yield from self._assign_rest(shared)
        yield from self._balance()
        by_member: list[dict[Uuid, set[int]]] = [{} for _ in self._members]
        for (topic, index), owner in self._owners.items():
            by_member[owner].setdefault(topic, set()).add(index)
            yield
        return (yield from frozen({member.member_id: by_member[number] for number, member in enumerate(self._members)}))

    def _keep(self) -> Steps[None]:
        """Let each member keep its previous partitions of the topics that it still subscribes to."""
        for number, member in enumerate(self._members):
            for partition in _in_order(member.before, self._partition_counts, member.topics):
                if partition not in self._owners:
                    self._give(partition, number)
                yield

    def _assign_rest(self, shared: SharedTopics) -> Steps[None]:
        least = [(self._sizes[number], number) for number in shared.subscribers]
        heapify(least)
        for partition in self._partitions(shared):
            if partition not in self._owners:
                _, number = heappop(least)
                self._give(partition, number)
                heappush(least, (self._sizes[number], number))
            yield

    def _balance(self) -> Steps[None]:
        for _ in range(BALANCING_ROUNDS_MAX):
            moved = 0
            for shared in self._shared:
                if len(shared.subscribers) > 1:
                    moved += yield from self._balance_between(shared)
            if not moved:
                return

    def _balance_between(self, shared: SharedTopics) -> Steps[int]:
        """Move partitions between the subscribers of `shared` while the balance improves. Return the number moved."""
        owned: dict[int, list[tuple[Uuid, int]]] = {}
        for partition in self._partitions(shared):
            owned.setdefault(self._owners[partition], []).append(partition)
            yield
        least = [(self._sizes[number], number) for number in shared.subscribers]
        most = [(-self._sizes[number], number) for number in owned]
        heapify(least)
        heapify(most)
        moved = 0
        while most and least:
            yield
            size, giver = heappop(most)
            if -size != self._sizes[giver] or not owned[giver]:
                if owned[giver]:
                    heappush(most, (-self._sizes[giver], giver))
                continue
            while least[0][0] != self._sizes[least[0][1]]:
                _, number = heappop(least)
                heappush(least, (self._sizes[number], number))
            taker = least[0][1]
            if self._sizes[giver] - self._sizes[taker] <= 1:
                break
            partition = owned[giver].pop()
            self._sizes[giver] -= 1
            self._give(partition, taker)
            owned.setdefault(taker, []).append(partition)
            moved += 1
            if owned[giver]:
                heappush(most, (-self._sizes[giver], giver))
        return moved

    def _give(self, partition: tuple[Uuid, int], number: int) -> None:
        self._owners[partition] = number
        self._sizes[number] += 1
