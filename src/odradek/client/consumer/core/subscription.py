"""What a consumer subscribes to, and the interfaces through which a group member reaches the rest of the consumer."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import Protocol, final

from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass

# A callback may be a function or a coroutine function.
OnPartitions = Callable[[Collection[TopicPartition]], Awaitable[None] | None]


@final
@dataclass(frozen=True, slots=True)
class Subscription:
    """Topic names, or a pattern that must match the whole name."""

    names: frozenset[str] = frozenset()
    pattern: re.Pattern[str] | None = None

    def topics_of(self, existing: Iterable[str]) -> frozenset[str]:
        """The subscribed topics; a pattern selects from `existing`."""
        if self.pattern is None:
            return self.names
        return frozenset(name for name in existing if self.pattern.fullmatch(name))


class Rebalancing(Protocol):
    """Applies the partition changes of a member. Each method returns when the application's callback has, and never raises its error."""

    async def take(self, partitions: Collection[TopicPartition], added: Collection[TopicPartition]) -> None:
        """`partitions` is the member's whole assignment; `added` is the new part of it."""
        ...

    async def revoke(self, partitions: Collection[TopicPartition]) -> None:
        """Hand these partitions over, after an auto-commit."""
        ...

    async def lose(self, partitions: Collection[TopicPartition]) -> None:
        """Drop these partitions without a commit: other members may already own them."""
        ...


class GroupTopics(Protocol):
    """The topics that any member subscribes to, which the leader of a classic group has to know."""

    async def watch(self, topics: Collection[str]) -> dict[str, int]:
        """Start watching these topics instead of the previous ones; return the current partition counts of those that exist."""
        ...

    def have_changed(self, partition_counts: Mapping[str, int]) -> bool:
        """Whether the latest metadata of the watched topics contradicts these counts."""
        ...
