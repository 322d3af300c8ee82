"""The consumer's methods for choosing partitions: subscribing as a member of a group, or assigning them manually."""

from __future__ import annotations

import asyncio
import re
from abc import abstractmethod
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.arguments import as_assignment, check_rebalance_callbacks, check_topic_names
from odradek.client.connection.requester import Requester
from odradek.client.connection.topic_leaders import TopicLeaders
from odradek.client.consumer.classic_member import ClassicMember
from odradek.client.consumer.committing import OffsetCommitter
from odradek.client.consumer.consumer_member import ConsumerMember
from odradek.client.consumer.core.assignors import BuiltInAssignor
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.partition_assignor import PartitionAssignor
from odradek.client.consumer.core.positions import Positions
from odradek.client.consumer.core.subscription import OnPartitions, Subscription
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.client.consumer.group_member import MemberSettings
from odradek.client.consumer.group_topics import WatchedTopics
from odradek.client.consumer.rebalancing import ConsumerRebalancing
from odradek.client.runtime.abandonment import ClosedWhenAbandoned
from odradek.client.runtime.client_tasks import ClientTasks
from odradek.client.runtime.exception_in_flight import ExceptionInFlight
from odradek.config.client import consumer_settings as setting
from odradek.config.client.common_settings import REQUEST_TIMEOUT_MS
from odradek.config.settings import Settings

# The time for the request that leaves the group, even if commits and callbacks have used up the time for closing.
LEAVE_S_MIN: Final = 1.0


class PartitionSharing(ClosedWhenAbandoned):
    """A part of `Consumer`."""

    _settings: Settings
    _group_id: str | None
    _assignors: Sequence[PartitionAssignor]
    _positions: Positions
    _group_requester: Requester
    _leaders: TopicLeaders
    _topics: WatchedTopics
    _rebalancing: ConsumerRebalancing
    _committer: OffsetCommitter
    _exception_in_flight: ExceptionInFlight
    _tasks: ClientTasks
    _timeout_s: float
    # None unless the consumer is subscribed.
    _member: ClassicMember | ConsumerMember | None
    _heartbeats: asyncio.Task[None]
    _is_leaving = False

    @abstractmethod
    def _check_open(self) -> None:
        """Raise Misuse unless the consumer is open."""

    @abstractmethod
    def _check_not_in_handler(self, call: str) -> None:
        """Raise Misuse if the caller is a handler of `process`."""

    @abstractmethod
    def _rewind_after(self, error: BaseException | None) -> None:
        """Keep the records of the last poll from being committed if an exception may have interrupted their processing."""

    @abstractmethod
    def _note_poll(self) -> None:
        """Restart `max.poll.interval.ms`."""

    @abstractmethod
    def _is_alive(self) -> bool:
        """Whether the application has polled within `max.poll.interval.ms`."""

    @abstractmethod
    def _on_partitions(self) -> None:
        """The assignment or the subscription has changed."""

    async def subscribe(
        self,
        topics: str | Iterable[str] | re.Pattern[str],
        *,
        on_assigned: OnPartitions | None = None,
        on_revoked: OnPartitions | None = None,
        on_lost: OnPartitions | None = None,
    ) -> None:
        """Join the group and share the partitions of these topics, or of the topics whose whole name matches a pattern.

        The callbacks run during a poll and may be coroutine functions. `on_assigned` gets new partitions, `on_revoked` those that are
        about to move, and `on_lost` (by default `on_revoked`) those that other members may already own.

        After `assign`, this first gives up the manually assigned partitions, as `unsubscribe` does.

        >>> await consumer.subscribe(["orders", "returns"])
        >>> await consumer.subscribe(re.compile("orders.*"))
        """
        self._check_open()
        if self._group_id is None:
            raise Misuse("subscribe needs the setting group.id; use `assign` to read without a group")
        check_rebalance_callbacks(on_assigned=on_assigned, on_revoked=on_revoked, on_lost=on_lost)
        if self._is_leaving:
            await self._wait_for_rebalance("subscribe")
        names = frozenset([topics] if isinstance(topics, str) else () if isinstance(topics, re.Pattern) else topics)
        check_topic_names(names, "pass re.compile(...) to subscribe to the topics whose whole name matches a pattern")
        while self._member is None and self._positions:
            # Other members may own the manually assigned partitions.
            await self.unsubscribe()
            self._check_open()
        self._topics.subscribe(Subscription(names, topics if isinstance(topics, re.Pattern) else None))
        callbacks = self._rebalancing
        callbacks.on_assigned, callbacks.on_revoked, callbacks.on_lost = on_assigned, on_revoked, on_lost or on_revoked
        if self._member is None:
            self._note_poll()
            self._member = self._new_member(self._group_id)
            self._heartbeats = self._tasks.begin(self._member.run(self._background._is_alive), "heartbeats")
        self._subscribe_member()
        self._on_partitions()

    async def unsubscribe(self) -> None:
        """Give up all partitions and leave the group, after an auto-commit and `on_revoked`. This also undoes `assign`.

        >>> await consumer.unsubscribe()
        >>> consumer.assignment
        frozenset()
        """
        await self._unsubscribe(self._exception_in_flight.find())

    async def _unsubscribe(self, error: BaseException | None) -> None:
        await self._wait_for_rebalance("unsubscribe")
        self._rewind_after(error)
        self._start_leaving(is_for_good=False, deadline_s=asyncio.get_running_loop().time() + self._timeout_s)
        await self._rebalancing.wait(None)
        self._rebalancing.raise_error()

    async def assign(self, partitions: Iterable[TopicPartition]) -> None:
        """Read exactly these partitions, without joining a group. Each starts at its committed offset, or by `auto.offset.reset`.

        >>> await consumer.assign([TopicPartition("orders", 0)])
        """
        self._check_open()
        if self._is_leaving:
            await self._wait_for_rebalance("assign")
        if self._member is not None:
            raise Misuse("this consumer has subscribed, so its group assigns the partitions; `unsubscribe` first")
        start_by_partition = as_assignment(partitions)
        self._positions.assign(list(start_by_partition))
        for partition, start in start_by_partition.items():
            if start is not None:
                self._positions[partition].start_at(start.offset)
        self._on_partitions()

    def enforce_rebalance(self, reason: str = "the application requested it") -> None:
        """Have the next poll rejoin the group, for example because an assignor has new user data. Only for the classic protocol.

        >>> await consumer.subscribe("orders")
        >>> consumer.enforce_rebalance("a standby has caught up")
        """
        self._check_open()
        if not isinstance(self._member, ClassicMember):
            raise Misuse("enforce_rebalance needs a consumer that has subscribed with group.protocol=classic")
        self._member.rejoin(reason)

    @property
    def assignment(self) -> frozenset[TopicPartition]:
        """The partitions that this consumer reads.

        >>> consumer.assignment
        frozenset({TopicPartition(topic='orders', partition=0)})
        """
        return frozenset(self._positions)

    @property
    def membership(self) -> GroupMembership:
        """This consumer's identity in its group, for `Producer.send_offsets_to_transaction`.

        >>> consumer.membership.group_id
        'readers'
        """
        is_auto_committing = self._committer.interval_s is not None
        return replace(self._group_identity, is_auto_committing=is_auto_committing, topic_ids=self._committer.topic_ids())

    @property
    def _group_identity(self) -> GroupMembership:
        """Like `membership`, without reading the partitions' states. Another thread may call this."""
        if self._group_id is None:
            raise Misuse("this consumer has no group.id")
        member = self._member
        return member.membership if member is not None else GroupMembership(self._group_id)

    @property
    def _is_rebalancing(self) -> bool:
        return self._member is not None and (self._member.is_rebalancing or self._rebalancing.is_running)

    def _new_member(self, group_id: str) -> ClassicMember | ConsumerMember:
        coordinator = GroupCoordinator(self._group_requester, group_id, self._timeout_s)
        settings = MemberSettings(
            assignors=self._assignors,
            session_timeout_ms=self._settings[setting.SESSION_TIMEOUT_MS],
            rebalance_timeout_ms=self._settings[setting.MAX_POLL_INTERVAL_MS],
            heartbeat_ms=self._settings[setting.HEARTBEAT_INTERVAL_MS],
            instance_id=self._settings[setting.GROUP_INSTANCE_ID],
            rack=self._settings[setting.CLIENT_RACK],
            server_assignor=self._settings[setting.GROUP_REMOTE_ASSIGNOR],
            request_timeout_ms=self._settings[REQUEST_TIMEOUT_MS],
        )
        if self._settings[setting.GROUP_PROTOCOL].lower() == "consumer":
            return ConsumerMember(coordinator, settings, self._rebalancing, self._leaders.name_of)
        if not self._assignors:
            raise Misuse("subscribe needs at least one assignor in partition.assignment.strategy")
        return ClassicMember(coordinator, settings, self._rebalancing, self._topics)

    def _subscribe_member(self) -> None:
        subscription = self._topics.subscription
        if self._member is None or subscription is None:
            return
        if isinstance(self._member, ConsumerMember):
            self._member.subscribe(subscription.names, subscription.pattern)
            return
        internal = self._leaders.internal_topics() if self._settings[setting.EXCLUDE_INTERNAL_TOPICS] else frozenset()
        self._member.subscribe(subscription.topics_of(self._leaders.partition_counts().keys() - internal))

    async def _wait_for_rebalance(self, call: str) -> None:
        self._check_open()
        self._check_not_in_handler(call)
        if self._rebalancing.is_in_callback:
            raise Misuse(f"`{call}` cannot be called from this rebalance callback")
        await self._rebalancing.wait(None)
        self._check_open()

    def _start_leaving(self, *, is_for_good: bool, deadline_s: float) -> None:
        self._is_leaving = True
        self._rebalancing.start(partial(self._leave, is_for_good=is_for_good, deadline_s=deadline_s))

    async def _leave(self, *, is_for_good: bool, deadline_s: float) -> None:
        member = self._member
        try:
            if member is None:
                await self._rebalancing.commit_first(self.assignment)
            else:
                await member.release()
                self._heartbeats.cancel()
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(max(deadline_s, asyncio.get_running_loop().time() + LEAVE_S_MIN)):
                        await member.leave(is_for_good=is_for_good)
            self._on_left()
        finally:
            self._is_leaving = False

    def _on_left(self) -> None:
        self._member = None
        self._positions.assign([])
        self._topics.subscribe(None)
        self._on_partitions()


def assignors_of(settings: Settings, given: Sequence[PartitionAssignor] | None, *, is_strategy_set: bool) -> list[PartitionAssignor]:
    """The application's assignors, or those of `partition.assignment.strategy`. Raises Misuse if they could not take effect."""
    if given is None:
        return [BuiltInAssignor(name) for name in settings[setting.PARTITION_ASSIGNMENT_STRATEGY]]
    if any(isinstance(assignor, type | str) or not hasattr(assignor, "subscription_user_data") for assignor in given):
        raise Misuse("`assignors` takes instances of PartitionAssignor; for a built-in one, set partition.assignment.strategy to its name")
    if is_strategy_set:
        raise Misuse("pass either `assignors` or partition.assignment.strategy, not both")
    if settings[setting.GROUP_PROTOCOL].lower() == "consumer":
        raise Misuse("`assignors` needs group.protocol=classic; with group.protocol=consumer, set group.remote.assignor")
    if len({assignor.name for assignor in given}) < len(given):
        raise Misuse("each of `assignors` needs a different name")
    return list(given)
