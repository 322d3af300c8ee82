"""The group coordinator's settings. They are read again for every decision, because most are dynamic."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Final

from odradek.config.settings import Settings

# Settings that a group can override.
CONSUMER_SESSION_TIMEOUT_MS: Final = "consumer.session.timeout.ms"
CONSUMER_HEARTBEAT_INTERVAL_MS: Final = "consumer.heartbeat.interval.ms"
CONSUMER_ASSIGNMENT_INTERVAL_MS: Final = "consumer.assignment.interval.ms"


class MigrationPolicy(Enum):
    """The directions in which a non-empty group may be converted between protocols (`ConsumerGroupMigrationPolicy.java`)."""

    BIDIRECTIONAL = "bidirectional"
    UPGRADE = "upgrade"
    DOWNGRADE = "downgrade"
    DISABLED = "disabled"

    @property
    def is_upgrade_allowed(self) -> bool:
        return self in (MigrationPolicy.BIDIRECTIONAL, MigrationPolicy.UPGRADE)

    @property
    def is_downgrade_allowed(self) -> bool:
        return self in (MigrationPolicy.BIDIRECTIONAL, MigrationPolicy.DOWNGRADE)


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupSettings:
    """Kafka's settings of the same names (`GroupCoordinatorConfig.java`); times in milliseconds."""

    initial_rebalance_delay_ms: int = 3_000
    session_timeout_ms_min: int = 6_000
    session_timeout_ms_max: int = 1_800_000
    # group.max.size: members of one classic group.
    members_max: int = (1 << 31) - 1
    # Maximum groups per partition of the offsets topic.
    groups_max: int = 10_000
    # Maximum total protocol metadata of a classic group. The group must fit in one record, and a larger total would not fit even though
    # only the selected protocol's metadata is written.
    metadata_bytes_max: int = 16 << 20
    # How long a new member may wait for its first JoinGroup response. Its session timeout applies after that.
    new_member_join_timeout_ms: int = 300_000
    offset_metadata_bytes_max: int = 4_096
    # None keeps the offsets while their topic exists, unless the shard nears `groups_max`.
    offsets_retention_ms: int | None = None
    offsets_retention_check_interval_ms: int = 600_000
    # Consumer group settings. A group can override the first three.
    consumer_session_timeout_ms: int = 45_000
    consumer_heartbeat_interval_ms: int = 5_000
    consumer_assignment_interval_ms: int = 1_000
    # Odradek only: the heartbeat interval during a rebalance, if it is shorter than the normal interval.
    consumer_settling_heartbeat_interval_ms: int = 1_000
    consumer_members_max: int = (1 << 31) - 1
    consumer_assignors: tuple[str, ...] = ("uniform", "range")
    consumer_regex_refresh_interval_ms: int = 600_000
    consumer_migration_policy: MigrationPolicy = MigrationPolicy.BIDIRECTIONAL

    # All settings of the broker, from which share groups and streams groups read theirs.
    broker: Settings = field(default_factory=Settings)

    # The (minimum, maximum) of each group override, by setting name.
    bounds_of_one: Mapping[str, tuple[int, int]] = field(default_factory=dict)

    def for_group(self, overrides: Mapping[str, str]) -> GroupSettings:
        """Return these settings with a group's overrides (`ConfigResource` GROUP), which use Kafka's group setting names."""
        if not overrides:
            return self
        return replace(
            self,
            consumer_session_timeout_ms=self._own(overrides, CONSUMER_SESSION_TIMEOUT_MS, self.consumer_session_timeout_ms),
            consumer_heartbeat_interval_ms=self._own(overrides, CONSUMER_HEARTBEAT_INTERVAL_MS, self.consumer_heartbeat_interval_ms),
            consumer_assignment_interval_ms=self._own(overrides, CONSUMER_ASSIGNMENT_INTERVAL_MS, self.consumer_assignment_interval_ms),
        )

    def out_of_bounds(self, overrides: Mapping[str, str]) -> dict[str, int]:
        """Return the overrides that are out of bounds, with the value used instead."""
        return {
            name: used
            for name in self.bounds_of_one
            if name in overrides and (used := self._own(overrides, name, 0)) != int(overrides[name])
        }

    def _own(self, overrides: Mapping[str, str], name: str, of_all: int) -> int:
        """Return a group's value, clamped to bounds that may have changed since it was set (`GroupConfig.evaluate`)."""
        if name not in overrides:
            return of_all
        value = int(overrides[name])
        least, greatest = self.bounds_of_one.get(name, (value, value))
        return min(max(value, least), greatest)
