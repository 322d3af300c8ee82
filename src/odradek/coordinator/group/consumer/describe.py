"""ConsumerGroupDescribe: the group's epochs and each member's current and target assignment."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.base.steps import Steps
from odradek.coordinator.group.assignors.assignor import Partitions
from odradek.coordinator.group.consumer.group import ConsumerGroup
from odradek.coordinator.group.consumer.member import ConsumerMember
from odradek.metadata.image import MetadataImage
from odradek.protocol.messages.consumer_group_describe import (
    Assignment,
    ConsumerGroupDescribeResponse,
    DescribedGroup,
    Member,
    TopicPartitions,
)

CLASSIC_MEMBER = 0
CONSUMER_MEMBER = 1


def describe(group: ConsumerGroup, image: MetadataImage, default_assignor: str) -> Steps[ConsumerGroupDescribeResponse]:
    """Return the steps that describe the group as it is now."""
    described = DescribedGroup(
        group_id=group.group_id,
        group_state=group.state_name,
        group_epoch=group.epoch,
        assignment_epoch=group.target_epoch,
        assignor_name=group.preferred_assignor(group.members.values(), default_assignor),
    )
    return _with_members(described, [(member, group.target_of(member.member_id)) for member in group.members.values()], image)


def _with_members(
    described: DescribedGroup, members: list[tuple[ConsumerMember, Partitions]], image: MetadataImage
) -> Steps[ConsumerGroupDescribeResponse]:
    # Most members subscribe to the same topics, so sort each distinct set once.
    names_in_order = {names: sorted(names) for names in {member.topic_names for member, _ in members}}
    for member, target in members:
        described.members.append(_member(member, target, image, names_in_order[member.topic_names]))
        yield
    return ConsumerGroupDescribeResponse(groups=[described])


def not_found(group_id: str, *, is_of_another_kind: bool) -> DescribedGroup:
    """Build the entry for a missing or classic group. Clients fall back to DescribeGroups on this error."""
    reason = f"Group {group_id} is not a consumer group." if is_of_another_kind else f"Group {group_id} not found."
    return DescribedGroup(group_id=group_id, error_code=ErrorCode.GROUP_ID_NOT_FOUND, error_message=reason)


def _member(member: ConsumerMember, target: Partitions, image: MetadataImage, topic_names: list[str]) -> Member:
    has: dict[Uuid, set[int]] = {}
    for assigned in (member.assigned, member.pending_revocation):
        for topic, partitions in assigned.items():
            has.setdefault(topic, set()).update(partitions)
    return Member(
        member_id=member.member_id,
        instance_id=member.instance_id,
        rack_id=member.rack_id,
        member_epoch=member.epoch,
        client_id=member.client_id,
        client_host=member.client_host,
        subscribed_topic_names=topic_names,
        subscribed_topic_regex=member.topic_regex,
        assignment=_assignment(has, image),
        target_assignment=_assignment(target, image),
        member_type=CONSUMER_MEMBER if member.classic is None else CLASSIC_MEMBER,
    )


def _assignment(partitions: Mapping[Uuid, Iterable[int]], image: MetadataImage) -> Assignment:
    """Build an assignment, omitting deleted topics, whose names are unknown."""
    return Assignment(
        topic_partitions=[
            TopicPartitions(topic_id=topic, topic_name=image.topics.by_id[topic].name, partitions=sorted(indexes))
            for topic, indexes in sorted(partitions.items())
            if topic in image.topics.by_id
        ]
    )
