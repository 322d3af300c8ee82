"""Metrics of streams groups. Their lag and member counts are among the consumer group metrics."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final

from odradek.base.prometheus import Family, Metric

if TYPE_CHECKING:
    from odradek.coordinator.group.shard import GroupShard

STATES: Final = ("Empty", "NotReady", "Assigning", "Reconciling", "Stable")
GROUPS: Final = Metric("odradek_streams_groups", ("state",), "The number of streams groups that this node coordinates, by state.")


def streams_group_families(shards: Iterable[GroupShard]) -> Iterator[Family]:
    counts = Counter(group.state_name for shard in shards for group in shard.groups if group.type_name == "streams")
    yield GROUPS, [((state,), counts[state]) for state in STATES]
