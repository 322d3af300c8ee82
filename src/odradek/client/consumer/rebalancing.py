"""What a consumer does when partitions come and go: commit, tell the user, and begin or end reading."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Collection
from typing import final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.positions import Positions
from odradek.client.consumer.core.subscription import OnPartitions


@final
class ConsumerRebalancing:
    """The callbacks are the user's; each is done before the next step."""

    def __init__(self, positions: Positions, commit: Callable[[], Awaitable[None]], on_change: Callable[[], None]) -> None:
        """`commit` is called before partitions go to others, `on_change` when they have changed."""
        self.on_assigned: OnPartitions | None = None
        self.on_revoked: OnPartitions | None = None
        self.on_lost: OnPartitions | None = None
        self._positions = positions
        self._commit = commit
        self._on_change = on_change

    async def take(self, partitions: Collection[TopicPartition], added: Collection[TopicPartition]) -> None:
        """`partitions` are this consumer's now; `added` are new."""
        self._positions.assign(sorted(partitions))
        self._on_change()
        await _call(self.on_assigned, added)

    async def revoke(self, partitions: Collection[TopicPartition]) -> None:
        """They go to others."""
        await self._commit()
        await _call(self.on_revoked, partitions)
        self._drop(partitions)

    async def lose(self, partitions: Collection[TopicPartition]) -> None:
        """Others may have them already."""
        await _call(self.on_lost, partitions)
        self._drop(partitions)

    def _drop(self, partitions: Collection[TopicPartition]) -> None:
        self._positions.assign([one for one in self._positions if one not in partitions])
        self._on_change()


async def _call(callback: OnPartitions | None, partitions: Collection[TopicPartition]) -> None:
    if callback is not None and partitions:
        outcome = callback(frozenset(partitions))
        if inspect.isawaitable(outcome):
            await outcome
