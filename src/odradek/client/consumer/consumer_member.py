"""A member of a group whose coordinator assigns the partitions (KIP-848, `ConsumerMembershipManager.java`).

One heartbeat carries the subscription and the owned partitions, and its response carries the target assignment. The coordinator
reassigns a partition only after its owner has reported that it no longer has it. An evicted member stays out until the application
polls again.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.identifiers import TopicPartition, Uuid, random_uuid, uuid_to_text
from odradek.client.consumer.core.classic_protocol import by_topic
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.subscription import Rebalancing
from odradek.client.consumer.group_coordinator import ELSEWHERE, GroupCoordinator
from odradek.client.consumer.group_member import STALLED, GroupMember, MemberSettings
from odradek.client.errors import ClientError, ConnectionLost, DeadlinePassed, Refused
from odradek.client.heartbeat_errors import heartbeat_error
from odradek.client.runtime.signals import Signal, first_of
from odradek.protocol.messages.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatRequestTopicPartitions,
    ConsumerGroupHeartbeatResponse,
)

log = logging.getLogger("odradek.client")

JOINING: Final = 0
LEAVING: Final = -1
LEAVING_FOR_A_WHILE: Final = -2
# The interval between heartbeats until the coordinator has set one.
FIRST_HEARTBEAT_S: Final = 0.1
# How long a static member waits for its instance id before a poll raises. The session of a crashed predecessor ends within this time,
# unless `group.consumer.max.session.timeout.ms` was raised.
UNRELEASED_S_MAX: Final = 65.0
_FENCED: Final = frozenset({ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH})


@final
class ConsumerMember(GroupMember):
    """A member with `group.protocol=consumer`."""

    def __init__(
        self, coordinator: GroupCoordinator, settings: MemberSettings, rebalancing: Rebalancing, names: Callable[[Uuid], str | None]
    ) -> None:
        """`names` returns the name of a topic id, if it is known."""
        super().__init__(coordinator, settings, rebalancing)
        self._pattern: re.Pattern[str] | None = None
        self._had_pattern = False
        self._names = names
        self._member_id = uuid_to_text(random_uuid(coordinator.requester.pool.rng))
        self._epoch = JOINING
        # The coordinator may have admitted the member even if no response has arrived.
        self._may_be_member = False
        self._heartbeat_s = FIRST_HEARTBEAT_S
        # The ids of the topics of the owned partitions.
        self._ids: dict[str, Uuid] = {}
        # The coordinator's target assignment, until it is fully applied.
        self._target: list[tuple[Uuid, int]] | None = None
        # The latest target that the coordinator has sent.
        self._received: frozenset[tuple[Uuid, int]] = frozenset()
        # Whether the next heartbeat has to carry all fields.
        self._is_news = True
        # The owned partitions that the coordinator last received.
        self._told: frozenset[TopicPartition] | None = None
        self._hurry = Signal()
        self._unreleased_since_s: float | None = None

    @property
    def _identity(self) -> GroupMembership:
        return GroupMembership(self._coordinator.group_id, self._epoch, self._member_id, self._settings.instance_id)

    @property
    def _is_member(self) -> bool:
        return self._epoch > JOINING

    @property
    def is_rebalancing(self) -> bool:
        return not self._is_member or self._target is not None

    def on_commit_rejected(self, sent_as: GroupMembership, code: int) -> None:
        # Only a heartbeat can establish that the member was fenced.
        if code in _FENCED:
            self._hurry.set()

    def subscribe(self, topics: frozenset[str], pattern: re.Pattern[str] | None = None) -> None:
        """Send a changed subscription to the coordinator immediately."""
        if (topics, pattern) != (self.topics, self._pattern):
            self.topics, self._pattern = topics, pattern
            self._had_pattern = self._had_pattern or pattern is not None
            self._report()

    def on_topics(self) -> None:
        # Topic ids of the target may have names now.
        if self._target is not None:
            self.changed.set()

    def _report(self) -> None:
        self._is_news = True
        self._hurry.set()

    async def _reconcile(self) -> None:
        if self._target is None:
            if not self._may_be_member or self._evicted is not None:
                # An evicted member may rejoin now.
                self._hurry.set()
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
                self._report()
            return
        if recreated:
            # Their positions belong to the deleted topic, and must not be committed under its name.
            await self._rebalancing.lose(recreated)
            self.owned -= recreated
        await self._revoke(self.owned - target)
        if not self._is_lost:
            self._ids = ids
            self._report()
            await self._take(target)

    async def leave(self, *, is_for_good: bool) -> None:
        if self._may_be_member:
            log.info("leaving the group", extra=self._described())
            await self._send_leave(LEAVING if is_for_good or self._settings.instance_id is None else LEAVING_FOR_A_WHILE)

    async def _send_leave(self, epoch: int) -> None:
        self._may_be_member = False
        # If the request fails, the session times out.
        with suppress(ClientError):
            await self._coordinator.ask(self._request(epoch), ConsumerGroupHeartbeatResponse)

    async def run(self, is_alive: Callable[[], bool]) -> None:
        while not self._has_failed_for_good:
            self._hurry.clear()
            if self._is_member and not is_alive():
                self._forget_membership(STALLED)
                await self._send_leave(LEAVING if self._settings.instance_id is None else LEAVING_FOR_A_WHILE)
            elif self._is_member or self._may_join(is_alive):
                try:
                    await self._beat()
                except (ConnectionLost, DeadlinePassed):
                    # However long the cluster is unreachable, there is a next heartbeat.
                    pass
                except ClientError as error:
                    self._fail(error)
                    await asyncio.sleep(FIRST_HEARTBEAT_S)
            await first_of([self._hurry], self._heartbeat_s)

    def _may_join(self, is_alive: Callable[[], bool]) -> bool:
        """An evicted member rejoins only after a poll has dropped the partitions that it lost."""
        return bool(self.topics or self._pattern is not None) and not self._is_lost and is_alive()

    async def _beat(self) -> None:
        request, was_news = self._request(self._epoch), self._is_news
        told = (self.owned if self._is_member else frozenset()) if was_news else self._told
        # Cleared before the request is sent, so that a change made while it is in flight is not forgotten.
        self._is_news = False
        self._may_be_member = True
        try:
            response = await self._coordinator.ask(request, ConsumerGroupHeartbeatResponse, self._settings.request_timeout_ms / 1_000)
        except ClientError:
            self._is_news = True
            raise
        # A heartbeat can take effect despite an error. The next coordinator then repeats the target only in reply to a full heartbeat.
        self._is_news = self._is_news or response.error_code != ErrorCode.NONE
        if response.error_code == ErrorCode.NONE:
            self._told, self._unreleased_since_s = told, None
            self._take_response(response)
        elif response.error_code in ELSEWHERE:
            self._coordinator.lost()
        elif response.error_code in _FENCED or (response.error_code == ErrorCode.GROUP_ID_NOT_FOUND and request.member_epoch != JOINING):
            # A group that has lost all members may have been deleted, or hold only offsets. Joining recreates it.
            self._forget_membership(error_entry(response.error_code).name)
        elif response.error_code == ErrorCode.UNRELEASED_INSTANCE_ID:
            now_s = asyncio.get_running_loop().time()
            if self._unreleased_since_s is None:
                self._unreleased_since_s = now_s
                log.info("waiting for another member to release the group.instance.id", extra=self._described())
            if now_s - self._unreleased_since_s >= UNRELEASED_S_MAX:
                raise Refused(response.error_code, "another running consumer has the same group.instance.id")
        elif not error_entry(response.error_code).retriable:
            requirement = "the feature group.version=1, and consumer in group.coordinator.rebalance.protocols"
            error = heartbeat_error(response.error_code, response.error_message, requirement)
            if response.error_code == ErrorCode.FENCED_INSTANCE_ID:
                self._forget_membership("another consumer has the same group.instance.id")
            raise error

    def _take_response(self, response: ConsumerGroupHeartbeatResponse) -> None:
        was_member = self._is_member
        self._member_id = response.member_id or self._member_id
        self._epoch = response.member_epoch
        self._heartbeat_s = response.heartbeat_interval_ms / 1_000
        if not was_member:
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

    def _forget_membership(self, reason: str) -> None:
        self._evict(reason)
        self._epoch = JOINING
        self._target = self._told = None
        self._is_news = True

    def _request(self, epoch: int) -> ConsumerGroupHeartbeatRequest:
        request = ConsumerGroupHeartbeatRequest(
            group_id=self._coordinator.group_id, member_id=self._member_id, member_epoch=epoch, instance_id=self._settings.instance_id
        )
        if self._is_news and epoch >= JOINING:
            request.rack_id = self._settings.rack or None
            request.rebalance_timeout_ms = self._settings.rebalance_timeout_ms
            request.subscribed_topic_names = sorted(self.topics)
            # None would mean "unchanged", so an empty pattern removes an earlier one.
            request.subscribed_topic_regex = _with_flags(self._pattern) if self._pattern is not None else "" if self._had_pattern else None
            request.server_assignor = self._settings.server_assignor
            request.topic_partitions = [
                ConsumerGroupHeartbeatRequestTopicPartitions(topic_id=self._ids[topic], partitions=indexes)
                for topic, indexes in by_topic(self.owned if epoch != JOINING else ())
            ]
        return request


def _with_flags(pattern: re.Pattern[str]) -> str:
    """The pattern for the coordinator, which receives only text. It rejects `(?x)`, which RE2 lacks."""
    return ("(?i)" if pattern.flags & re.IGNORECASE else "") + ("(?x)" if pattern.flags & re.VERBOSE else "") + pattern.pattern
