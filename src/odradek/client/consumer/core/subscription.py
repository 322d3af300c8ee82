"""What a consumer subscribes to, and who is told when its partitions change."""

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
    """Names, or an expression that whole names match."""

    names: frozenset[str] = frozenset()
    pattern: re.Pattern[str] | None = None

    def topics_of(self, existing: Iterable[str]) -> frozenset[str]:
        """The topics that are meant, among those that exist."""
        if self.pattern is None:
            return self.names
        return frozenset(name for name in existing if self.pattern.fullmatch(name))


class Rebalancing(Protocol):
    """What a member does with its partitions (`Consumer`): each call is done when the user's callbacks are."""

    async def take(self, partitions: Collection[TopicPartition], added: Collection[TopicPartition]) -> None:
        """`partitions` are the member's now; `added` are new."""
        ...

    async def revoke(self, partitions: Collection[TopicPartition]) -> None:
        """They go to others: what was read of them is committed before."""
        ...

    async def lose(self, partitions: Collection[TopicPartition]) -> None:
        """Others may have them already."""
        ...


def counts_of(topics: Mapping[str, int], wanted: Iterable[str]) -> dict[str, int]:
    """The partition counts of the topics that are wanted and exist."""
    return {name: topics[name] for name in wanted if name in topics}
