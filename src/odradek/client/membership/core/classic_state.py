"""The membership of a classic group, of consumers or of a service: JoinGroup, SyncGroup, and then heartbeats."""

from __future__ import annotations

from math import inf
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.membership.core.retries import Outcome, outcome_of
from odradek.protocol.messages.join_group import JoinGroupResponse

NO_GENERATION: Final = -1


@final
class ClassicState:
    """`member_id` is empty until the coordinator assigns one."""

    def __init__(self, group_id: str, instance_id: str | None, session_s: float) -> None:
        self.group_id: Final = group_id
        self.instance_id: Final = instance_id
        self.session_s: Final = session_s
        self.member_id = ""
        self.generation = NO_GENERATION
        self.is_joining = False
        # When the latest Heartbeat or SyncGroup request was sent that the coordinator has accepted.
        self.confirmed_s = -inf
        self._renewed_s = -inf

    @property
    def is_member(self) -> bool:
        return self.generation != NO_GENERATION

    @property
    def identity(self) -> GroupMembership:
        return GroupMembership(self.group_id, self.generation, self.member_id, self.instance_id)

    def session_left_s(self, now_s: float) -> float:
        """Negative if the session has expired. After a process pause, that happens before any heartbeat reports it."""
        return self._renewed_s + self.session_s - now_s

    def on_join(self, response: JoinGroupResponse, now_s: float) -> Outcome:
        if response.error_code == ErrorCode.MEMBER_ID_REQUIRED:
            self.member_id = response.member_id
            return Outcome.REJOIN
        if response.error_code == ErrorCode.NONE:
            self.member_id, self.generation, self._renewed_s = response.member_id, response.generation_id, now_s
        return Outcome.RETRY if response.error_code == ErrorCode.REBALANCE_IN_PROGRESS else self.on_sync(response.error_code)

    def on_sync(self, code: int) -> Outcome:
        outcome = Outcome.REJOIN if code == ErrorCode.REBALANCE_IN_PROGRESS else outcome_of(code)
        if outcome.ends_membership:
            self.forget()
        return outcome

    def on_heartbeat(self, sent_as: GroupMembership, sent_s: float, code: int) -> Outcome:
        """A join that has started since the heartbeat was sent supersedes its response."""
        if self.is_joining or sent_as != self.identity:
            return Outcome.ACCEPTED
        outcome = self.on_sync(code)
        if outcome in (Outcome.ACCEPTED, Outcome.REJOIN):
            # The coordinator's session timer started no earlier.
            self._renewed_s = max(self._renewed_s, sent_s)
            self.confirmed_s = max(self.confirmed_s, sent_s)
        return outcome

    def forget(self) -> None:
        """The member is out of the group, and joins as a new one."""
        self.member_id, self.generation, self._renewed_s = "", NO_GENERATION, -inf
