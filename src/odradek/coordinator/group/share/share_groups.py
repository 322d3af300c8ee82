"""The share groups of one group coordinator shard (KIP-932). This is the entry point of the package, and implements `GroupType`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import cast, final

from odradek.coordinator.group.group import Group
from odradek.coordinator.group.shard_parts import ShardParts
from odradek.coordinator.group.share import assignor
from odradek.coordinator.group.share.group import ShareGroup, ShareGroupKey, ShareMember
from odradek.coordinator.group.share.heartbeat import ShareHeartbeat
from odradek.coordinator.group.share.records import listed
from odradek.coordinator.group.share.state_changes import StateChanges, find_group
from odradek.coordinator.shard import Moment, Outcome, Payload, Refusal, Ticket
from odradek.metadata.delta import MetadataDelta
from odradek.protocol.internal_records.group import ShareGroupMetadataKey
from odradek.protocol.message import Message
from odradek.protocol.messages.share_group_describe import Assignment, DescribedGroup, Member, TopicPartitions


@final
class ShareGroups:
    """`heartbeat` handles membership, and `changes` the state in the share coordinator."""

    def __init__(self, parts: ShardParts) -> None:
        self._parts = parts
        self.changes = StateChanges(parts)
        self.heartbeat = ShareHeartbeat(parts, self.changes)

    def describe(self, ticket: Ticket, group_id: str) -> Outcome:
        """Respond with a `Payload` of a `DescribedGroup`."""
        group = find_group(self._parts, group_id)
        if isinstance(group, Refusal):
            return Outcome.respond(ticket, Payload(DescribedGroup(group.code, group.message, group_id)))
        described = DescribedGroup(
            group_id=group_id,
            group_state=group.state_name,
            group_epoch=group.epoch,
            assignment_epoch=group.target_epoch,
            assignor_name=assignor.NAME,
            members=[self._describe_member(member) for member in group.members.values()],
        )
        return Outcome.respond(ticket, Payload(described))

    def _describe_member(self, member: ShareMember) -> Member:
        topics = self._parts.image().topics.by_id
        assigned = [TopicPartitions(topic, topics[topic].name, indexes) for topic, indexes in listed(member.assigned) if topic in topics]
        return Member(
            member_id=member.member_id,
            rack_id=member.rack_id,
            member_epoch=member.epoch,
            client_id=member.client_id,
            client_host=member.client_host,
            subscribed_topic_names=sorted(member.topic_names),
            assignment=Assignment(assigned),
        )

    def initialized_partitions(self, ticket: Ticket, group_id: str) -> Outcome:
        """Respond with a `Payload` of the `Partitions` that have state. An unknown group has none."""
        group = self._parts.groups.get(group_id)
        return Outcome.respond(ticket, Payload(group.state_partitions.initialized if isinstance(group, ShareGroup) else {}))

    # GroupType

    def replay(self, key: Message, value: Message | None, offset: int) -> None:
        """The first record that is not a tombstone creates the group."""
        record_key = cast(ShareGroupKey, key)
        group = self._parts.groups.get(record_key.group_id)
        if not isinstance(group, ShareGroup):
            if value is None:
                return
            group = ShareGroup(record_key.group_id)
            self._parts.groups.put(group)
        if value is None and isinstance(key, ShareGroupMetadataKey):
            self._parts.remove(group.group_id, offset)
        else:
            group.replay(record_key, value)

    def on_loaded(self, now: Moment) -> None:
        for group in self._groups():
            for member_id in group.members:
                self.heartbeat.keep_alive(group.group_id, member_id, now)
        # Topics may have been deleted while the shard had no coordinator.
        self._parts.deadlines.set("share topics", now.monotonic_ms, lambda _: self._drop_deleted_topics())

    def on_metadata_update(self, delta: MetadataDelta, now: Moment) -> Iterator[Outcome]:
        """Make the next heartbeat of each group check its topics."""
        if delta.topics.changed_topics or delta.topics.deleted_topics:
            for group in self._groups():
                group.is_settled = False
        if delta.topics.deleted_topics:
            yield self._drop_deleted_topics()

    def forget(self, group: Group) -> None:
        self.changes.forget(group.group_id)

    def _drop_deleted_topics(self) -> Outcome:
        return Outcome([record for group in self._groups() for record in self.changes.drop_deleted_topics(group)], is_atomic=False)

    def _groups(self) -> Iterator[ShareGroup]:
        return (group for group in self._parts.groups if isinstance(group, ShareGroup))
