"""Converts subscriptions and assignments to and from the bytes that JoinGroup and SyncGroup carry (`ConsumerProtocol.java`)."""

from __future__ import annotations

from collections.abc import Collection
from itertools import groupby
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.partition_assignor import Assignment, Subscriber
from odradek.coordinator.group.classic.consumer_metadata import assignment_of, encode_assignment, subscription_of
from odradek.protocol.internal_records.consumer_protocol import (
    ConsumerProtocolAssignment,
    ConsumerProtocolAssignmentTopicPartition,
    ConsumerProtocolSubscription,
    ConsumerProtocolSubscriptionTopicPartition,
)

PROTOCOL_TYPE: Final = "consumer"
# Each version extends the previous one, so older clients read the fields that they know.
SUBSCRIPTION_VERSION: Final = 3
ASSIGNMENT_VERSION: Final = 1


def subscriber_as_bytes(subscriber: Subscriber) -> bytes:
    """The metadata of one protocol in a JoinGroup request."""
    subscription = ConsumerProtocolSubscription(
        topics=sorted(subscriber.topics),
        user_data=subscriber.user_data,
        owned_partitions=[
            ConsumerProtocolSubscriptionTopicPartition(topic=topic, partitions=indexes) for topic, indexes in by_topic(subscriber.owned)
        ],
        generation_id=subscriber.generation,
        rack_id=subscriber.rack,
    )
    metadata = bytearray(SUBSCRIPTION_VERSION.to_bytes(2, "big"))
    subscription.encode(metadata, SUBSCRIPTION_VERSION)
    return bytes(metadata)


def subscriber_from(member_id: str, instance_id: str | None, metadata: bytes) -> Subscriber:
    """A member of a JoinGroup response. Raises ProtocolViolation if the metadata is not a subscription."""
    found = subscription_of(metadata)
    owned = frozenset(TopicPartition(topic.topic, index) for topic in found.owned_partitions for index in topic.partitions)
    return Subscriber(member_id, instance_id, frozenset(found.topics), owned, found.generation_id, found.user_data, found.rack_id)


def assignment_as_bytes(assignment: Assignment) -> bytes:
    """The assignment of one member in a SyncGroup request."""
    topics = [ConsumerProtocolAssignmentTopicPartition(topic=topic, partitions=found) for topic, found in by_topic(assignment.partitions)]
    return encode_assignment(ConsumerProtocolAssignment(assigned_partitions=topics, user_data=assignment.user_data), ASSIGNMENT_VERSION)


def assignment_from(data: bytes) -> Assignment:
    """The assignment of a SyncGroup response. Raises ProtocolViolation if the bytes are not an assignment."""
    if not data:
        return Assignment()
    found = assignment_of(data)
    partitions = frozenset(TopicPartition(topic.topic, index) for topic in found.assigned_partitions for index in topic.partitions)
    return Assignment(partitions, found.user_data)


def by_topic(partitions: Collection[TopicPartition]) -> list[tuple[str, list[int]]]:
    """The partition numbers of each topic, sorted."""
    return [(topic, [one.partition for one in found]) for topic, found in groupby(sorted(partitions), key=lambda one: one.topic)]
