"""The membership of a consumer (KIP-848), share (KIP-932) or streams (KIP-1071) group, where heartbeats also join and leave."""

from __future__ import annotations

from math import inf
from random import Random
from typing import Final, Protocol, final

from odradek.base.error_codes import ErrorCode
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.membership.core.retries import Outcome, Retries, outcome_of

JOINING: Final = 0
LEAVING: Final = -1
LEAVING_FOR_A_WHILE: Final = -2
# Errors that are reported only if they persist for this long.
PATIENCE_S: Final[dict[int, float]] = {
    # The session of a crashed predecessor ends within this time, unless `group.consumer.max.session.timeout.ms` was raised.
    ErrorCode.UNRELEASED_INSTANCE_ID: 65.0,
    # Apache Kafka 4.3 cannot list a streams group's endpoints while its coordinator has not seen a new source topic yet.
    ErrorCode.UNKNOWN_SERVER_ERROR: 5.0,
}


class EpochResponse(Protocol):
    """The fields that the three heartbeat responses share."""

    error_code: int
    error_message: str | None
    member_epoch: int
    heartbeat_interval_ms: int

    @property
    def member_id(self) -> str | None: ...


@final
class EpochState:
    """Each `on_send` is followed by `on_response` or `on_failure`."""

    def __init__(self, group_id: str, member_id: str, instance_id: str | None, rng: Random) -> None:
        self.group_id: Final = group_id
        self.instance_id: Final = instance_id
        self.member_id = member_id
        self.epoch = JOINING
        # The coordinator may have admitted the member even if no response has arrived.
        self.may_be_member = False
        # Whether the coordinator may lack some of the member's state, or the member may have missed a response.
        self.needs_resync = False
        # The error code of the latest response, and since when it has been the same.
        self.error_code: int = ErrorCode.NONE
        # When the latest heartbeat that was accepted was sent. The coordinator's session timer started no earlier.
        self.renewed_s = -inf
        self._error_since_s = 0.0
        self._interval_s: float | None = None
        self._retries = Retries(rng)

    @property
    def is_member(self) -> bool:
        return self.epoch > JOINING

    @property
    def identity(self) -> GroupMembership:
        return GroupMembership(self.group_id, self.epoch, self.member_id, self.instance_id)

    @property
    def interval_s(self) -> float:
        """The heartbeat interval that the coordinator has reported, or 0."""
        return self._interval_s or 0.0

    def delay_s(self) -> float:
        """The wait before the next heartbeat."""
        return self._retries.delay_s(self._interval_s)

    def session_left_s(self, now_s: float, assumed_session_s: float) -> float:
        """The coordinator does not report its session timeout, which must be well above the heartbeat interval that it does report."""
        return self.renewed_s + max(assumed_session_s, 2 * (self._interval_s or 0)) - now_s

    def on_send(self) -> bool:
        """Return whether this heartbeat must resynchronize. A change made while it is in flight sets `needs_resync` again."""
        is_resync, self.needs_resync, self.may_be_member = self.needs_resync, False, True
        return is_resync

    def on_failure(self, code: int = ErrorCode.NETWORK_EXCEPTION) -> None:
        """A heartbeat can take effect although it fails, and the coordinator then does not repeat its response."""
        self.error_code, self.needs_resync = code, True
        self._retries.record(is_failure=True)

    def on_response(self, response: EpochResponse, now_s: float) -> Outcome:
        code = response.error_code
        if code == ErrorCode.NONE:
            self.member_id, self.epoch, self.error_code = response.member_id or self.member_id, response.member_epoch, code
            self._interval_s = response.heartbeat_interval_ms / 1_000
            self._retries.record(is_failure=False)
            return Outcome.ACCEPTED
        if code != self.error_code:
            self._error_since_s = now_s
        self.on_failure(code)
        if now_s - self._error_since_s < PATIENCE_S.get(code, 0):
            return Outcome.RETRY
        # A group that has lost all members may have been deleted, or hold only offsets. Joining recreates it.
        outcome = Outcome.EVICTED if code == ErrorCode.GROUP_ID_NOT_FOUND and self.is_member else outcome_of(code)
        if outcome.ends_membership:
            self.forget()
        return outcome

    def forget(self) -> None:
        """The member is out of the group, so its next heartbeat joins."""
        self.epoch = JOINING

    def leave(self, *, is_for_good: bool) -> int | None:
        """Return the epoch of the last heartbeat, or None if none is needed. A static member keeps its assignment unless `is_for_good`."""
        if not self.may_be_member:
            return None
        self.may_be_member = False
        return LEAVING if is_for_good or self.instance_id is None else LEAVING_FOR_A_WHILE
