"""The interface between a group shard and the group types that live in their own subpackages: share groups and streams groups.

A shard creates the handler of such a type when it first sees a request or record for it, so other nodes never import that code.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Final, Protocol

from odradek.config.group.table import effective_group_values
from odradek.config.resource_type import ResourceType
from odradek.config.settings import Settings
from odradek.coordinator.deadlines import Deadlines
from odradek.coordinator.group.group import Group, Groups
from odradek.coordinator.group.settings import GroupSettings
from odradek.coordinator.record import CoordinatorRecord
from odradek.coordinator.shard import Moment, Outcome
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.protocol.message import Message


@dataclass(frozen=True, slots=True, kw_only=True)
class ShardParts:
    """The state that all group types of a shard share.

    `remove(group_id, record_offset)` applies a group's tombstone. `tombstones_of(group)` cancels the deadlines of a group of any type and
    returns the records that delete it, without its offsets.
    """

    groups: Groups
    deadlines: Deadlines[Callable[[Moment], Outcome]]
    rng: random.Random
    settings: Callable[[], GroupSettings]
    image: Callable[[], MetadataImage]
    remove: Callable[[str, int], None]
    tombstones_of: Callable[[Group], list[CoordinatorRecord]]

    def configs_of(self, group_id: str) -> Settings:
        """Return a group's effective configs. The keys are the rows of `config.group.settings`."""
        return effective_group_values(self.image().configs.of(ResourceType.GROUP, group_id), self.settings().broker)


class GroupType(Protocol):
    """Handles the groups of one type in one shard."""

    def replay(self, key: Message, value: Message | None, offset: int) -> None:
        """Apply a record of this type. During loading, only the last record of each key is replayed."""
        ...

    def on_loaded(self, now: Moment) -> None:
        """Start the deadlines of the loaded groups."""
        ...

    def on_metadata_update(self, delta: MetadataDelta, now: Moment) -> Iterable[Outcome]:
        """Handle a metadata update. `ShardParts.image` already returns the new image."""
        ...

    def forget(self, group: Group) -> None:
        """Cancel the deadlines of a group that is about to be deleted. The group may be of another type."""
        ...


GroupTypeClass = Callable[[ShardParts], GroupType]


def _share_groups() -> GroupTypeClass:
    from odradek.coordinator.group.share.share_groups import ShareGroups

    return ShareGroups


def _streams_groups() -> GroupTypeClass:
    from odradek.coordinator.group.streams.streams_groups import StreamsGroups

    return StreamsGroups


# For each record type, a function that imports and returns the class that replays it.
LOADER_BY_RECORD_TYPE: Final[Mapping[int, Callable[[], GroupTypeClass]]] = {
    **dict.fromkeys(range(10, 16), _share_groups),
    **dict.fromkeys((17, 19, 20, 21, 22, 23), _streams_groups),
}
