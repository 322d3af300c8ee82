"""Decides which expired tombstones and transaction markers one replica may remove, from how far all replicas have compacted.

A replica that has a record must also get the tombstone or marker that belongs to it. It is not enough that today's replicas have both:
a new one could copy the record from one leader, and continue with a leader that has removed the tombstone. So a tombstone or marker is
removed only when no replica has its records any more.

- A tombstone's records are gone once every replica has compacted past the tombstone.
- A marker's records are gone once every replica has compacted past the records that superseded them. Their offsets are not recorded. But a
  marker gets its delete horizon one compaction after it has lost its records, and is removed in a later one. So those offsets are below
  what some replica had compacted when this replica's previous compaction started.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from odradek.base.quick_dataclass import dataclass
from odradek.config.topic.log_configuration import LONG_MAX

# Counted from a tombstone's first compaction. An abandoned group must not keep deleted keys forever.
GROUP_WAIT_MS_MAX: Final = 30 * 86_400_000
# The `groups_offset` while a coordinator does not report, so that any group may need any tombstone.
UNKNOWN_GROUPS_OFFSET: Final = -1


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovalBounds:
    """A compaction may remove the expired tombstones and markers below these offsets.

    A consumer group still needs the tombstones from `groups_offset` on, which therefore stay for `GROUP_WAIT_MS_MAX`.
    """

    tombstones_offset: int
    markers_offset: int
    groups_offset: int = LONG_MAX

    def exceeds(self, other: RemovalBounds) -> bool:
        """Whether these bounds allow a removal that `other` does not."""
        return self.tombstones_offset > other.tombstones_offset or self.markers_offset > other.markers_offset

    def below(self, offset: int) -> RemovalBounds:
        """These bounds, but no removal from `offset` on."""
        return replace(self, tombstones_offset=min(self.tombstones_offset, offset), markers_offset=min(self.markers_offset, offset))


UNBOUNDED: Final = RemovalBounds(tombstones_offset=LONG_MAX, markers_offset=LONG_MAX)
KEEP_ALL: Final = RemovalBounds(tombstones_offset=0, markers_offset=0)


def removal_bounds(own_clean_offset: int, peer_clean_offsets: Mapping[int, int], superseding_offset: int) -> RemovalBounds:
    """A replica has compacted everything below its clean offset. The records that made a marker needless are below `superseding_offset`."""
    peers_offset = min(peer_clean_offsets.values(), default=LONG_MAX)
    common_offset = min(own_clean_offset, peers_offset)
    markers_offset = common_offset if peers_offset >= superseding_offset else 0
    return RemovalBounds(tombstones_offset=common_offset, markers_offset=markers_offset)
