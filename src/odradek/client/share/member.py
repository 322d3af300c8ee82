"""The membership of a share consumer (`ShareMembershipManager.java`).

Partitions are not owned exclusively, so a new assignment takes effect immediately. Records that are already acquired stay locked, and can
be acknowledged even after the member has lost their partition.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.identifiers import Uuid, random_uuid, uuid_to_text
from odradek.client.connection.core.backoff import retry_backoff_ms
from odradek.client.consumer.group_coordinator import ELSEWHERE, GroupCoordinator
from odradek.client.errors import ClientError, ConnectionLost, OperationTimedOut
from odradek.client.heartbeat_errors import heartbeat_error
from odradek.client.runtime.signals import Signal, first_of
from odradek.client.share.inbox import Inbox
from odradek.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse

log = logging.getLogger("odradek.client")

JOIN_EPOCH: Final = 0
LEAVE_EPOCH: Final = -1
_FENCED: Final = frozenset({ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND})


@final
class ShareMember:
    """The consumer runs `run` as a task once it has subscribed. `on_heartbeat` is called whenever `assignment` may have changed."""

    def __init__(self, coordinator: GroupCoordinator, rack: str, inbox: Inbox, on_heartbeat: Callable[[], None]) -> None:
        self._coordinator = coordinator
        self._rack = rack or None
        self._inbox = inbox
        self._on_heartbeat = on_heartbeat
        self._rng = coordinator.requester.pool.rng
        self._epoch = JOIN_EPOCH
        # The subscription that the coordinator has confirmed. None makes the next heartbeat a full one, which returns the assignment.
        self._confirmed: frozenset[str] | None = None
        self._may_be_member = False
        self._error: ClientError | None = None
        self._hurry = Signal()
        self.member_id = uuid_to_text(random_uuid(self._rng))
        self.topics: frozenset[str] = frozenset()
        self.assignment: frozenset[tuple[Uuid, int]] = frozenset()

    def subscribe(self, topics: frozenset[str]) -> None:
        self.topics = topics
        self._hurry.set()

    async def run(self) -> None:
        failures_count = 0
        while True:
            self._hurry.clear()
            interval_ms = None
            try:
                interval_ms = await self._heartbeat()
            except (ConnectionLost, OperationTimedOut):
                pass
            except ClientError as error:
                self._inbox.fail(error)
                self._error = self._error if self._inbox.error is self._error else error
            if interval_ms is None:
                self._confirmed = None
            failures_count = failures_count + 1 if interval_ms is None else 0
            self._on_heartbeat()
            await first_of([self._hurry], (interval_ms or retry_backoff_ms(max(failures_count - 1, 0), self._rng)) / 1_000)

    async def _heartbeat(self) -> int | None:
        """Return the heartbeat interval, or None after an error that a retry can fix."""
        topics = self.topics
        request = ShareGroupHeartbeatRequest(self._coordinator.group_id, self.member_id, self._epoch)
        if topics != self._confirmed:
            request.rack_id, request.subscribed_topic_names = self._rack, sorted(topics)
        self._may_be_member = True
        response = await self._coordinator.ask(request, ShareGroupHeartbeatResponse)
        code = response.error_code
        if code == ErrorCode.NONE:
            if self._epoch == JOIN_EPOCH:
                log.info("joined the share group", extra={"group": request.group_id, "member": self.member_id})
            if self._inbox.error is self._error:
                # The error of an earlier heartbeat, which no poll has raised yet, is obsolete.
                self._inbox.error = None
            self._epoch, self._confirmed = response.member_epoch, topics
            if response.assignment is not None:
                self.assignment = frozenset((it.topic_id, index) for it in response.assignment.topic_partitions for index in it.partitions)
            return response.heartbeat_interval_ms
        if code in ELSEWHERE:
            self._coordinator.lost()
        elif code in _FENCED and self._epoch != JOIN_EPOCH:
            self._epoch, self.assignment = JOIN_EPOCH, frozenset()
        elif not error_entry(code).retriable:
            raise heartbeat_error(code, response.error_message, "the feature share.version=1")
        return None

    async def leave(self) -> None:
        """Leave the group. If the request fails, the member's session expires instead."""
        if self._may_be_member:
            with suppress(ClientError):
                request = ShareGroupHeartbeatRequest(self._coordinator.group_id, self.member_id, LEAVE_EPOCH)
                await self._coordinator.ask(request, ShareGroupHeartbeatResponse)
