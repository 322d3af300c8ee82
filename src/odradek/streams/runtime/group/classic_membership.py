"""Membership in a classic group with the protocol `stream`, which Java and Python instances can share (`StreamsPartitionAssignor.java`)."""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from math import inf
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.base.identifiers import Uuid
from odradek.client import (
    AdminClient,
    Assignment,
    ClientError,
    GroupMembership,
    OffsetAndMetadata,
    PartitionAssignor,
    Subscriber,
    TopicPartition,
)
from odradek.client.streams_group.keepalive import classic_confirmed_s, classic_heartbeat, send_heartbeat
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS, HEARTBEAT_INTERVAL_MS, MAX_POLL_INTERVAL_MS, SESSION_TIMEOUT_MS
from odradek.config.client.load import load_client_settings
from odradek.protocol.message import Message
from odradek.streams.assignment.group_assignment import Member, MemberAssignment, assign_group, error_assignments
from odradek.streams.assignment.partitions import AssignmentError, MissingSourceTopics, SubtopologyTopics, TaskLayout
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.assignment.user_data import (
    LATEST_VERSION,
    NO_REBALANCE,
    AssignmentInfo,
    AssignorError,
    SubscriptionInfo,
    active_tasks_of,
    decode_assignment,
    decode_subscription,
    encode_assignment,
    encode_subscription,
)
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.group.membership import ShutdownRequested, TaskAssignment, TaskOwner
from odradek.streams.runtime.internal_topics import InternalTopics

log = logging.getLogger("odradek.streams")

_SHUTDOWN_POLL_S: Final = 0.1
# A shorter lease would end between two heartbeats.
_LEASE_HEARTBEATS_MIN: Final = 1.5


@final
class ClassicMembership(PartitionAssignor):
    """Implements `Membership`, and is the assignor of its consumer."""

    name = "stream"
    is_cooperative = True

    def __init__(self, clients: Clients, admin: AdminClient, topics: InternalTopics, owner: TaskOwner) -> None:
        self.consumer = clients.main_consumer([self])
        self.is_rebalancing = True
        self._clients = clients
        self._settings = clients.settings
        self._admin = admin
        self._topics = topics
        self._owner = owner
        self._version = LATEST_VERSION
        self._join_count = 0
        self._has_watermarks = True
        self._error_code = AssignorError.NONE
        self._next_rebalance_ms = NO_REBALANCE
        # Members receive only an error code, but the leader knows the cause.
        self._assignment_error: AssignmentError | None = None
        values = load_client_settings(CONSUMER_SETTINGS, clients.main_consumer_settings)
        # A rebalance evicts a silent member after `max.poll.interval.ms`, even if its session is longer.
        eviction_ms = min(values[SESSION_TIMEOUT_MS], values[MAX_POLL_INTERVAL_MS])
        self.lease_s: float = max(eviction_ms / 2, _LEASE_HEARTBEATS_MIN * values[HEARTBEAT_INTERVAL_MS]) / 1_000
        self._confirmed_in_join_s = -inf

    @property
    def identity(self) -> GroupMembership:
        return self.consumer._group_identity

    @property
    def confirmed_s(self) -> float:
        return max(classic_confirmed_s(self.consumer), self._confirmed_in_join_s)

    async def confirm_while_joining(self) -> None:
        """The coordinator reads nothing else from the member's own connection until the rebalance ends."""
        if self.is_rebalancing and (request := self.spare_heartbeat()) is not None:
            given, settings = self._clients.environment, self._clients.main_consumer_settings
            sent_s = asyncio.get_running_loop().time()
            with suppress(ClientError):
                code = await send_heartbeat(self.identity.group_id, request, settings, given.connector, given.token, given.new_rng())
                if code in (ErrorCode.NONE, ErrorCode.REBALANCE_IN_PROGRESS):
                    self._confirmed_in_join_s = sent_s

    async def start(self) -> None:
        await self._topics.prepare()
        await self._remove_predecessor()
        await self.consumer.start()
        await self.consumer.subscribe(
            _subscription(self._topics.subtopologies),
            on_assigned=self._owner.on_partitions_added,
            on_revoked=self._owner.revoke,
            on_lost=lambda partitions: self._owner.lose_all(),
        )

    async def _remove_predecessor(self) -> None:
        """A killed worker would hold up the group until its session ends.

        The process id belongs to the state directory, which this instance has locked. A member with this client id is therefore dead.
        """
        settings, group_id = self._clients.main_consumer_settings, self._settings.application_id
        if str(self._clients.process_id) not in str(settings["client.id"]) or "group.instance.id" in settings:
            return
        with suppress(ClientError):
            group = (await self._admin.describe_groups([group_id])).done.get(group_id)
            if group is not None and (dead := [one for one in group.members if one.client_id == settings["client.id"]]):
                await self._admin.remove_members(group_id, dead, reason="the instance was restarted")

    async def step(self) -> None:
        if self._next_rebalance_ms <= self._clients.environment.now_ms():
            reason = "probing rebalance" if self._next_rebalance_ms else "follow-up rebalance"
            self._next_rebalance_ms = NO_REBALANCE
            self.consumer.enforce_rebalance(reason)

    async def commit(self, offsets: Mapping[TopicPartition, OffsetAndMetadata], topic_ids: Mapping[str, Uuid]) -> None:
        """The consumer sends the ids of the topics that it has read."""
        await self.consumer.commit(offsets)

    async def committed_offsets(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, OffsetAndMetadata]:
        return await self.consumer.committed_offsets(partitions)

    def spare_heartbeat(self) -> Message | None:
        return classic_heartbeat(self.identity)

    async def all_publish_watermarks(self) -> bool:
        return self._has_watermarks

    async def request_shutdown(self) -> None:
        self._error_code = AssignorError.SHUTDOWN_REQUESTED
        self.consumer.enforce_rebalance("shutdown requested")
        with suppress(ShutdownRequested):
            while True:
                self.consumer.pause(self.consumer.assignment)
                await self.consumer.get_many(timeout_s=_SHUTDOWN_POLL_S)

    async def close(self) -> None:
        await self.consumer.close()

    # Every member

    def subscription_user_data(self, topics: frozenset[str]) -> bytes:
        self.is_rebalancing = True
        self._join_count += 1
        info = SubscriptionInfo(
            version=self._version,
            process_id=self._clients.process_id.bytes,
            endpoint=self._settings.endpoint,
            offset_sums=self._owner.offset_sums(),
            unique=self._join_count,
            error_code=self._error_code,
            tags=self._settings.member_tags,
        )
        return encode_subscription(info)

    def on_assignment(self, assignment: Assignment, membership: GroupMembership) -> None:
        info = decode_assignment(assignment.user_data or b"")
        if info.error_code not in (AssignorError.NONE, AssignorError.VERSION_PROBING):
            raise self._error_for(info.error_code)
        self._next_rebalance_ms = 0 if self._adopt_version(info) or self._is_endpoint_stale(info) else info.next_rebalance_ms
        self.is_rebalancing, self._has_watermarks = False, info.has_watermarks
        active = active_tasks_of(info, assignment.partitions)
        self._owner.assign(TaskAssignment(active, info.standby, info.active_by_host, info.standby_by_host))

    def _error_for(self, code: int) -> OdradekError:
        if code == AssignorError.SHUTDOWN_REQUESTED:
            return ShutdownRequested("an instance has failed and requested that the whole application stops; see its log")
        if self._assignment_error is not None:
            return self._assignment_error
        if code == AssignorError.INCOMPLETE_SOURCE_TOPIC_METADATA:
            return MissingSourceTopics("the group leader reports that a source topic does not exist; its log names the topic")
        return AssignmentError(f"the group leader could not assign the tasks (error code {code}); its log has the cause")

    def _adopt_version(self, info: AssignmentInfo) -> bool:
        """Switch to the version that all members support. Return whether the member has to join again."""
        if info.version < self._version or info.commonly_supported_version > self._version:
            self._version = min(info.commonly_supported_version, LATEST_VERSION)
            return True
        return False

    def _is_endpoint_stale(self, info: AssignmentInfo) -> bool:
        """A static member that restarts with another endpoint gets its previous assignment without a rebalance."""
        return self._settings.endpoint is not None and bool(info.active_by_host) and self._settings.endpoint not in info.active_by_host

    # The leader

    async def assign(self, subscribers: Sequence[Subscriber], partition_counts: Mapping[str, int]) -> dict[str, Assignment]:
        self._assignment_error = None
        try:
            found = await self._decide(subscribers, partition_counts)
        except AssignmentError as error:
            self._assignment_error = error
            is_missing = isinstance(error, MissingSourceTopics)
            code = AssignorError.INCOMPLETE_SOURCE_TOPIC_METADATA if is_missing else AssignorError.ASSIGNMENT_ERROR
            found = error_assignments([one.member_id for one in subscribers], code, self._version)
        return {member_id: Assignment(one.partitions, encode_assignment(one.info)) for member_id, one in found.items()}

    async def _decide(self, subscribers: Sequence[Subscriber], partition_counts: Mapping[str, int]) -> dict[str, MemberAssignment]:
        members = [Member(one.member_id, decode_subscription(one.user_data or b""), one.owned) for one in subscribers]
        if any(one.info.error_code == AssignorError.SHUTDOWN_REQUESTED for one in members):
            return error_assignments([one.member_id for one in members], AssignorError.SHUTDOWN_REQUESTED, self._version)
        layout = await self._topics.ensure(partition_counts)
        return assign_group(
            members,
            layout,
            await self._end_offset_sums(layout),
            self._settings.assignor,
            leader_process_id=self._clients.process_id.bytes,
            now_ms=self._clients.environment.now_ms(),
            placement=self._clients.environment.placement(),
        )

    async def _end_offset_sums(self, layout: TaskLayout) -> dict[TaskId, int] | None:
        """A source topic that serves as a changelog ends at the committed offset. Return None if an offset is not available."""
        partitions = sorted(partition for found in layout.changelogs.values() for partition in found)
        internal = [one for one in partitions if one.topic in layout.internal_topics]
        group_id = self._settings.application_id
        try:
            ends = await self._admin.log_end_offsets(internal) if internal else {}
            if len(internal) < len(partitions):
                committed = (await self._admin.committed_offsets([group_id])).all()[group_id]
                reused = (one for one in partitions if one.topic not in layout.internal_topics)
                ends |= {one: committed[one].offset if one in committed else 0 for one in reused}
        except ClientError:
            ends = {}
        if len(ends) < len(partitions):
            log.info("changelog end offsets are not available; running tasks stay where they are until the next probing rebalance")
            return None
        return {task: sum(ends[one] for one in found) for task, found in layout.changelogs.items()}


def _subscription(subtopologies: Sequence[SubtopologyTopics]) -> list[str] | re.Pattern[str]:
    names = sorted({topic for one in subtopologies for topic in (*one.source_topics, *one.repartition_sources)})
    patterns = [_scoped(pattern) for one in subtopologies for pattern in one.source_patterns]
    return re.compile("|".join([*map(re.escape, names), *patterns])) if patterns else names


def _scoped(pattern: re.Pattern[str]) -> str:
    """The pattern as a group that carries its flags, so that it can be one alternative of a larger pattern."""
    flags = "".join(letter for letter, flag in (("i", re.IGNORECASE), ("x", re.VERBOSE)) if pattern.flags & flag)
    text = re.sub(r"^\(\?[a-z]+\)", "", pattern.pattern)
    return f"(?{flags}:{text}\n)" if "x" in flags else f"(?{flags}:{text})"
