"""What the members of both group protocols have in common: the partitions they own, eviction, and failures.

Partitions change only in `settle`, which runs as part of a poll. Heartbeats run in a separate task and only record what has to change.
"""

from __future__ import annotations

import logging
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.client.consumer.core.group_membership import GroupMembership, log_fields
from odradek.client.consumer.core.partition_assignor import PartitionAssignor
from odradek.client.consumer.core.subscription import Rebalancing
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.client.errors import BrokerError, UnsupportedByBroker
from odradek.client.membership.core.classic_state import ClassicState
from odradek.client.membership.core.epoch_state import EpochState
from odradek.client.runtime.signals import Signal

log = logging.getLogger("odradek.client")

# An operator can fix these while the consumer runs, so it reports them and then tries to join again.
_FIXABLE: Final = frozenset({ErrorCode.GROUP_AUTHORIZATION_FAILED, ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.GROUP_MAX_SIZE_REACHED})


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class MemberSettings:
    """The consumer settings that concern group membership."""

    assignors: Sequence[PartitionAssignor]
    session_timeout_ms: int
    rebalance_timeout_ms: int
    heartbeat_ms: int
    instance_id: str | None = None
    rack: str = ""
    server_assignor: str | None = None
    request_timeout_ms: int = 30_000


class GroupMember(ABC):
    """`run` is a task of the consumer; `changed` is set when `settle` has something to do."""

    _state: ClassicState | EpochState

    def __init__(self, coordinator: GroupCoordinator, settings: MemberSettings, rebalancing: Rebalancing) -> None:
        self.changed = Signal()
        self.topics: frozenset[str] = frozenset()
        self.owned: frozenset[TopicPartition] = frozenset()
        # Partitions that this member lost and was not assigned again. It must not commit their offsets.
        self.lost: frozenset[TopicPartition] = frozenset()
        self._coordinator = coordinator
        self._settings = settings
        self._rebalancing = rebalancing
        # True from an eviction until the application has dropped its partitions.
        self._is_lost = False
        self._evicted: GroupMembership | None = None
        self._failure: Exception | None = None

    @property
    def membership(self) -> GroupMembership:
        """The identity that commits carry. It stays the stale one from an eviction until the member has rejoined."""
        if self._evicted is not None and (self._is_lost or not self._state.is_member):
            return self._evicted
        return self._state.identity

    @property
    def coordinator_id(self) -> int | None:
        """The broker that receives the heartbeats. None while this is not a member, because nothing then notices that it moves."""
        return self._coordinator.node_id if self._state.is_member else None

    @property
    @abstractmethod
    def is_rebalancing(self) -> bool:
        """Whether the member is joining, or has an assignment that it has not applied yet."""

    @abstractmethod
    def session_left_s(self, now_s: float) -> float:
        """How long the member is sure to keep its partitions if it cannot reach the coordinator. Negative if they may have moved."""

    @abstractmethod
    def on_commit_accepted(self, sent_s: float) -> None:
        """The coordinator has accepted a commit that was sent at this time."""

    @abstractmethod
    def on_commit_rejected(self, sent_as: GroupMembership, code: int) -> None:
        """The coordinator has rejected a commit that carried this identity."""

    @abstractmethod
    def on_topics(self) -> None:
        """The metadata was refreshed."""

    @abstractmethod
    async def run(self, is_alive: Callable[[], bool]) -> None:
        """Send heartbeats until cancelled. Leave the group when `is_alive` reports that the application has stopped polling."""

    @abstractmethod
    async def leave(self, *, is_for_good: bool) -> None:
        """Leave the group, after `release` and after `run` has ended. A static member keeps its partitions unless `is_for_good`."""

    @abstractmethod
    async def _reconcile(self) -> None:
        """Take the steps of a rebalance that are due."""

    async def settle(self) -> None:
        """Apply what has changed since the previous poll. The caller must not cancel this, except to close the consumer.

        Raises:
            Exception: the member cannot join. A fatal error is raised by every call; after any other, the next call retries.
        """
        self.changed.clear()
        await self._drop_lost()
        if self._failure is None:
            try:
                await self._reconcile()
            except Exception:
                # The application's assignor has raised. The next poll takes the remaining steps.
                self.changed.set()
                raise
        if (failure := self._failure) is not None:
            if not self._has_failed_for_good:
                self._failure = None
            self.changed.set()
            raise failure

    async def release(self) -> None:
        """Give up all partitions."""
        await self._drop_lost()
        await self._revoke(self.owned)

    async def _drop_lost(self) -> None:
        if self._is_lost:
            if self.owned:
                self.lost |= self.owned
                await self._rebalancing.lose(self.owned)
            self.owned, self._is_lost = frozenset(), False

    async def _revoke(self, partitions: frozenset[TopicPartition]) -> None:
        if partitions:
            await self._rebalancing.revoke(partitions)
            # Only now, because the coordinator reassigns a partition as soon as a heartbeat omits it.
            self.owned -= partitions
            if self._is_lost:
                self.lost |= partitions

    async def _take(self, assigned: frozenset[TopicPartition]) -> None:
        added = assigned - self.owned
        self.owned = assigned
        self.lost -= assigned
        log.info("received an assignment", extra=self._described() | {"partitions": _listed(assigned), "added": _listed(added)})
        await self._rebalancing.take(assigned, added)

    def on_evicted(self, former: GroupMembership | None, reason: str) -> None:
        """Record that the member is out of the group. `former` is None if it had not joined yet."""
        if former is not None:
            log.warning("evicted from the group", extra=log_fields(former) | {"reason": reason, "partitions": _listed(self.owned)})
            self._evicted = replace(former, is_lost=True)
        self._is_lost = True
        self.changed.set()

    def _fail(self, error: Exception) -> None:
        """Make the next poll raise `error`."""
        self._failure = error
        self.changed.set()

    @property
    def _has_failed_for_good(self) -> bool:
        failure = self._failure
        return isinstance(failure, UnsupportedByBroker) or (isinstance(failure, BrokerError) and failure.code not in _FIXABLE)

    def _described(self) -> dict[str, object]:
        return log_fields(self._state.identity)


def _listed(partitions: Collection[TopicPartition]) -> str:
    return ",".join(map(str, sorted(partitions)))
