"""Metrics of share group membership and of the share coordinator."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final

from odradek.base.prometheus import Family, Metric, escaped

if TYPE_CHECKING:
    from odradek.coordinator.group.shard import GroupShard
    from odradek.coordinator.share.shard import ShareShard

MEMBERS: Final = Metric(
    "odradek_sharegroup_members", ("group",), "The number of members of a share group. Only of groups that this node coordinates."
)
STORED_PARTITIONS: Final = Metric(
    "odradek_share_coordinator_partitions", (), "The number of share partitions whose state this node stores as share coordinator."
)


def share_group_families(group_shards: Iterable[GroupShard], share_shards: Iterable[ShareShard]) -> Iterator[Family]:
    share_groups = [group for shard in group_shards for group in shard.groups if group.type_name == "share"]
    yield MEMBERS, (((escaped(group.group_id),), len(group.members)) for group in share_groups)
    yield STORED_PARTITIONS, [((), sum(len(shard) for shard in share_shards))]
