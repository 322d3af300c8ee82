"""How a consumer shares partitions with others: what it subscribes to, and its place in the group."""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence

from odradek.base.errors import Misuse
from odradek.client.connection.requester import Requester
from odradek.client.connection.topic_leaders import TopicLeaders
from odradek.client.consumer.classic_member import ClassicMember, MemberSettings
from odradek.client.consumer.consumer_member import ConsumerMember
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.subscription import OnPartitions, Subscription, counts_of
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.client.consumer.rebalancing import ConsumerRebalancing
from odradek.client.runtime.client_tasks import ClientTasks
from odradek.config.client import consumer_settings as setting
from odradek.config.settings import Settings


class PartitionSharing(ABC):
    """What `Consumer` is to those who are not alone."""

    _settings: Settings
    _group_id: str | None
    _strategies: Sequence[str]
    _group_requester: Requester
    _leaders: TopicLeaders
    _rebalancing: ConsumerRebalancing
    _tasks: ClientTasks
    _timeout_s: float
    # None until somebody subscribes.
    _member: ClassicMember | ConsumerMember | None
    _subscription: Subscription | None

    @abstractmethod
    def _check_open(self) -> None:
        """Raises Misuse where the consumer is not open."""

    @abstractmethod
    def _is_alive(self) -> bool:
        """Whether somebody still asks for records."""

    async def subscribe(
        self,
        topics: str | Iterable[str] | re.Pattern[str],
        *,
        on_assigned: OnPartitions | None = None,
        on_revoked: OnPartitions | None = None,
        on_lost: OnPartitions | None = None,
    ) -> None:
        """Share the partitions of these topics, or of those whose whole names match an expression, with the others of the group.

        The callbacks get the partitions that come, that go to others, and that others may have already; they may be coroutines.

        >>> await consumer.subscribe(["orders", "returns"])
        >>> await consumer.subscribe(re.compile("orders.*"))
        """
        self._check_open()
        if self._group_id is None:
            raise Misuse("sharing partitions needs the setting group.id; `assign` reads without a group")
        names = frozenset([topics] if isinstance(topics, str) else () if isinstance(topics, re.Pattern) else topics)
        self._subscription = Subscription(names, topics if isinstance(topics, re.Pattern) else None)
        callbacks = self._rebalancing
        callbacks.on_assigned, callbacks.on_revoked, callbacks.on_lost = on_assigned, on_revoked, on_lost or on_revoked
        if self._member is None:
            self._member = self._new_member(self._group_id)
            self._tasks.begin(self._member.run(self._is_alive), "heartbeats")
        if self._subscription.pattern is not None:
            self._leaders.follow_all()
        for name in sorted(names):
            self._leaders.topic(name)
        self._subscribe_member()

    def _new_member(self, group_id: str) -> ClassicMember | ConsumerMember:
        coordinator = GroupCoordinator(self._group_requester, group_id, self._timeout_s)
        settings = MemberSettings(
            strategies=self._strategies,
            session_timeout_ms=self._settings[setting.SESSION_TIMEOUT_MS],
            rebalance_timeout_ms=self._settings[setting.MAX_POLL_INTERVAL_MS],
            heartbeat_ms=self._settings[setting.HEARTBEAT_INTERVAL_MS],
            instance_id=self._settings[setting.GROUP_INSTANCE_ID],
            rack=self._settings[setting.CLIENT_RACK],
            server_assignor=self._settings[setting.GROUP_REMOTE_ASSIGNOR],
        )
        if self._settings[setting.GROUP_PROTOCOL].lower() == "consumer":
            return ConsumerMember(coordinator, settings, self._rebalancing, self._leaders.name_of)
        return ClassicMember(coordinator, settings, self._rebalancing, self._partition_counts)

    def _subscribe_member(self) -> None:
        if self._member is None or self._subscription is None:
            return
        if isinstance(self._member, ConsumerMember) and self._subscription.pattern is not None:
            self._member.subscribe(frozenset(), self._subscription.pattern)
            return
        internal = self._leaders.internal_topics() if self._settings[setting.EXCLUDE_INTERNAL_TOPICS] else frozenset()
        existing = self._leaders.partition_counts().keys() - internal
        topics = self._subscription.topics_of(existing)
        if topics != self._member.topics:
            self._member.subscribe(topics)

    def _partition_counts(self) -> dict[str, int]:
        known = self._leaders.partition_counts()
        return known if self._member is None else counts_of(known, self._member.topics)

    @property
    def membership(self) -> GroupMembership:
        """Who this consumer is in its group, for `Producer.send_offsets_to_transaction`.

        >>> consumer.membership.group_id
        'readers'
        """
        if self._group_id is None:
            raise Misuse("this consumer has no group.id")
        return self._member.membership if self._member is not None else GroupMembership(self._group_id)
