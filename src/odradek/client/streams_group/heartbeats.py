"""The heartbeats of a streams group member, and the state that they maintain (`StreamsGroupHeartbeatRequestManager.java`).

The coordinator reassigns a task as soon as a heartbeat omits it. Every heartbeat therefore lists the tasks that the application runs, and
also those that it may have started: the tasks of the latest assignment, and of every assignment that it has polled but not acknowledged.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable
from copy import copy
from dataclasses import replace
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client.consumer.core.group_membership import GroupMembership, log_fields
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.client.errors import BrokerError, ClientError
from odradek.client.membership.core.epoch_state import JOINING, LEAVING, LEAVING_FOR_A_WHILE, EpochState
from odradek.client.membership.epoch_driver import EpochAdapter, EpochDriver
from odradek.client.runtime.signals import Signal
from odradek.client.streams_group.messages import StreamsAssignment, StreamsStatus, StreamsTask, partitions_by_endpoint, task_ids
from odradek.protocol.messages.streams_group_describe import StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, TaskIds
from odradek.protocol.messages.streams_group_heartbeat import (
    StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse,
    StreamsGroupHeartbeatResponseTaskIds,
)
from odradek.protocol.messages.streams_group_topology_description_update import (
    StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse,
    TopologyDescription,
)

log = logging.getLogger("odradek.client")

NO_ENDPOINTS: Final = -1
_NOTHING: Final = StreamsAssignment()
_LOST: Final = StreamsAssignment(is_lost=True)
# Coordinators reject another topology with the general code INVALID_REQUEST, so only the message identifies that case.
_TOPOLOGY_REJECTION: Final = "Topology updates are not supported"


def _with_advice(error: ClientError, group_id: str) -> ClientError:
    """Add the cause and the remedies to the rejection of a changed topology. Any other error is returned unchanged."""
    if not isinstance(error, BrokerError) or not error.message.startswith(_TOPOLOGY_REJECTION):
        return error
    return BrokerError(
        error.code,
        f"{error.message} This program's topology differs from that of the streams group {group_id}. Stop all instances. "
        f"To keep the offsets, run this program once with group.protocol=classic. Otherwise, run `odradek group delete {group_id}`",
    )


@final
class StreamsHeartbeats(EpochAdapter[StreamsGroupHeartbeatResponse]):
    """`run` is a task of the member. `joining` is the request with which the member joins, without task lists."""

    response_type = StreamsGroupHeartbeatResponse
    requirement = "the feature streams.version=1, and streams in group.coordinator.rebalance.protocols"

    def __init__(
        self,
        coordinator: GroupCoordinator,
        joining: StreamsGroupHeartbeatRequest,
        request_timeout_s: float,
        description: TopologyDescription | None,
    ) -> None:
        self.statuses: dict[int, str] = {}
        self.failure: ClientError | None = None
        self.is_shutdown_requested = False
        # Set when a heartbeat has ended.
        self.progress = Signal()
        self._coordinator = coordinator
        self._joining = joining
        self._description = description
        self._request_timeout_s = request_timeout_s
        self._state = EpochState(joining.group_id, joining.member_id, joining.instance_id, coordinator.requester.pool.rng)
        self.driver = EpochDriver(coordinator, self._state, self, request_timeout_s)
        self._endpoints_epoch = NO_ENDPOINTS
        # What the coordinator last sent, what the application last acknowledged, and what it last polled.
        self._target = self._applied = self._polled = _NOTHING
        # The tasks of all assignments that the application has polled since it was last up to date.
        self._applying = _NOTHING
        # The identity before the member was fenced. Commits keep it until the member has rejoined, so that they are rejected.
        self._fenced_as: GroupMembership | None = None
        # The tasks that the heartbeat in flight lists.
        self._sent = self._held()
        self._polled_s = 0.0

    @property
    def membership(self) -> GroupMembership:
        return self._fenced_as or self._state.identity

    @property
    def is_rebalancing(self) -> bool:
        is_waiting = StreamsStatus.ASSIGNMENT_DELAYED in self.statuses or StreamsStatus.MISSING_INTERNAL_TOPICS in self.statuses
        return self._state.epoch == JOINING or self._target != self._applied or (is_waiting and not self._applied.active)

    def poll(self) -> StreamsAssignment | None:
        """Restart the poll timeout, and return the assignment if it is not acknowledged yet."""
        self._polled_s = asyncio.get_running_loop().time()
        if self._target is self._applied:
            return None
        if self._target is not self._polled:
            applying, target = self._applying, self._target
            self._polled = target
            self._applying = StreamsAssignment(
                active=applying.active | target.active, standby=applying.standby | target.standby, warmup=applying.warmup | target.warmup
            )
        return self._target

    def acknowledge(self, assignment: StreamsAssignment) -> None:
        """The application now runs exactly the tasks of `assignment`."""
        before = self._held()
        self._polled_s = asyncio.get_running_loop().time()
        self._applied = assignment
        if assignment == self._polled:
            self._applying = assignment
        if assignment.is_lost and self._target.is_lost:
            self._target = self._applied = self._polled = self._applying = _NOTHING
        if assignment.is_lost or self._held() != before:
            self.driver.hurry.set()

    async def run(self) -> None:
        """Send heartbeats until cancelled or until an error that a retry cannot fix."""
        self._polled_s = asyncio.get_running_loop().time()
        await self.driver.run(self._is_alive)

    def _is_alive(self) -> bool:
        idle_s = asyncio.get_running_loop().time() - self._polled_s
        return idle_s < self._joining.rebalance_timeout_ms / 1_000 or self.is_shutdown_requested

    def may_join(self) -> bool:
        return not self._target.is_lost

    def on_error(self, error: ClientError) -> bool:
        self.failure = _with_advice(error, self._joining.group_id)
        self.progress.set()
        return False

    def after_step(self) -> None:
        self.progress.set()

    def spare_request(self) -> StreamsGroupHeartbeatRequest | None:
        """A heartbeat whose response this member will not see. It has the effect of one whose response was lost."""
        if (epoch := self._state.epoch) == JOINING:
            return None
        self._state.needs_resync = True
        return self._request(epoch)

    def request(self, epoch: int, *, is_resync: bool) -> StreamsGroupHeartbeatRequest:
        self._sent = self._held()
        return self._request(epoch)

    async def on_accepted(self, response: StreamsGroupHeartbeatResponse, *, has_joined: bool, is_resync: bool) -> None:
        if has_joined:
            log.info("joined the group", extra=log_fields(self._state.identity))
        self._take(response)
        if is_resync and response.active_tasks is None and not await self._recover_assignment():
            self._state.needs_resync = True
        if any(before - now for before, now in zip(self._sent, self._held(), strict=True)):
            # The coordinator has revoked a task that the application never started.
            self.driver.hurry.set()
        if response.topology_description_required and self._description is not None:
            await self._send_description(self._description)

    async def _send_description(self, description: TopologyDescription) -> None:
        """A failure does not affect the membership, and the coordinator requests the description again (KIP-1331)."""
        request = StreamsGroupTopologyDescriptionUpdateRequest(self._joining.group_id, self._joining.member_id, 0, description)
        try:
            response = await self._coordinator.ask(request, StreamsGroupTopologyDescriptionUpdateResponse, self._request_timeout_s)
            if response.error_code != ErrorCode.NONE:
                raise BrokerError(response.error_code, response.error_message)
        except ClientError as error:
            log.info("the topology description was not stored", extra=log_fields(self._state.identity) | {"reason": str(error)})

    def _request(self, epoch: int) -> StreamsGroupHeartbeatRequest:
        request = copy(self._joining) if epoch == JOINING else StreamsGroupHeartbeatRequest(self._joining.group_id, self._joining.member_id)
        request.member_epoch = epoch
        request.endpoint_information_epoch = self._endpoints_epoch
        request.shutdown_application = self.is_shutdown_requested
        request.instance_id = self._joining.instance_id
        if epoch not in (LEAVING, LEAVING_FOR_A_WHILE):
            request.active_tasks, request.standby_tasks, request.warmup_tasks = map(task_ids, self._held())
        return request

    def _held(self) -> tuple[frozenset[StreamsTask], ...]:
        """Return the active, standby and warm-up tasks that the application runs or may be about to start."""
        applied, applying, target = self._applied, self._applying, self._target
        return (
            applied.active | applying.active | target.active,
            applied.standby | applying.standby | target.standby,
            applied.warmup | applying.warmup | target.warmup,
        )

    def _take(self, response: StreamsGroupHeartbeatResponse) -> None:
        self._fenced_as = None
        if response.status is not None:
            self._take_statuses({status.status_code: status.status_detail for status in response.status})
        target = replace(self._target, epoch=response.member_epoch)
        if response.active_tasks is not None:
            target = _with_tasks(target, response.active_tasks, response.standby_tasks or (), response.warmup_tasks or ())
        if response.partitions_by_user_endpoint is not None:
            active, standby = partitions_by_endpoint(response.partitions_by_user_endpoint)
            target = replace(target, active_by_endpoint=active, standby_by_endpoint=standby)
            self._endpoints_epoch = response.endpoint_information_epoch
        if target != self._target:
            self._target = target

    def _take_statuses(self, statuses: dict[int, str]) -> None:
        for code, detail in statuses.items():
            if self.statuses.get(code) != detail:
                # The broker appends the reason after a semicolon if it cannot create the internal topics.
                is_normal = code == StreamsStatus.ASSIGNMENT_DELAYED or (
                    code == StreamsStatus.MISSING_INTERNAL_TOPICS and ";" not in detail
                )
                extra = log_fields(self._state.identity) | {"status": detail}
                log.log(logging.INFO if is_normal else logging.WARNING, "the streams group has a new status", extra=extra)
        self.statuses = statuses

    async def _recover_assignment(self) -> bool:
        """Look up the member's tasks, because Apache Kafka does not resend them after a lost response. Return whether that worked."""
        self._endpoints_epoch = NO_ENDPOINTS
        request = StreamsGroupDescribeRequest([self._joining.group_id])
        response = await self._coordinator.ask(request, StreamsGroupDescribeResponse, self._request_timeout_s)
        for member in (member for group in response.groups for member in group.members):
            if (member.member_id, member.member_epoch) == (self._joining.member_id, self._state.epoch):
                tasks = member.assignment
                target = _with_tasks(self._target, tasks.active_tasks, tasks.standby_tasks, tasks.warmup_tasks)
                if target != self._target:
                    self._target = target
                return True
        return False

    def on_evicted(self, former: GroupMembership | None, reason: str) -> None:
        if former is not None:
            log.warning("evicted from the group", extra=log_fields(former) | {"reason": reason})
            self._fenced_as = replace(former, is_lost=True)
        self._endpoints_epoch, self._target = NO_ENDPOINTS, _LOST


def _with_tasks(assignment: StreamsAssignment, *by_role: Iterable[StreamsGroupHeartbeatResponseTaskIds | TaskIds]) -> StreamsAssignment:
    active, standby, warmup = (frozenset((one.subtopology_id, index) for one in listed for index in one.partitions) for listed in by_role)
    return replace(assignment, active=active, standby=standby, warmup=warmup)
