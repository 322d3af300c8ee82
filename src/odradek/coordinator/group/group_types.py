"""The interface between a group shard and the group types that live in their own subpackages: share groups and streams groups.

A shard creates the handler of such a type when it first sees a request or record for it, so other nodes never import that code.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final, Protocol

from odradek.coordinator.group.group import Group
from odradek.coordinator.group.shard_parts import ShardParts
from odradek.coordinator.shard import Moment, Outcome
from odradek.metadata.delta import MetadataDelta
from odradek.protocol.message import Message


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
