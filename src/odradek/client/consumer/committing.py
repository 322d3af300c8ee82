"""How a consumer has its group remember what is done: when its user says so, or by itself."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.offset_calls import CommitOffsets
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.consumer.classic_member import ClassicMember
from odradek.client.consumer.consumer_member import ConsumerMember
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.positions import Positions
from odradek.client.errors import ClientError
from odradek.client.runtime.loop_time import monotonic_ms
from odradek.config.client import consumer_settings as setting
from odradek.config.settings import Settings


class Committing(ABC):
    """What `Consumer` is to those who come back."""

    _settings: Settings
    _positions: Positions
    _group_requester: Requester
    _timeout_s: float
    _member: ClassicMember | ConsumerMember | None
    # Whether offsets are committed by themselves, and when they were last.
    _is_committing: bool
    _committed_ms: int

    @property
    @abstractmethod
    def membership(self) -> GroupMembership:
        """Who this consumer is in its group."""

    @abstractmethod
    def positions(self) -> dict[TopicPartition, int]:
        """Where each partition goes on."""

    async def commit(self, offsets: Mapping[TopicPartition, int] | None = None) -> None:
        """Have the group remember where it goes on; without `offsets`, behind all that was handed out.

        Raises:
            Refused: the partitions have gone to others meanwhile, who will read the records again.

        >>> record = await consumer.get()
        >>> await consumer.commit()
        """
        offsets = self.positions() if offsets is None else offsets
        membership = self.membership
        if not offsets:
            return
        epochs = {one: state.leader_epoch for one, state in self._positions.items() if offsets.get(one) == state.position}
        call = CommitOffsets(offsets, membership if self._member is not None else None, epochs)
        errors = (await self._group_requester.ask(call, [membership.group_id], Deadline.after(self._timeout_s))).single()
        for error in errors.values():
            if error is not None:
                raise error

    async def _commit_before_rebalance(self) -> None:
        if self._is_committing:
            await self._commit_quietly()

    async def _commit_if_due(self) -> None:
        now_ms = monotonic_ms()
        if self._is_committing and now_ms - self._committed_ms >= self._settings[setting.AUTO_COMMIT_INTERVAL_MS]:
            self._committed_ms = now_ms
            await self._commit_quietly()

    async def _commit_quietly(self) -> None:
        """What cannot be committed now is committed the next time, or read again by whoever has the partition then."""
        try:
            await self.commit()
        except ClientError:
            return
