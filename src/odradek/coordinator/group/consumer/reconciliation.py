"""Moves a member toward its target assignment, one step per heartbeat (`CurrentAssignmentBuilder.java`, KIP-848).

The member first revokes the partitions that are not in its target, and stays in its epoch until it acknowledges the revocation. It then
moves to the target epoch and gets all free partitions. It gets the rest as other members release them, so no partition ever has two owners.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from dataclasses import dataclass
from typing import final

from odradek.base.identifiers import Uuid
from odradek.coordinator.group.assignors.assignor import Partitions
from odradek.coordinator.group.consumer.member import NOTHING, AssignedPartitions, ConsumerMember, MemberState

# The partitions that a member reports as owned, by topic id.
OwnedPartitions = dict[Uuid, Set[int]]


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Reconciliation:
    """The inputs of a step. `is_owned(topic, partition)` returns whether a partition is assigned or pending revocation."""

    target_epoch: int
    target: Partitions
    subscribed_topics: Set[Uuid]
    has_subscription_changed: bool
    owned: OwnedPartitions | None
    is_owned: Callable[[Uuid, int], bool]


def next_step(member: ConsumerMember, by: Reconciliation) -> ConsumerMember | None:
    """Return the member after one step (unchanged if there is none), or None if it must drop all partitions and rejoin."""
    if member.state is MemberState.UNKNOWN:
        if by.owned is None or any(by.owned.values()):
            return None
        return _towards_target(member, by, epoch=by.target_epoch)
    if member.state is MemberState.UNRELEASED_PARTITIONS:
        return _towards_target(member, by)
    if member.state is MemberState.UNREVOKED_PARTITIONS and not _still_has(member.pending_revocation, by.owned):
        return _towards_target(member, by)
    if member.state is MemberState.STABLE and member.epoch != by.target_epoch:
        return _towards_target(member, by)
    return _without_unsubscribed(member, by) if by.has_subscription_changed else member


def _still_has(partitions: AssignedPartitions, owned: OwnedPartitions | None) -> bool:
    """Whether the member may still own any of `partitions`. True if it did not report its partitions."""
    if owned is None:
        return True
    return any(index in partitions.get(topic, ()) for topic, indexes in owned.items() for index in indexes)


def _without_unsubscribed(member: ConsumerMember, by: Reconciliation) -> ConsumerMember:
    """Immediately revoke the partitions of topics that the member no longer subscribes to, regardless of its target."""
    leaving = {topic: partitions for topic, partitions in member.assigned.items() if topic not in by.subscribed_topics}
    if not leaving:
        return member
    staying = {topic: partitions for topic, partitions in member.assigned.items() if topic in by.subscribed_topics}
    pending = {topic: dict(partitions) for topic, partitions in member.pending_revocation.items()}
    for topic, partitions in leaving.items():
        pending.setdefault(topic, {}).update(partitions)
    if _still_has(pending, by.owned):
        return member.with_assignment(member.epoch, MemberState.UNREVOKED_PARTITIONS, staying, pending)
    return member.with_assignment(member.epoch, member.state, staying, member.pending_revocation)


def _towards_target(member: ConsumerMember, by: Reconciliation, *, epoch: int | None = None) -> ConsumerMember:
    kept: dict[Uuid, dict[int, int]] = {}
    revoked: dict[Uuid, dict[int, int]] = {}
    is_waiting = False
    free: list[tuple[Uuid, int]] = []
    for topic in sorted({*by.target, *member.assigned}):
        target = by.target.get(topic, frozenset()) if topic in by.subscribed_topics else frozenset()
        before = member.assigned.get(topic, {})
        for index, assigned_epoch in before.items():
            (kept if index in target else revoked).setdefault(topic, {})[index] = assigned_epoch
        own_pending = member.pending_revocation.get(topic, {})
        for index in sorted(target - before.keys()):
            if by.is_owned(topic, index) and index not in own_pending:
                is_waiting = True
            else:
                free.append((topic, index))
    if revoked and _still_has(revoked, by.owned):
        return member.with_assignment(member.epoch if epoch is None else epoch, MemberState.UNREVOKED_PARTITIONS, kept, revoked)
    for topic, index in free:
        kept.setdefault(topic, {})[index] = by.target_epoch
    state = MemberState.UNRELEASED_PARTITIONS if is_waiting else MemberState.STABLE
    return member.with_assignment(by.target_epoch, state, kept, NOTHING)
