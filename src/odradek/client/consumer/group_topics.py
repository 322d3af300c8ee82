"""Decides which topics a consumer needs metadata for: those it reads, those it subscribes to, and, as group leader, those of the group."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client.connection.missing_topics import MissingTopics
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.connection.topic_leaders import TopicLeaders
from odradek.client.consumer.core.positions import Positions
from odradek.client.consumer.core.subscription import Subscription
from odradek.client.errors import BrokerError, ClientError

# Waiting does not help with these errors, unlike with a topic that does not exist yet.
_REASONS: Final[Mapping[int, str]] = {
    ErrorCode.INVALID_TOPIC_EXCEPTION: "is not a valid topic name",
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: "is a topic that this user is not authorized to read",
}


@final
class WatchedTopics:
    """Implements `core.subscription.GroupTopics`."""

    def __init__(self, positions: Positions, leaders: TopicLeaders, requester: Requester, timeout_s: float) -> None:
        self.subscription: Subscription | None = None
        self._positions = positions
        self._leaders = leaders
        self._requester = requester
        self._timeout_s = timeout_s
        self._of_group: frozenset[str] = frozenset()
        self._is_error_due = False
        self._missing = MissingTopics()

    def subscribe(self, subscription: Subscription | None) -> None:
        """Replace the subscription, or drop it for None."""
        self.subscription = subscription
        self._leaders.follows_all = False
        if subscription is None:
            self._of_group = frozenset()
        elif subscription.pattern is not None:
            self._leaders.follow_all()
        self.update()

    def update(self) -> None:
        """Stop refreshing the topics that are no longer needed, and start with new ones."""
        if not self._leaders.follows_all:
            subscribed = self.subscription.names if self.subscription is not None else ()
            self._leaders.use_only(sorted({*subscribed, *self._of_group, *(partition.topic for partition in self._positions)}))

    def find_error(self) -> bool:
        """Called after each metadata refresh. Return whether the next poll has to raise."""
        self._is_error_due = self._error() is not None
        return self._is_error_due

    def warn_of_missing(self) -> None:
        names = self.subscription.names if self.subscription is not None else ()
        self._missing.warn(names, self._leaders)

    def raise_error(self) -> None:
        """Raise, once per metadata refresh, if a subscribed topic is invalid or denied, or the credentials are rejected."""
        if self._is_error_due:
            self._is_error_due = False
            if (error := self._error()) is not None:
                raise error

    def _error(self) -> ClientError | None:
        # A group member reports this itself.
        if self.subscription is None:
            return self._leaders.rejection
        for name in self.subscription.names:
            if (code := self._leaders.error_of(name)) in _REASONS:
                return BrokerError(code, f"{name!r} {_REASONS[code]}")
        return None

    async def watch(self, topics: Collection[str]) -> dict[str, int]:
        """Start watching these topics instead of the previous ones; return the current partition counts of those that exist."""
        if not topics:
            return {}
        cluster = await self._requester.cluster(sorted(topics), Deadline.after(self._timeout_s))
        self._of_group = frozenset(topics)
        self.update()
        counts = {name: len(topic.partitions) for name, topic in cluster.topics.items() if topic.error_code == ErrorCode.NONE}
        if self.have_changed(counts):
            # One of the two responses is outdated. The next refresh decides, and triggers a rebalance if it was this one.
            self._leaders.doubt(topics)
        return counts

    def have_changed(self, partition_counts: Mapping[str, int]) -> bool:
        """Whether the latest metadata contradicts these counts. A topic that no refresh has covered yet contradicts nothing."""
        known = self._leaders.partition_counts()
        return any(
            known.get(name) != partition_counts.get(name)
            for name in self._of_group
            if name in known or self._leaders.error_of(name) != ErrorCode.NONE
        )
