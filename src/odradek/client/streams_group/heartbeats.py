"""The heartbeats of a streams group member, and the state that they maintain (`StreamsGroupHeartbeatRequestManager.java`).

The coordinator reassigns a task as soon as a heartbeat omits it. Every heartbeat therefore lists the tasks that the application runs, and
also those that it may have started: the tasks of the latest assignment, and of every assignment that it has polled but not acknowledged.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable
from contextlib import suppress
from copy import copy
from dataclasses import replace
from typing import Final, final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.group_coordinator import ELSEWHERE, GroupCoordinator
from odradek.client.consumer.group_member import STALLED
from odradek.client.errors import ClientError, ConnectionLost, OperationTimedOut
from odradek.client.heartbeat_errors import heartbeat_error
from odradek.client.runtime.signals import Signal, first_of
from odradek.client.streams_group.messages import StreamsAssignment, StreamsStatus, StreamsTask, partitions_by_endpoint, task_ids
from odradek.protocol.messages.streams_group_describe import StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, TaskIds
from odradek.protocol.messages.streams_group_heartbeat import (
    StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse,
    StreamsGroupHeartbeatResponseTaskIds,
)

log = logging.getLogger("odradek.client")

JOINING: Final = 0
LEAVING: Final = -1
NO_ENDPOINTS: Final = -1
# The interval until the coordinator has set one, and after a failure.
RETRY_S: Final = 0.1
# Apache Kafka 4.3 can fail a heartbeat with UNKNOWN_SERVER_ERROR for a transient reason: it cannot list endpoints while its coordinator has
# not seen a new source topic yet. The error is fatal only after this many consecutive attempts, which take about five seconds.
SERVER_ERRORS_MAX: Final = 50
_FENCED: Final = frozenset({ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH})
_NOTHING: Final = StreamsAssignment()
_LOST: Final = StreamsAssignment(is_lost=True)


@final
class StreamsHeartbeats:
    """`run` is a task of the member. `joining` is the request with which the member joins, without task lists."""

    def __init__(self, coordinator: GroupCoordinator, joining: StreamsGroupHeartbeatRequest, request_timeout_s: float) -> None:
        self.statuses: dict[int, str] = {}
        self.failure: ClientError | None = None
        self.is_shutdown_requested = False
        # Set when the next heartbeat should not wait for its interval, and when a heartbeat has ended.
        self.hurry = Signal()
        self.progress = Signal()
        self._coordinator = coordinator
        self._joining = joining
        self._request_timeout_s = request_timeout_s
        self._interval_s = RETRY_S
        self._epoch = JOINING
        self._endpoints_epoch = NO_ENDPOINTS
        # What the coordinator last sent, what the application last acknowledged, and what it last polled.
        self._target = self._applied = self._polled = _NOTHING
        # The tasks of all assignments that the application has polled since it was last up to date.
        self._applying = _NOTHING
        # The identity before the member was fenced. Commits keep it until the member has rejoined, so that they are rejected.
        self._fenced_as: GroupMembership | None = None
        self._may_be_member = self._has_spare_request = False
        self._may_have_missed_response = False
        self._server_errors_count = 0
        self._polled_s = 0.0

    @property
    def membership(self) -> GroupMembership:
        return self._fenced_as or GroupMembership(self._joining.group_id, self._epoch, self._joining.member_id)

    @property
    def is_rebalancing(self) -> bool:
        is_waiting = StreamsStatus.ASSIGNMENT_DELAYED in self.statuses or StreamsStatus.MISSING_INTERNAL_TOPICS in self.statuses
        return self._epoch == JOINING or self._target != self._applied or (is_waiting and not self._applied.active)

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
            self.hurry.set()

    async def run(self) -> None:
        """Send heartbeats until cancelled or until an error that a retry cannot fix."""
        loop = asyncio.get_running_loop()
        self._polled_s = loop.time()
        while self.failure is None:
            self.hurry.clear()
            wait_s = self._interval_s
            if loop.time() - self._polled_s >= self._joining.rebalance_timeout_ms / 1_000 and not self.is_shutdown_requested:
                if self._may_be_member:
                    self._fence(STALLED)
                    await self.leave()
            elif not self._target.is_lost:
                try:
                    wait_s = self._interval_s if await self._beat() else RETRY_S
                except (ConnectionLost, OperationTimedOut):
                    wait_s = RETRY_S
                except ClientError as error:
                    self.failure = error
            self.progress.set()
            await first_of([self.hurry], wait_s)

    def spare_request(self) -> StreamsGroupHeartbeatRequest | None:
        """A heartbeat whose response this member will not see. It has the effect of one whose response was lost."""
        if (epoch := self._epoch) == JOINING:
            return None
        self._has_spare_request = True
        return self._request(epoch)

    async def leave(self) -> None:
        """Leave the group. If the request fails, the session times out."""
        if self._may_be_member:
            self._may_be_member = False
            with suppress(ClientError):
                await self._coordinator.ask(self._request(LEAVING), StreamsGroupHeartbeatResponse)

    async def _beat(self) -> bool:
        """Send one heartbeat, and return whether it succeeded."""
        request, held = self._request(self._epoch), self._held()
        # A heartbeat can take effect although it fails.
        may_have_missed, self._may_have_missed_response, self._may_be_member = self._may_have_missed_response, True, True
        may_have_missed, self._has_spare_request = may_have_missed or self._has_spare_request, False
        response = await self._coordinator.ask(request, StreamsGroupHeartbeatResponse, self._request_timeout_s)
        code = response.error_code
        self._server_errors_count = self._server_errors_count + 1 if code == ErrorCode.UNKNOWN_SERVER_ERROR else 0
        if code == ErrorCode.NONE:
            self._take(response)
            if not may_have_missed or response.active_tasks is not None or await self._recover_assignment():
                self._may_have_missed_response = False
            if any(before - now for before, now in zip(held, self._held(), strict=True)):
                # The coordinator has revoked a task that the application never started.
                self.hurry.set()
            return True
        if code in ELSEWHERE:
            self._coordinator.lost()
        elif code in _FENCED or (code == ErrorCode.GROUP_ID_NOT_FOUND and request.member_epoch != JOINING):
            self._fence(error_entry(code).name)
        elif not error_entry(code).retriable and not 0 < self._server_errors_count < SERVER_ERRORS_MAX:
            requirement = "the feature streams.version=1, and streams in group.coordinator.rebalance.protocols"
            raise heartbeat_error(code, response.error_message, requirement)
        return False

    def _request(self, epoch: int) -> StreamsGroupHeartbeatRequest:
        request = copy(self._joining) if epoch == JOINING else StreamsGroupHeartbeatRequest(self._joining.group_id, self._joining.member_id)
        request.member_epoch = epoch
        request.endpoint_information_epoch = self._endpoints_epoch
        request.shutdown_application = self.is_shutdown_requested
        if epoch != LEAVING:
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
        was_joining, self._epoch, self._fenced_as = self._epoch == JOINING, response.member_epoch, None
        if was_joining:
            log.info("joined the group", extra=self._described())
        self._interval_s = response.heartbeat_interval_ms / 1_000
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
                extra = self._described() | {"status": detail}
                log.log(logging.INFO if is_normal else logging.WARNING, "the streams group has a new status", extra=extra)
        self.statuses = statuses

    async def _recover_assignment(self) -> bool:
        """Look up the member's tasks, because Apache Kafka does not resend them after a lost response. Return whether that worked."""
        self._endpoints_epoch = NO_ENDPOINTS
        request = StreamsGroupDescribeRequest([self._joining.group_id])
        response = await self._coordinator.ask(request, StreamsGroupDescribeResponse, self._request_timeout_s)
        for member in (member for group in response.groups for member in group.members):
            if (member.member_id, member.member_epoch) == (self._joining.member_id, self._epoch):
                tasks = member.assignment
                target = _with_tasks(self._target, tasks.active_tasks, tasks.standby_tasks, tasks.warmup_tasks)
                if target != self._target:
                    self._target = target
                return True
        return False

    def _fence(self, reason: str) -> None:
        if self._epoch != JOINING:
            log.warning("evicted from the group", extra=self._described() | {"reason": reason})
            self._fenced_as = replace(self.membership, is_lost=True)
        self._epoch, self._endpoints_epoch, self._target = JOINING, NO_ENDPOINTS, _LOST

    def _described(self) -> dict[str, object]:
        return {"group": self._joining.group_id, "member_id": self._joining.member_id, "generation": self._epoch}


def _with_tasks(assignment: StreamsAssignment, *by_role: Iterable[StreamsGroupHeartbeatResponseTaskIds | TaskIds]) -> StreamsAssignment:
    active, standby, warmup = (frozenset((one.subtopology_id, index) for one in listed for index in one.partitions) for listed in by_role)
    return replace(assignment, active=active, standby=standby, warmup=warmup)
