"""A member of a group whose coordinator assigns the partitions (KIP-848, `ConsumerMembershipManager.java`).

One heartbeat carries the subscription and the owned partitions, and its response carries the target assignment. The coordinator
reassigns a partition only after its owner has reported that it no longer has it. An evicted member stays out until the application
polls again.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Callable
from typing import final

from odradek.base.identifiers import TopicPartition, Uuid, random_uuid, uuid_to_text
from odradek.client.consumer.core.classic_protocol import by_topic
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.subscription import Rebalancing
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.client.consumer.group_member import GroupMember, MemberSettings
from odradek.client.errors import ClientError
from odradek.client.membership.core.epoch_state import JOINING, EpochState
from odradek.client.membership.core.retries import EVICTIONS
from odradek.client.membership.epoch_driver import EpochAdapter, EpochDriver
from odradek.protocol.messages.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatRequestTopicPartitions,
    ConsumerGroupHeartbeatResponse,
)

log = logging.getLogger("odradek.client")


@final
class ConsumerMember(GroupMember, EpochAdapter[ConsumerGroupHeartbeatResponse]):
    """A member with `group.protocol=consumer`."""

    response_type = ConsumerGroupHeartbeatResponse
    requirement = "the feature group.version=1, and consumer in group.coordinator.rebalance.protocols"

    def __init__(
        self, coordinator: GroupCoordinator, settings: MemberSettings, rebalancing: Rebalancing, names: Callable[[Uuid], str | None]
    ) -> None:
        """`names` returns the name of a topic id, if it is known."""
        super().__init__(coordinator, settings, rebalancing)
        self._pattern: re.Pattern[str] | None = None
        self._had_pattern = False
        self._names = names
        rng = coordinator.requester.pool.rng
        self._state: EpochState = EpochState(coordinator.group_id, uuid_to_text(random_uuid(rng)), settings.instance_id, rng)
        self._driver = EpochDriver(coordinator, self._state, self, settings.request_timeout_ms / 1_000)
        # The ids of the topics of the owned partitions.
        self._ids: dict[str, Uuid] = {}
        # The coordinator's target assignment, until it is fully applied.
        self._target: list[tuple[Uuid, int]] | None = None
        # The latest target that the coordinator has sent.
        self._received: frozenset[tuple[Uuid, int]] = frozenset()
        # The owned partitions that the coordinator last received, and those that it has after the heartbeat in flight.
        self._told: frozenset[TopicPartition] | None = None
        self._telling: frozenset[TopicPartition] | None = None

    @property
    def is_rebalancing(self) -> bool:
        return not self._state.is_member or self._target is not None

    def session_left_s(self, now_s: float) -> float:
        return self._state.session_left_s(now_s, self._settings.session_timeout_ms / 1_000)

    def on_commit_accepted(self, sent_s: float) -> None:
        """In this protocol, only heartbeats renew the session."""

    def on_commit_rejected(self, sent_as: GroupMembership, code: int) -> None:
        # Only a heartbeat can establish that the member was fenced.
        if code in EVICTIONS:
            self._driver.hurry.set()

    def subscribe(self, topics: frozenset[str], pattern: re.Pattern[str] | None = None) -> None:
        """Send a changed subscription to the coordinator immediately."""
        if (topics, pattern) != (self.topics, self._pattern):
            self.topics, self._pattern = topics, pattern
            self._had_pattern = self._had_pattern or pattern is not None
            self._driver.resync()

    def on_topics(self) -> None:
        # Topic ids of the target may have names now.
        if self._target is not None:
            self.changed.set()

    async def _reconcile(self) -> None:
        if self._target is None:
            if not self._state.may_be_member or self._evicted is not None:
                # An evicted member may rejoin now.
                self._driver.hurry.set()
            return
        owned_names = {topic_id: name for name, topic_id in self._ids.items()}
        names = {topic_id: owned_names.get(topic_id) or self._names(topic_id) for topic_id in dict(self._target)}
        # Partitions of a topic whose name is still unknown follow later, and do not hold up the others.
        target = frozenset(TopicPartition(name, index) for topic_id, index in self._target if (name := names[topic_id]) is not None)
        ids = {name: topic_id for topic_id, name in names.items() if name is not None}
        if len(ids) == len(names):
            self._target = None
        recreated = frozenset(one for one in self.owned if ids.get(one.topic, self._ids[one.topic]) != self._ids[one.topic])
        if target == self.owned and not recreated:
            # The coordinator repeats the target whenever it receives the owned partitions, and a repetition needs no acknowledgement.
            if self._told != target:
                self._driver.resync()
            return
        if recreated:
            # Their positions belong to the deleted topic, and must not be committed under its name.
            await self._rebalancing.lose(recreated)
            self.owned -= recreated
        await self._revoke(self.owned - target)
        if not self._is_lost:
            self._ids = ids
            self._driver.resync()
            await self._take(target)

    async def leave(self, *, is_for_good: bool) -> None:
        if self._state.may_be_member:
            log.info("leaving the group", extra=self._described())
            await self._driver.leave(is_for_good=is_for_good)

    async def run(self, is_alive: Callable[[], bool]) -> None:
        await self._driver.run(is_alive)

    def may_join(self) -> bool:
        return bool(self.topics or self._pattern is not None) and not self._is_lost

    def on_error(self, error: ClientError) -> bool:
        self._fail(error)
        return not self._has_failed_for_good

    async def on_accepted(self, response: ConsumerGroupHeartbeatResponse, *, has_joined: bool, is_resync: bool) -> None:
        self._told = self._telling
        if has_joined:
            log.info("joined the group", extra=self._described())
            if not self._has_failed_for_good:
                # An error of an earlier attempt that no poll has raised yet is obsolete.
                self._failure = None
        if response.assignment is not None:
            self._target = [(topic.topic_id, index) for topic in response.assignment.topic_partitions for index in topic.partitions]
            received = frozenset(self._target)
            if not self._received <= received:
                # The coordinator waits for an acknowledgement even if no poll has taken the partitions that it now revokes.
                self._told = None
            self._received = received
            self.changed.set()

    def on_evicted(self, former: GroupMembership | None, reason: str) -> None:
        super().on_evicted(former, reason)
        self._target = self._told = None

    def request(self, epoch: int, *, is_resync: bool) -> ConsumerGroupHeartbeatRequest:
        state, self._telling = self._state, self._told
        request = ConsumerGroupHeartbeatRequest(
            group_id=state.group_id, member_id=state.member_id, member_epoch=epoch, instance_id=state.instance_id
        )
        if is_resync or epoch == JOINING:
            self._telling = frozenset() if epoch == JOINING else self.owned
            request.rack_id = self._settings.rack or None
            request.rebalance_timeout_ms = self._settings.rebalance_timeout_ms
            request.subscribed_topic_names = sorted(self.topics)
            # None would mean "unchanged", so an empty pattern removes an earlier one.
            request.subscribed_topic_regex = _with_flags(self._pattern) if self._pattern is not None else "" if self._had_pattern else None
            request.server_assignor = self._settings.server_assignor
            request.topic_partitions = [
                ConsumerGroupHeartbeatRequestTopicPartitions(topic_id=self._ids[topic], partitions=indexes)
                for topic, indexes in by_topic(self._telling)
            ]
        return request


def _with_flags(pattern: re.Pattern[str]) -> str:
    """The pattern for the coordinator, which receives only text. It rejects `(?x)`, which RE2 lacks."""
    return ("(?i)" if pattern.flags & re.IGNORECASE else "") + ("(?x)" if pattern.flags & re.VERBOSE else "") + pattern.pattern
