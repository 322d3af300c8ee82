"""Groups topics by their set of subscribers.

A thousand members that subscribe to ten thousand topics make ten million pairs, but they have only one distinct subscription, or two during
a rolling change.
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.base.identifiers import Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.coordinator.group.assignors.assignor import AssignedMember


@dataclass(frozen=True, slots=True)
class SharedTopics:
    """Sorted topics that have the same subscribers, and the sorted indexes of those members."""

    topics: Sequence[Uuid]
    subscribers: Sequence[int]


def shared_topics(members: Sequence[AssignedMember]) -> list[SharedTopics]:
    """Group the subscribed topics by their subscribers. Each topic appears once."""
    numbers_by_subscription: dict[frozenset[Uuid], list[int]] = {}
    for number, member in enumerate(members):
        numbers_by_subscription.setdefault(member.topics, []).append(number)
    subscriptions_by_topic: dict[Uuid, list[int]] = {}
    for subscription, topics in enumerate(numbers_by_subscription):
        for topic in topics:
            subscriptions_by_topic.setdefault(topic, []).append(subscription)
    topics_by_subscriptions: dict[tuple[int, ...], list[Uuid]] = {}
    for topic in sorted(subscriptions_by_topic):
        topics_by_subscriptions.setdefault(tuple(subscriptions_by_topic[topic]), []).append(topic)
    numbers = list(numbers_by_subscription.values())
    return [
        SharedTopics(topics, sorted(number for subscription in subscriptions for number in numbers[subscription]))
        for subscriptions, topics in topics_by_subscriptions.items()
    ]
