"""A member of a group whose members share the partitions out themselves: JoinGroup, SyncGroup, Heartbeat (`ConsumerCoordinator.java`).

Partitions change only in `settle`, which the consumer calls before it hands out records: what the user has got is his until he asks again.
Joining itself goes on in a task, because the coordinator answers when all members have come.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from itertools import groupby
from typing import Final, final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.client.connection.core.backoff import retry_backoff_ms
from odradek.client.consumer.core.assignors import COOPERATIVE, Assigned, Subscriber, assign
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.subscription import Rebalancing
from odradek.client.consumer.group_coordinator import ELSEWHERE, GroupCoordinator
from odradek.client.errors import ClientError, ConnectionLost, DeadlinePassed, Refused
from odradek.client.runtime.signals import Signal
from odradek.coordinator.group.classic.consumer_metadata import assignment_of, encode_assignment, subscription_of
from odradek.protocol.internal_records.consumer_protocol import (
    ConsumerProtocolAssignment,
    ConsumerProtocolAssignmentTopicPartition,
    ConsumerProtocolSubscription,
    ConsumerProtocolSubscriptionTopicPartition,
)
from odradek.protocol.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse
from odradek.protocol.messages.leave_group import MemberIdentity
from odradek.protocol.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse

PROTOCOL_TYPE: Final = "consumer"
# What the newest clients say of themselves; older ones read the beginning of it.
SUBSCRIPTION_VERSION: Final = 3
ASSIGNMENT_VERSION: Final = 1
# Beside the rebalance timeout, for which the coordinator may wait for others.
JOIN_GRACE_S: Final = 5.0
NO_GENERATION: Final = -1
_FORGOTTEN: Final = frozenset({ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.ILLEGAL_GENERATION})


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class MemberSettings:
    """What the settings of a consumer say of its membership."""

    strategies: Sequence[str]
    session_timeout_ms: int
    rebalance_timeout_ms: int
    heartbeat_ms: int
    instance_id: str | None = None
    rack: str = ""
    server_assignor: str | None = None


@final
class ClassicMember:
    """`run` is a task of the consumer that sends heartbeats; `changed` is set when `settle` has something to do."""

    def __init__(
        self,
        coordinator: GroupCoordinator,
        settings: MemberSettings,
        rebalancing: Rebalancing,
        partition_counts: Callable[[], dict[str, int]],
    ) -> None:
        """`partition_counts` has the topics that are subscribed to and exist."""
        self.changed = Signal()
        self.topics: frozenset[str] = frozenset()
        self.owned: frozenset[TopicPartition] = frozenset()
        self._coordinator = coordinator
        self._settings = settings
        self._rebalancing = rebalancing
        self._partition_counts = partition_counts
        self._member_id = ""
        self._generation = NO_GENERATION
        self._strategy = ""
        self._needs_join = True
        self._is_lost = False
        self._joining: asyncio.Task[frozenset[TopicPartition]] | None = None
        # What the leader has shared out, to see when it is no longer all there is.
        self._counts_shared: dict[str, int] | None = None
        self._failure: ClientError | None = None

    @property
    def membership(self) -> GroupMembership:
        return GroupMembership(self._coordinator.group_id, self._generation, self._member_id, self._settings.instance_id)

    def subscribe(self, topics: frozenset[str]) -> None:
        """Join anew with other topics."""
        if topics != self.topics:
            self.topics = topics
            self.rejoin()

    def rejoin(self) -> None:
        self._needs_join = True
        self.changed.set()

    def on_topics(self) -> None:
        """Partitions or topics may have come or gone."""
        if self._counts_shared is not None and self._counts_shared != self._partition_counts():
            self.rejoin()

    async def settle(self) -> None:
        """Take the steps of a rebalance that are due.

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
        if self._joining is None and self._needs_join and self.topics:
            self._needs_join = False
            if self.owned and not self._is_cooperative:
                gone, self.owned = self.owned, frozenset()
                await self._rebalancing.revoke(gone)
            self._joining = asyncio.create_task(self._join(), name=f"join group {self._coordinator.group_id}")
            self._joining.add_done_callback(lambda _: self.changed.set())
        if self._joining is not None and self._joining.done():
            joined, self._joining = self._joining, None
            await self._apply(joined.result())

    async def _apply(self, assigned: frozenset[TopicPartition]) -> None:
        revoked, added = self.owned - assigned, assigned - self.owned
        if revoked:
            await self._rebalancing.revoke(revoked)
            # Only now can they be given to others.
            self.rejoin()
        self.owned = assigned
        await self._rebalancing.take(assigned, added)

    async def leave(self, *, is_for_good: bool) -> None:
        """Give the partitions back at once. A static member keeps them for its next start, unless there will be none."""
        is_joining = self._joining is not None and not self._joining.done()
        if self._joining is not None:
            self._joining.cancel()
            # It closes the connection on which the group would not hear that this member leaves.
            await asyncio.wait([self._joining])
        if self.owned:
            gone, self.owned = self.owned, frozenset()
            await self._rebalancing.revoke(gone)
        is_static = self._settings.instance_id is not None
        # A static member is in the group as soon as it has asked, and learns its id only when the others have joined too.
        if (self._member_id and (is_for_good or not is_static)) or (is_joining and is_for_good and is_static):
            await self._say_goodbye("the consumer was closed")

    async def _say_goodbye(self, reason: str) -> None:
        member = MemberIdentity(member_id=self._member_id, group_instance_id=self._settings.instance_id, reason=reason)
        # Without it the session ends by itself.
        with suppress(ClientError):
            await self._coordinator.leave([member])
        self._forget_membership()

    # Joining

    @property
    def _is_cooperative(self) -> bool:
        return (self._strategy or self._settings.strategies[0]) == COOPERATIVE

    async def _join(self) -> frozenset[TopicPartition]:
        attempt = 0
        while True:
            try:
                response = await self._coordinator.ask(
                    self._join_request(), JoinGroupResponse, self._settings.rebalance_timeout_ms / 1_000 + JOIN_GRACE_S
                )
                if response.error_code == ErrorCode.NONE:
                    self._member_id, self._generation = response.member_id, response.generation_id
                    self._strategy = response.protocol_name or ""
                    assigned = await self._sync(response)
                    if assigned is not None:
                        return assigned
                    continue
                if response.error_code == ErrorCode.MEMBER_ID_REQUIRED:
                    self._member_id = response.member_id
                    continue
                self._take_error(response.error_code)
            except (ConnectionLost, DeadlinePassed):
                # However long the cluster is away: when it is back, so is this member.
                pass
            await asyncio.sleep(retry_backoff_ms(attempt, self._coordinator.requester.pool.rng) / 1_000)
            attempt += 1

    def _join_request(self) -> JoinGroupRequest:
        owned = [
            ConsumerProtocolSubscriptionTopicPartition(topic=topic, partitions=[one.partition for one in partitions])
            for topic, partitions in groupby(sorted(self.owned), key=lambda one: one.topic)
        ]
        subscription = ConsumerProtocolSubscription(
            topics=sorted(self.topics),
            user_data=None,
            owned_partitions=owned,
            generation_id=self._generation,
            rack_id=self._settings.rack or None,
        )
        metadata = bytearray(SUBSCRIPTION_VERSION.to_bytes(2, "big"))
        subscription.encode(metadata, SUBSCRIPTION_VERSION)
        return JoinGroupRequest(
            group_id=self._coordinator.group_id,
            session_timeout_ms=self._settings.session_timeout_ms,
            rebalance_timeout_ms=self._settings.rebalance_timeout_ms,
            member_id=self._member_id,
            group_instance_id=self._settings.instance_id,
            protocol_type=PROTOCOL_TYPE,
            protocols=[JoinGroupRequestProtocol(name=name, metadata=bytes(metadata)) for name in self._settings.strategies],
        )

    async def _sync(self, joined: JoinGroupResponse) -> frozenset[TopicPartition] | None:
        """This member's partitions; None where it has to join again."""
        is_leader = joined.leader == joined.member_id and not joined.skip_assignment
        response = await self._coordinator.ask(
            SyncGroupRequest(
                group_id=self._coordinator.group_id,
                generation_id=self._generation,
                member_id=self._member_id,
                group_instance_id=self._settings.instance_id,
                protocol_type=PROTOCOL_TYPE,
                protocol_name=self._strategy,
                assignments=self._share_out(joined) if is_leader else [],
            ),
            SyncGroupResponse,
            self._settings.rebalance_timeout_ms / 1_000 + JOIN_GRACE_S,
        )
        if response.error_code != ErrorCode.NONE:
            self._take_error(response.error_code)
            return None
        if not response.assignment:
            return frozenset()
        assigned = assignment_of(response.assignment).assigned_partitions
        return frozenset(TopicPartition(topic.topic, index) for topic in assigned for index in topic.partitions)

    def _share_out(self, joined: JoinGroupResponse) -> list[SyncGroupRequestAssignment]:
        subscribers = []
        for member in joined.members:
            subscription = subscription_of(member.metadata)
            owned = frozenset(TopicPartition(topic.topic, index) for topic in subscription.owned_partitions for index in topic.partitions)
            subscribers.append(
                Subscriber(member.member_id, member.group_instance_id, frozenset(subscription.topics), owned, subscription.generation_id)
            )
        self._counts_shared = self._partition_counts()
        shared: Assigned = assign(self._strategy, subscribers, self._counts_shared)
        return [SyncGroupRequestAssignment(member_id=member_id, assignment=_encoded(shared[member_id])) for member_id in sorted(shared)]

    def _take_error(self, code: int) -> None:
        """What an error of the coordinator means for this member; one that no waiting mends is raised."""
        if code in ELSEWHERE:
            self._coordinator.lost()
        elif code in _FORGOTTEN:
            self._forget_membership()
        elif code != ErrorCode.REBALANCE_IN_PROGRESS and not error_entry(code).retriable:
            self._failure = Refused(code)
            raise self._failure

    def _forget_membership(self) -> None:
        self._member_id, self._generation = "", NO_GENERATION
        self._is_lost = True
        self._counts_shared = None
        if self._joining is not None and self._joining.done():
            # What it was given has gone to others before it was taken.
            self._joining = None

    # Staying

    async def run(self, is_alive: Callable[[], bool]) -> None:
        """Send heartbeats until cancelled. When the user has not asked for records for too long, the partitions go to others."""
        while True:
            await asyncio.sleep(self._settings.heartbeat_ms / 1_000)
            # Who has joined stays by heartbeats, also while the user is still busy with earlier records and has not settled that.
            if self._generation == NO_GENERATION or (self._joining is not None and not self._joining.done()):
                continue
            if not is_alive():
                await self._say_goodbye("the user has not asked for records within max.poll.interval.ms")
                self.rejoin()
                continue
            try:
                response = await self._coordinator.ask(
                    HeartbeatRequest(
                        group_id=self._coordinator.group_id,
                        generation_id=self._generation,
                        member_id=self._member_id,
                        group_instance_id=self._settings.instance_id,
                    ),
                    HeartbeatResponse,
                )
                if response.error_code != ErrorCode.NONE:
                    self._take_error(response.error_code)
                    if response.error_code == ErrorCode.REBALANCE_IN_PROGRESS or response.error_code in _FORGOTTEN:
                        self.rejoin()
            except (ConnectionLost, DeadlinePassed):
                continue
            except ClientError as error:
                self._failure = error
                self.changed.set()


def _encoded(partitions: Collection[TopicPartition]) -> bytes:
    topics = [
        ConsumerProtocolAssignmentTopicPartition(topic=topic, partitions=[one.partition for one in found])
        for topic, found in groupby(sorted(partitions), key=lambda one: one.topic)
    ]
    return encode_assignment(ConsumerProtocolAssignment(assigned_partitions=topics, user_data=None), ASSIGNMENT_VERSION)
