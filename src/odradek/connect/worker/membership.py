"""A worker's group membership: its assignment and the current leader.

All members rejoin when there is work to assign. They keep running during the rebalance, and stop only the work that is revoked. A member
that has been removed from the group stops everything, because other workers may already run its work.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, Protocol, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import StartRefused
from odradek.client.errors import BrokerError, ClientError
from odradek.connect.core.configs import Configs, TaskId
from odradek.connect.core.group_messages import PROTOCOL, PROTOCOL_TYPE, Assignment, Claim
from odradek.connect.core.reconciling import configured
from odradek.connect.core.task_assignor import Sharing
from odradek.connect.core.worker_settings import WorkerSettings
from odradek.connect.store.errors import StoreFailed
from odradek.protocol.messages.join_group import JoinGroupResponse
from odradek.services.group_access import GroupAccess
from odradek.services.group_membership import FORGOTTEN, GroupTerms, ServiceMember

log = logging.getLogger("odradek.connect")

_PAUSE_S: Final = 0.2


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Place:
    """A worker's view of its group. `leader_url` is empty while the leader is unknown."""

    work: frozenset[TaskId] = frozenset()
    leader_url: str = ""
    is_leading: bool = False
    generation: int = 0


class Membership(Protocol):
    """`run` runs as an asyncio task for the worker's lifetime. `on_change` is called when `place` changes."""

    place: Place
    # This worker's REST URL.
    url: str
    on_change: Callable[[], None]
    # The connectors and tasks that this worker still runs, which must not be assigned elsewhere.
    held: Callable[[], frozenset[TaskId]]

    async def run(self) -> None: ...

    def on_config(self) -> None:
        """Called when the set of connectors and tasks may have changed."""
        ...

    def on_given_back(self) -> None:
        """Called after revoked work has stopped."""
        ...


@final
class SoleMember:
    """A standalone worker, which runs everything."""

    def __init__(self, configs: Configs, url: str) -> None:
        self._configs = configs
        self.url = url
        self.place = Place()
        self.on_change: Callable[[], None] = lambda: None
        self.held: Callable[[], frozenset[TaskId]] = frozenset

    async def run(self) -> None:
        self.on_config()
        await asyncio.Event().wait()

    def on_config(self) -> None:
        self.place = Place(work=frozenset(configured(self._configs)), leader_url=self.url, is_leading=True)
        self.on_change()

    def on_given_back(self) -> None:
        """Does nothing, because no other worker waits for revoked work."""


@final
class GroupMember:
    """A distributed worker, which the other members identify by the URL in `access`."""

    def __init__(
        self,
        settings: WorkerSettings,
        configs: Configs,
        access: GroupAccess,
        catch_up: Callable[[], Awaitable[None]],
    ) -> None:
        """`catch_up` reads the config topic to its end."""
        self.place = Place()
        self.on_change: Callable[[], None] = lambda: None
        self.held: Callable[[], frozenset[TaskId]] = frozenset
        self._settings = settings
        self._configs = configs
        terms = GroupTerms(
            protocol_type=PROTOCOL_TYPE,
            protocol=PROTOCOL,
            session_s=settings.session_timeout_ms / 1_000,
            rebalance_s=settings.rebalance_timeout_ms / 1_000,
        )
        self._membership = ServiceMember(access.coordinator, terms)
        self._predecessor = access.predecessor
        self.url = access.url
        self._catch_up = catch_up
        self._sharing = Sharing(settings.scheduled_rebalance_max_delay_ms)
        self._has_to_join = asyncio.Event()
        self._shared: set[TaskId] = set()
        self._revoked: frozenset[TaskId] = frozenset()
        self._join_again_s: float | None = None

    def on_config(self) -> None:
        if configured(self._configs) != self._shared:
            self._has_to_join.set()

    def on_given_back(self) -> None:
        if self._revoked and not self._revoked & self.held():
            self._revoked = frozenset()
            self._has_to_join.set()

    async def run(self) -> None:
        """Raises StartRefused if the group's members use another protocol."""
        try:
            while True:
                try:
                    async with self._predecessor.removed(self.url):
                        await self._take(await self._join())
                    if not await self._membership.stay(self._pause):
                        self._lose()
                except (ClientError, StoreFailed) as error:
                    if isinstance(error, BrokerError):
                        self._heed(error)
                    log.warning("cannot reach the coordinator of the Connect group", extra={"reason": str(error)})
                    if not self._membership.is_in_session:
                        self._lose()
                    await asyncio.sleep(_PAUSE_S)
        finally:
            await self._membership.leave("the worker was stopped")

    def _lose(self) -> None:
        """Drop the assignment, because other workers may now run this worker's tasks."""
        if self.place.work:
            log.error(
                "this worker was evicted from its group and is stopping its tasks",
                extra={
                    "own_address": self.url,
                    "help": (
                        "the worker or the cluster was unavailable for longer than session.timeout.ms; "
                        "other workers take over, and this worker rejoins"
                    ),
                },
            )
        self.place = Place()
        self.on_change()

    async def _join(self) -> Assignment:
        self._has_to_join.clear()
        return Assignment.read(await self._membership.join(self._claim, self._share))

    def _claim(self) -> bytes:
        return Claim(url=self.url, config_offset=self._configs.offset, work=self.place.work | self.held()).encode()

    async def _share(self, joined: JoinGroupResponse) -> dict[str, bytes]:
        """Compute the assignments as the leader. It catches up first, so that its configuration is at least as new as any member's."""
        await self._catch_up()
        claims = {member.member_id: Claim.read(member.metadata) for member in joined.members}
        now_ms = round(asyncio.get_running_loop().time() * 1_000)
        shares = self._sharing.share(claims, configured(self._configs), now_ms)
        return {
            member_id: Assignment(
                leader_id=joined.member_id,
                leader_url=self.url,
                config_offset=self._configs.offset,
                work=frozenset(share.work),
                revoked=frozenset(share.revoked),
                delay_ms=shares.delay_ms,
            ).encode()
            for member_id, share in shares.by_member.items()
        }

    async def _take(self, assignment: Assignment) -> None:
        if assignment.config_offset > self._configs.offset:
            await self._catch_up()
        self._shared = configured(self._configs)
        self._revoked = assignment.revoked & self._shared
        now_s = asyncio.get_running_loop().time()
        self._join_again_s = now_s + assignment.delay_ms / 1_000 if assignment.delay_ms else None
        is_leading = assignment.leader_id == self._membership.member_id
        self.place = Place(
            work=assignment.work, leader_url=assignment.leader_url, is_leading=is_leading, generation=self._membership.generation
        )
        if not is_leading and assignment.leader_url == self.url:
            log.error(
                "another worker advertises the same URL, so requests cannot be forwarded between them",
                extra={
                    "own_address": self.url,
                    "help": "start workers on different machines with --host, or set rest.advertised.host.name",
                },
            )
        log.info(
            "the workers completed a rebalance",
            extra={
                "generation": self._membership.generation,
                "leader": assignment.leader_url,
                "own_tasks": len(assignment.work),
                "delay_ms": assignment.delay_ms,
            },
        )
        self.on_change()
        self.on_given_back()

    async def _pause(self) -> bool:
        """Wait until the next heartbeat is due or a rejoin is needed. Returns whether to rejoin."""
        loop = asyncio.get_running_loop()
        pause_s = self._settings.heartbeat_interval_ms / 1_000
        if self._join_again_s is not None:
            pause_s = min(pause_s, max(self._join_again_s - loop.time(), 0))
        with suppress(TimeoutError):
            async with asyncio.timeout(pause_s):
                await self._has_to_join.wait()
        return self._has_to_join.is_set() or (self._join_again_s is not None and loop.time() >= self._join_again_s)

    def _heed(self, refused: BrokerError) -> None:
        """Handle a coordinator error. Raises StartRefused if the group's members use another protocol."""
        if refused.code in FORGOTTEN:
            self._lose()
        elif refused.code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL:
            raise StartRefused(
                f"the group {self._settings.group_id} has workers of another implementation, such as Apache Kafka's, which cannot share "
                "work with Odradek's; stop them first, or use another group.id with separate topics"
            ) from refused
