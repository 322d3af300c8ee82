"""Lets one run at a time change a cluster.

The lock is the membership of a classic group. Each run joins with a unique protocol name, and a coordinator rejects a member that shares no
protocol with the others. So the group has at most one member, whose session expires after a kill.

A run holds the lock while DescribeGroups lists it. It does not wait for the response to JoinGroup, which the coordinator delays by
`group.initial.rebalance.delay.ms`.
"""

from __future__ import annotations

import asyncio
import secrets
import time
from collections.abc import Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from typing import Final, final

from odradek.apply.cluster import Cluster
from odradek.apply.errors import ApplyError
from odradek.base.error_codes import ErrorCode
from odradek.client.admin.core.group_calls import DescribeGroups
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.client.errors import BrokerError, ClientError, ConnectionLost, NoBrokersAvailable, OperationTimedOut
from odradek.client.membership.core.retries import outcome_of
from odradek.client.runtime.loop_time import RealTimeLoop
from odradek.protocol.messages.join_group import JoinGroupResponse
from odradek.protocol.messages.leave_group import MemberIdentity
from odradek.services.group_membership import GroupTerms, ServiceMember

GROUP_ID: Final = "odradek-apply"
PROTOCOL_TYPE: Final = "lock"
# Shorter than the default timeout, so that the next run outwaits a killed one.
SESSION_S: Final = 20.0
_HEARTBEAT_S: Final = 2.0
_LEAVE_S_MAX: Final = 5.0
_PAUSE_S_MIN: Final = 0.01
_PAUSE_S_MAX: Final = 0.25


@final
class RunLock:
    """If the cluster does not offer the lock to this user, the run continues, and `notes` has the reason."""

    def __init__(self, cluster: Cluster) -> None:
        self.notes: list[str] = []
        self._cluster = cluster
        self._member: _MemberThread | None = None
        self._held_as: str | None = None
        self._other_host: str | None = None

    def acquire(self) -> None:
        """Raises ApplyError if another run keeps the lock for the whole timeout."""
        if not self._cluster.options.takes_lock:
            return
        # An unreachable cluster or a wrong password must fail the run here, and not after a second attempt without the lock.
        self._cluster.run(self._cluster.admin.describe_topics([]))
        try:
            self._held_as = self._wait_for_membership()
        except ClientError as error:
            self.close()
            if self._other_host is not None and not _is_denial(error):
                raise ApplyError(
                    f"nothing was changed, because a run from {self._other_host} has the lock",
                    why=f"it is the member of the group {GROUP_ID}; the lock of a killed run expires after {SESSION_S:g} s",
                    help_line="run the command again, or wait longer with --timeout",
                ) from error
            self._continue_unlocked(error)

    def check(self) -> None:
        """Raises ApplyError if the lock has expired, because the plan may then be out of date."""
        if self._held_as is None:
            return
        try:
            members = self._host_by_member()
        except BrokerError as error:
            if not _is_denial(error):
                raise
            # The plan itself can revoke the permission.
            self._continue_unlocked(error)
            return
        if self._held_as not in members:
            raise ApplyError("this run has lost its lock", why="it was suspended, or lost contact with the group coordinator")

    def close(self) -> None:
        """If the coordinator is unreachable, the session expires instead."""
        member, self._member = self._member, None
        if member is None:
            return
        member.stop()
        if member.member_id:
            # These connections are already authenticated, so they also work after the run has changed its own password.
            coordinator = GroupCoordinator(self._cluster.admin.requester, GROUP_ID, _LEAVE_S_MAX)
            with suppress(ClientError):
                self._cluster.run(coordinator.leave([MemberIdentity(member_id=member.member_id, reason="the run has ended")]))

    def _wait_for_membership(self) -> str:
        self._cluster.progress.show("taking the lock")
        # This comes first, so that a user without the permission causes only one denial.
        hosts = self._host_by_member()
        member = self._member = _MemberThread(self._cluster)
        deadline_s = time.monotonic() + self._cluster.timeout_s
        pause_s = _PAUSE_S_MIN
        while (member_id := member.member_id) not in hosts:
            for host in hosts.values():
                self._other_host = host
                self._cluster.progress.show(f"waiting for a run from {host}, which has the lock")
            member.raise_failure()
            if time.monotonic() > deadline_s:
                raise ClientError("the coordinator did not admit this run in time")
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, _PAUSE_S_MAX)
            hosts = self._host_by_member()
        return member_id

    def _host_by_member(self) -> dict[str, str]:
        try:
            group = self._cluster.each(DescribeGroups(PROTOCOL_TYPE), [GROUP_ID]).single()
        except BrokerError as error:
            if error.code != ErrorCode.GROUP_ID_NOT_FOUND:
                raise
            return {}
        return {member.member_id: member.host.removeprefix("/") for member in group.members}

    def _continue_unlocked(self, error: ClientError) -> None:
        self._held_as = None
        reason = f"cannot join the group {GROUP_ID}: {error}"
        if _is_denial(error):
            reason = f"it needs a Read ACL on group:{GROUP_ID}"
        self.notes.append(f"this run has no lock against other runs: {reason}")


def _is_denial(error: ClientError) -> bool:
    return isinstance(error, BrokerError) and error.code == ErrorCode.GROUP_AUTHORIZATION_FAILED


@final
class _MemberThread:
    """Joins the group and sends heartbeats, while the run's own thread blocks on the services."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._member: ServiceMember | None = None
        self._stopping: Future[None] = Future()
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="apply-lock")
        self._running = self._thread.submit(self._run)

    @property
    def member_id(self) -> str:
        return "" if self._member is None else self._member.member_id

    def raise_failure(self) -> None:
        if self._running.done():
            self._running.result()

    def stop(self) -> None:
        self._stopping.set_result(None)
        self._thread.shutdown()

    def _run(self) -> None:
        with asyncio.Runner(loop_factory=RealTimeLoop) as runner:
            runner.run(self._run_until_stopped())

    async def _run_until_stopped(self) -> None:
        terms = GroupTerms(protocol_type=PROTOCOL_TYPE, protocol=secrets.token_hex(16), session_s=SESSION_S, rebalance_s=SESSION_S)
        async with self._cluster.new_admin() as admin:
            self._member = ServiceMember(GroupCoordinator(admin.requester, GROUP_ID, SESSION_S, lists_brokers=True), terms)
            membership = asyncio.create_task(_keep_membership(self._member), name="apply lock")
            await asyncio.wait([membership, asyncio.wrap_future(self._stopping)], return_when=asyncio.FIRST_COMPLETED)
            membership.cancel()
            with suppress(asyncio.CancelledError):
                await membership


async def _keep_membership(member: ServiceMember) -> None:
    """Raises ClientError if a retry cannot help."""

    async def assign_nothing(_: JoinGroupResponse) -> Mapping[str, bytes]:
        return {}

    async def pause() -> bool:
        await asyncio.sleep(_HEARTBEAT_S)
        return False

    while True:
        try:
            with suppress(ConnectionLost, NoBrokersAvailable, OperationTimedOut):
                await member.join(bytes, assign_nothing)
                await member.stay(pause)
        except BrokerError as error:
            must_wait = error.code in (ErrorCode.INCONSISTENT_GROUP_PROTOCOL, ErrorCode.REBALANCE_IN_PROGRESS)
            if not must_wait and outcome_of(error.code).is_error:
                raise
        await asyncio.sleep(_PAUSE_S_MAX)
