"""What a group shard passes to the handlers of share groups and streams groups."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass

from odradek.config.group.table import effective_group_values
from odradek.config.resource_type import ResourceType
from odradek.config.settings import Settings
from odradek.coordinator.deadlines import Deadlines
from odradek.coordinator.group.group import Group, Groups
from odradek.coordinator.group.settings import GroupSettings
from odradek.coordinator.record import CoordinatorRecord
from odradek.coordinator.shard import Moment, Outcome
from odradek.metadata.image import MetadataImage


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
