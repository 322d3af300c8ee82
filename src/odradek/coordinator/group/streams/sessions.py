"""Timeouts and removal of streams group members. A member is fenced when its session expires or it does not revoke tasks in time."""

from __future__ import annotations

from typing import final

from odradek.coordinator.group.assignment_interval import NEVER_ASSIGNED
from odradek.coordinator.group.shard_parts import ShardParts
from odradek.coordinator.group.streams import records as streams_records
from odradek.coordinator.group.streams.group import StreamsGroup
from odradek.coordinator.group.streams.member import MemberState, StreamsMember
from odradek.coordinator.shard import Moment, Outcome


@final
class StreamsSessions:
    """The deadlines of a shard's streams group members."""

    def __init__(self, parts: ShardParts) -> None:
        self._groups = parts.groups
        self._deadlines = parts.deadlines

    def keep_alive(self, group_id: str, member_id: str, timeout_ms: int, now: Moment) -> None:
        """Restart the member's session timeout."""
        self._deadlines.set(
            ("streams session", group_id, member_id), now.monotonic_ms + timeout_ms, lambda _: self._fence(group_id, member_id)
        )

    def watch_revocation(self, group_id: str, member: StreamsMember, now: Moment) -> None:
        """Start the rebalance timeout if the member must revoke tasks, and cancel it otherwise."""
        member_id, epoch = member.member_id, member.epoch
        name = ("streams revocation", group_id, member_id)
        if member.state is MemberState.UNREVOKED_TASKS:
            at_ms = now.monotonic_ms + member.metadata.rebalance_timeout_ms
            self._deadlines.set(name, at_ms, lambda _: self._fence(group_id, member_id, revoking_in_epoch=epoch))
        else:
            self._deadlines.cancel(name)

    def forget(self, group_id: str, member_id: str) -> None:
        for subject in ("streams session", "streams revocation"):
            self._deadlines.cancel((subject, group_id, member_id))

    def remove(self, group: StreamsGroup, member_id: str) -> Outcome:
        """Remove a member and bump the group epoch."""
        self.forget(group.group_id, member_id)
        epoch = group.epoch + 1
        bump = streams_records.group_epoch(
            group.group_id, epoch, group.metadata_hash, group.validated_topology_epoch, group.assignment_configs, group.description_epochs
        )
        records = [*streams_records.member_tombstones(group.group_id, member_id), bump]
        if len(group.members) == 1:
            # An empty group is fully assigned, and the assignment interval does not delay its next member.
            records.append(streams_records.target_epoch(group.group_id, epoch, NEVER_ASSIGNED))
        return Outcome(records)

    def _fence(self, group_id: str, member_id: str, revoking_in_epoch: int | None = None) -> Outcome:
        group = self._groups.get(group_id)
        if not isinstance(group, StreamsGroup) or member_id not in group.members:
            return Outcome()
        member = group.members[member_id]
        if revoking_in_epoch is not None and (member.epoch, member.state) != (revoking_in_epoch, MemberState.UNREVOKED_TASKS):
            return Outcome()
        return self.remove(group, member_id)
