"""A member of a streams group (KIP-1071), for stream processing libraries. It needs Kafka 4.2 or later.

The coordinator creates the internal topics and assigns tasks. The member only takes part in the group; the caller reads the partitions of
its tasks with a `Consumer` and `assign`.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from types import TracebackType
from typing import Final, Self, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition, Uuid, random_uuid, uuid_to_text
from odradek.client.admin.core.current_offsets import FetchOffsetsAsMember
from odradek.client.admin.core.offset_calls import CommitOffsets
from odradek.client.admin.core.streams_group_calls import TopologyDescription
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import Connector, TokenSource, connector_for
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.consumer.errors import CommitFailed
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.client.errors import OperationTimedOut
from odradek.client.keywords import (
    SaslMechanism,
    SecurityProtocol,
    client_settings,
)
from odradek.client.runtime.abandonment import ClosedWhenAbandoned
from odradek.client.runtime.client_tasks import ClientTasks
from odradek.client.runtime.signals import first_of
from odradek.client.streams_group.heartbeats import StreamsHeartbeats
from odradek.client.streams_group.messages import (
    StreamsAssignment,
    StreamsStatus,
    StreamsSubtopology,
    description_message,
    key_values,
    topology_message,
)
from odradek.config.client import consumer_settings as setting
from odradek.config.client.common_settings import BOOTSTRAP_SERVERS, CLIENT_ID, REQUEST_TIMEOUT_MS, SOCKET_CONNECTION_SETUP_TIMEOUT_MS
from odradek.config.client.load import Given
from odradek.protocol.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatRequestEndpoint

CLOSE_TIMEOUT_S: Final = 10.0
_REBALANCED: Final = frozenset({ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.STALE_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND})


@final
class StreamsGroupMember(ClosedWhenAbandoned):
    """Call `poll` regularly. When it returns an assignment, commit and stop the tasks that are not in it, and then `acknowledge` it.

    `settings` are those of the caller's `Consumer`. The member uses the connection settings, `group.id`, `client.rack`,
    `max.poll.interval.ms` and, since Kafka 4.4, `group.instance.id`.
    Members with the same `process_id` share a state directory, and never hold the same task.
    """

    def __init__(
        self,
        bootstrap: str | Sequence[str] | None = None,
        settings: Given | None = None,
        *,
        subtopologies: Sequence[StreamsSubtopology],
        process_id: str,
        endpoint: tuple[str, int] | None = None,
        tags: Mapping[str, str] | None = None,
        description: TopologyDescription | None = None,
        group_id: str | None = None,
        client_id: str | None = None,
        security_protocol: SecurityProtocol | None = None,
        sasl_mechanism: SaslMechanism | None = None,
        sasl_username: str | None = None,
        sasl_password: str | None = None,
        connector: Connector | None = None,
        token: TokenSource | None = None,
        rng: random.Random | None = None,
    ) -> None:
        """`endpoint` is the host and port at which this process serves interactive queries.
        `description` is sent if the broker requests it.

        Raises:
            SettingError: a setting is unknown, or its value is not allowed.
            Misuse: `group.id` is missing.
        """
        values = client_settings(
            setting.CONSUMER_SETTINGS,
            bootstrap,
            settings,
            group_id=group_id,
            client_id=client_id,
            security_protocol=security_protocol,
            sasl_mechanism=sasl_mechanism,
            sasl_username=sasl_username,
            sasl_password=sasl_password,
        )
        group_id = values[setting.GROUP_ID]
        if group_id is None:
            raise Misuse("a streams group member needs the setting group.id")
        self._timeout_s = values[setting.DEFAULT_API_TIMEOUT_MS] / 1_000
        request_timeout_s = values[REQUEST_TIMEOUT_MS] / 1_000
        # Commits have their own connections, so that they do not delay heartbeats.
        self._pools = [
            NodePool(
                parse_addresses(",".join(values[BOOTSTRAP_SERVERS])),
                ClientIdentity(values[CLIENT_ID] or "odradek-streams", VERSION),
                connector=connector or connector_for(values, token),
                rng=rng,
                connect_timeout_s=values[SOCKET_CONNECTION_SETUP_TIMEOUT_MS] / 1_000,
            )
            for _ in range(2)
        ]
        self._pools[1].fall_back_on(self._pools[0])
        group_requester, self._offset_requester = (Requester(pool, request_timeout_s=request_timeout_s) for pool in self._pools)
        joining = StreamsGroupHeartbeatRequest(
            group_id=group_id,
            member_id=uuid_to_text(random_uuid(group_requester.pool.rng)),
            instance_id=values[setting.GROUP_INSTANCE_ID],
            rack_id=values[setting.CLIENT_RACK] or None,
            rebalance_timeout_ms=values[setting.MAX_POLL_INTERVAL_MS],
            topology=topology_message(subtopologies),
            process_id=process_id,
            user_endpoint=None if endpoint is None else StreamsGroupHeartbeatRequestEndpoint(*endpoint),
            client_tags=key_values(tags or {}),
        )
        self._coordinator = GroupCoordinator(group_requester, group_id, self._timeout_s, lists_brokers=True)
        described = None if description is None else description_message(description)
        heartbeats = self._heartbeats = StreamsHeartbeats(self._coordinator, joining, request_timeout_s, described)
        self._tasks = ClientTasks(lambda _: heartbeats.progress.set())
        self._commit_turn = asyncio.Lock()
        self._is_started = self._is_closed = False

    async def start(self) -> Self:
        """Start to join the group, as `async with` does. The cluster does not have to be up yet."""
        if self._is_started:
            raise Misuse("the member was already started; create a new one")
        self._is_started = True
        for pool in self._pools:
            await pool.__aenter__()
        self._tasks.begin(self._heartbeats.run(), "heartbeats")
        self._expect_close()
        return self

    async def close(self, *, timeout_s: float = CLOSE_TIMEOUT_S) -> None:
        """Leave the group; a static member keeps its tasks until its session expires. The caller must have stopped its tasks."""
        if not self._is_started or self._is_closed:
            return
        self._is_closed = True
        self._note_close()
        try:
            await self._tasks.end()
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    await self._heartbeats.driver.leave(is_for_good=False)
        finally:
            for pool in reversed(self._pools):
                await pool.__aexit__(None, None, None)

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        await self.close()

    @property
    def membership(self) -> GroupMembership:
        """This member's identity, for `Producer.send_offsets_to_transaction`."""
        return self._heartbeats.membership

    @property
    def statuses(self) -> Mapping[int, str]:
        """The details of the conditions that the coordinator currently reports, by `StreamsStatus`."""
        return self._heartbeats.statuses

    @property
    def is_rebalancing(self) -> bool:
        """Whether the member is waiting for its first tasks, or has an assignment that is not acknowledged."""
        return self._heartbeats.is_rebalancing

    def poll(self) -> StreamsAssignment | None:
        """Return the latest assignment unless it is acknowledged. A member that does not poll within `max.poll.interval.ms` leaves.

        Raises:
            ClientError: the member cannot be in the group, for example because its topology differs from the group's.
        """
        self._check()
        return self._heartbeats.poll()

    def acknowledge(self, assignment: StreamsAssignment) -> None:
        """Report that the caller runs only the tasks of `assignment`. The coordinator can then reassign the others."""
        self._heartbeats.acknowledge(assignment)

    async def commit(self, offsets: Mapping[TopicPartition, OffsetAndMetadata], topic_ids: Mapping[str, Uuid] | None = None) -> None:
        """Commit offsets of the input partitions of active tasks. With `topic_ids`, they cannot apply to a recreated topic.

        Raises:
            CommitFailed: the member was fenced, or no longer has one of the tasks.
            ClientError: the commit was rejected for another reason, or timed out.
        """
        self._check()
        deadline = Deadline.after(self._timeout_s)
        async with self._commit_turn:
            membership = self.membership
            if not offsets:
                return
            if membership.is_lost:
                raise CommitFailed(ErrorCode.UNKNOWN_MEMBER_ID, f"this member was evicted from the group {membership.group_id}")
            call = CommitOffsets(offsets, membership, topic_ids)
            errors = (await self._offset_requester.ask(call, [membership.group_id], deadline)).single()
        for error in errors.values():
            if error is not None and error.code in _REBALANCED:
                self._heartbeats.driver.hurry.set()
                raise CommitFailed(error.code)
            if error is not None:
                raise error

    async def committed_offsets(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, OffsetAndMetadata]:
        """The offsets at which tasks start, from this member's coordinator. Waits for transactions that are committing them.

        Raises:
            ClientError: the request was rejected, or timed out.
        """
        self._check()
        if not partitions:
            return {}
        call = FetchOffsetsAsMember(partitions, lambda: None if self.membership.is_lost else self._coordinator.node_id)
        found = (await self._offset_requester.ask(call, [self._coordinator.group_id], Deadline.after(self._timeout_s))).single()
        return {
            one: OffsetAndMetadata(found[one].offset, found[one].metadata, found[one].leader_epoch) for one in partitions if one in found
        }

    async def request_shutdown(self) -> None:
        """Request that all members stop, and return when the coordinator has confirmed it. The caller must have stopped its tasks.

        Raises:
            ClientError: the request was rejected, or timed out.
        """
        heartbeats, deadline = self._heartbeats, Deadline.after(self._timeout_s)
        heartbeats.is_shutdown_requested = True
        heartbeats.driver.hurry.set()
        while StreamsStatus.SHUTDOWN_APPLICATION not in heartbeats.statuses:
            assignment = self.poll()
            if assignment is not None and assignment.is_lost:
                self.acknowledge(assignment)
            if deadline.remaining_s() == 0:
                raise OperationTimedOut(f"the coordinator did not confirm the shutdown request within {self._timeout_s:.3g} s")
            heartbeats.progress.clear()
            await first_of([heartbeats.progress], deadline.remaining_s())

    def _spare_heartbeat(self) -> StreamsGroupHeartbeatRequest | None:
        """For `keepalive`, which calls this from another thread."""
        return self._heartbeats.spare_request()

    def _check(self) -> None:
        if not self._is_started or self._is_closed:
            raise Misuse("the member is not open: use `async with StreamsGroupMember(...) as member`")
        self._tasks.check()
        if self._heartbeats.failure is not None:
            raise self._heartbeats.failure
