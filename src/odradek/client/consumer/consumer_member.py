"""A member of a group whose coordinator assigns the partitions (KIP-848, `ConsumerMembershipManager.java`): one heartbeat says it all.

As in the classic protocol, partitions change only in `settle`. The coordinator gives away no partition that another member still has.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from contextlib import suppress
from itertools import groupby
from typing import Final, final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.identifiers import TopicPartition, Uuid, random_uuid, uuid_to_text
from odradek.client.consumer.classic_member import MemberSettings
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.subscription import Rebalancing
from odradek.client.consumer.group_coordinator import ELSEWHERE, GroupCoordinator
from odradek.client.errors import ClientError, ConnectionLost, DeadlinePassed, Refused
from odradek.client.runtime.signals import Signal
from odradek.protocol.messages.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatRequestTopicPartitions,
    ConsumerGroupHeartbeatResponse,
)

JOINING: Final = 0
LEAVING: Final = -1
LEAVING_FOR_A_WHILE: Final = -2
FIRST_HEARTBEAT_S: Final = 0.1
_FENCED: Final = frozenset({ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH})


@final
class ConsumerMember:
    """`run` is a task of the consumer; `changed` is set when `settle` has something to do."""

    def __init__(
        self,
        coordinator: GroupCoordinator,
        settings: MemberSettings,
        rebalancing: Rebalancing,
        names: Callable[[Uuid], str | None],
    ) -> None:
        """`names` has the topics by id, as far as they are known."""
        self.changed = Signal()
        self.topics: frozenset[str] = frozenset()
        self.owned: frozenset[TopicPartition] = frozenset()
        self._pattern: re.Pattern[str] | None = None
        self._coordinator = coordinator
        self._settings = settings
        self._rebalancing = rebalancing
        self._names = names
        self._member_id = uuid_to_text(random_uuid(coordinator.requester.pool.rng))
        self._epoch = JOINING
        self._heartbeat_s = FIRST_HEARTBEAT_S
        self._ids: dict[str, Uuid] = {}
        # What the coordinator wants this member to have; None while it has said nothing new.
        self._target: list[tuple[Uuid, int]] | None = None
        self._is_lost = False
        self._is_news = True
        # The partitions that the coordinator last heard this member has.
        self._told: frozenset[TopicPartition] | None = None
        self._failure: ClientError | None = None
        self._hurry = asyncio.Event()

    @property
    def membership(self) -> GroupMembership:
        return GroupMembership(self._coordinator.group_id, self._epoch, self._member_id, self._settings.instance_id)

    def subscribe(self, topics: frozenset[str], pattern: re.Pattern[str] | None = None) -> None:
        """Tell the coordinator at once."""
        self.topics, self._pattern = topics, pattern
        self._is_news = True
        self._hurry.set()

    def on_topics(self) -> None:
        """Topics that were only known by their ids may have names now."""
        if self._target is not None:
            self.changed.set()

    async def settle(self) -> None:
        """Give up what others shall have, and take what the coordinator has given.

        Raises:
            ClientError: the group does not want this member.
        """
        self.changed.clear()
        if self._failure is not None:
            raise self._failure
        if self._is_lost:
            self._is_lost = False
            gone, self.owned = self.owned, frozenset()
            if gone:
                await self._rebalancing.lose(gone)
        target = self._named_target()
        if target is None:
            return
        self._target = None
        if target == self.owned == self._told:
            # The coordinator repeats what it wants whenever it hears what this member has: that needs no response.
            return
        self._is_news = True
        self._hurry.set()
        if target == self.owned:
            return
        revoked, added = self.owned - target, target - self.owned
        if revoked:
            await self._rebalancing.revoke(revoked)
        self.owned = target
        await self._rebalancing.take(target, added)

    def _named_target(self) -> frozenset[TopicPartition] | None:
        """The target, once every topic in it has a name."""
        if self._target is None:
            return None
        found = set()
        for topic_id, index in self._target:
            name = self._names(topic_id)
            if name is None:
                return None
            self._ids[name] = topic_id
            found.add(TopicPartition(name, index))
        return frozenset(found)

    async def leave(self, *, is_for_good: bool) -> None:
        """Give the partitions back; a static member comes back to them, unless it leaves for good."""
        gone, self.owned = self.owned, frozenset()
        if gone:
            await self._rebalancing.revoke(gone)
        if self._epoch != JOINING:
            self._epoch = LEAVING if is_for_good or self._settings.instance_id is None else LEAVING_FOR_A_WHILE
            # Without it the session ends by itself.
            with suppress(ClientError):
                await self._coordinator.ask(self._request(), ConsumerGroupHeartbeatResponse)

    async def run(self, is_alive: Callable[[], bool]) -> None:
        """Send heartbeats until cancelled. When the user has not asked for records for too long, the partitions go to others."""
        while True:
            if not self.topics and self._pattern is None:
                await self._hurry.wait()
            if not is_alive() and self._epoch != JOINING:
                self._epoch = LEAVING
                self._is_lost = True
            try:
                await self._beat()
            except (ConnectionLost, DeadlinePassed):
                # The next one says everything, as nobody knows what has arrived. However long the cluster is away, there is a next one.
                self._is_news = True
            except ClientError as error:
                self._failure = error
                self.changed.set()
            self._hurry.clear()
            try:
                async with asyncio.timeout(self._heartbeat_s):
                    await self._hurry.wait()
            except TimeoutError:
                pass

    async def _beat(self) -> None:
        is_leaving = self._epoch == LEAVING
        request, was_news = self._request(), self._is_news
        told = (self.owned if self._epoch > JOINING else frozenset()) if was_news else self._told
        # Not behind the response: there may be newer news when it comes, and who owns what others wait for would keep it to itself.
        self._is_news = False
        response = await self._coordinator.ask(request, ConsumerGroupHeartbeatResponse)
        # What this heartbeat changed may be written in spite of an error, and the next coordinator tells it only to who says everything.
        self._is_news = self._is_news or response.error_code != ErrorCode.NONE
        if is_leaving:
            self._begin_anew()
        elif response.error_code == ErrorCode.NONE:
            self._member_id = response.member_id or self._member_id
            self._epoch = response.member_epoch
            self._heartbeat_s = response.heartbeat_interval_ms / 1_000
            self._told = told
            if response.assignment is not None:
                self._target = [(topic.topic_id, index) for topic in response.assignment.topic_partitions for index in topic.partitions]
                self.changed.set()
        elif response.error_code in ELSEWHERE:
            self._coordinator.lost()
        elif response.error_code in _FENCED or (response.error_code == ErrorCode.GROUP_ID_NOT_FOUND and request.member_epoch != JOINING):
            # A group that has lost all members may be gone, or have become one of offsets alone. Who joins gets it back.
            self._begin_anew()
        elif not error_entry(response.error_code).retriable and response.error_code != ErrorCode.UNRELEASED_INSTANCE_ID:
            raise Refused(response.error_code, response.error_message)

    def _begin_anew(self) -> None:
        self._epoch = JOINING
        self._target = self._told = None
        self._is_lost = self._is_news = True
        self._hurry.set()
        self.changed.set()

    def _request(self) -> ConsumerGroupHeartbeatRequest:
        request = ConsumerGroupHeartbeatRequest(
            group_id=self._coordinator.group_id,
            member_id=self._member_id,
            member_epoch=self._epoch,
            instance_id=self._settings.instance_id,
        )
        if self._is_news and self._epoch >= JOINING:
            request.rack_id = self._settings.rack or None
            request.rebalance_timeout_ms = self._settings.rebalance_timeout_ms
            request.subscribed_topic_names = sorted(self.topics)
            request.subscribed_topic_regex = self._pattern.pattern if self._pattern is not None else None
            request.server_assignor = self._settings.server_assignor
            owned = self.owned if self._epoch != JOINING else frozenset()
            request.topic_partitions = [
                ConsumerGroupHeartbeatRequestTopicPartitions(topic_id=self._ids[topic], partitions=[one.partition for one in partitions])
                for topic, partitions in groupby(sorted(owned), key=lambda one: one.topic)
            ]
        return request
