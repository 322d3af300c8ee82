"""The group coordinator of this node.

The logic is in `coordinator.group`. This module connects it to the node's settings and to a `CoordinatorDriver`.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, final

from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.coordinators.lazy import LazyCoordinator
from odradek.config.broker import group_settings as setting
from odradek.config.broker.log_settings import MESSAGE_MAX_BYTES
from odradek.config.broker.own_settings import GROUPS_PER_PARTITION_MAX, SETTLING_HEARTBEAT_INTERVAL_MS
from odradek.config.resource_type import ResourceType
from odradek.controller.topic_names import GROUP_METADATA_TOPIC
from odradek.metadata.standby_presence import has_standby_state
from odradek.records.compression import Codec

if TYPE_CHECKING:
    from odradek.broker.coordinators.driver import CoordinatorDriver
    from odradek.broker.coordinators.parts import CoordinatorParts
    from odradek.broker.coordinators.shard_runner import ShardRunner
    from odradek.coordinator.group.settings import GroupSettings
    from odradek.coordinator.group.shard import GroupShard
    from odradek.metadata.delta import MetadataDelta
    from odradek.metadata.image import MetadataImage

MS_PER_MINUTE = 60_000
# The protocol metadata of a classic group's members may total this many batches, although only one protocol's is written.
PROTOCOLS_EXPECTED_MAX = 8
METADATA_BYTES_MAX_MIN = 16 << 20
ASSIGNOR_BY_CLASS = {
    "org.apache.kafka.coordinator.group.assignor.UniformAssignor": "uniform",
    "org.apache.kafka.coordinator.group.assignor.RangeAssignor": "range",
}

log = logging.getLogger(__name__)


@final
class GroupCoordinator(LazyCoordinator["GroupShard"]):
    """Coordinates the groups whose `__consumer_offsets` partition this node leads."""

    def __init__(self, parts: CoordinatorParts) -> None:
        super().__init__(GROUP_METADATA_TOPIC, parts)

    def partition_index_of(self, group_id: str) -> int | None:
        """Return the group's `__consumer_offsets` partition, or None while the topic does not exist."""
        return None if self._driver is None else self._driver.partition_index_of(group_id)

    def runner_at(self, partition_index: int) -> ShardRunner[GroupShard] | None:
        """Return the runner of a `__consumer_offsets` partition, or None if its shard is not active here."""
        runner = None if self._driver is None else self._driver.runner_at(partition_index)
        return None if runner is None or runner.peek() is None else runner

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Also warn about group configs that are out of bounds, which happens when the bounds change."""
        super().on_metadata_update(delta, image)
        for resource, overrides in delta.configs.changed.items():
            if resource.type == ResourceType.GROUP and overrides:
                for name, used in _settings_of(self._parts.configuration)().out_of_bounds(overrides).items():
                    extra = {"group": resource.name, "setting": name, "value": overrides[name], "used": used}
                    log.warning("group setting is out of range", extra=extra)

    def _is_inherited(self, index: int) -> bool:
        """Whether the partition has no record from after this cluster's promotion."""
        if not has_standby_state(self._parts.metadata.image):
            return False
        from odradek.metadata.standby_offsets import point_of

        partition = self._parts.partitions.get(self._topic, index)
        point = None if partition is None else point_of(self._parts.metadata.image, partition.topic_id, index)
        return partition is not None and point is not None and partition.log.log_end_offset <= point.end

    def _make_driver(self) -> CoordinatorDriver[GroupShard]:
        from odradek.broker.coordinators.driver import CoordinatorDriver
        from odradek.broker.coordinators.shard_runner import RunnerParts
        from odradek.coordinator.group.records import BASE_SEQUENCE, RECORD_TYPES
        from odradek.coordinator.group.shard import GroupShard

        parts = self._parts
        configuration = parts.configuration
        settings = _settings_of(configuration)
        runner_parts = RunnerParts(
            clock=parts.clock,
            pool=parts.pool,
            purgatory=parts.purgatory,
            appends=parts.appends,
            record_types=RECORD_TYPES,
            commit_timeout_ms=configuration.derived(lambda: configuration[setting.OFFSETS_COMMIT_TIMEOUT_MS]),
            load_bytes_max=parts.settings[setting.OFFSETS_LOAD_BUFFER_SIZE],
            compression=Codec(parts.settings[setting.OFFSETS_TOPIC_COMPRESSION_CODEC]),
            base_sequence=BASE_SEQUENCE,
        )
        return CoordinatorDriver(
            self._topic,
            lambda index: GroupShard(
                settings, random.Random(parts.rng.getrandbits(64)), parts.metadata.image, is_inherited=self._is_inherited(index)
            ),
            parts.partitions,
            runner_parts,
            parts.tasks,
            parts.loop.call_later,
        )


def _offsets_retention_ms(configuration: DynamicConfiguration) -> int | None:
    if not configuration.current.is_given(setting.OFFSETS_RETENTION_MINUTES):
        return None
    return configuration[setting.OFFSETS_RETENTION_MINUTES] * MS_PER_MINUTE


def _settings_of(configuration: DynamicConfiguration) -> Callable[[], GroupSettings]:
    """Return a getter for the current group settings. It is cached because reading them for every offset would cost 11 µs."""
    from odradek.coordinator.group.settings import GroupSettings, MigrationPolicy

    def read() -> GroupSettings:
        return GroupSettings(
            initial_rebalance_delay_ms=configuration[setting.GROUP_INITIAL_REBALANCE_DELAY_MS],
            session_timeout_ms_min=configuration[setting.GROUP_MIN_SESSION_TIMEOUT_MS],
            session_timeout_ms_max=configuration[setting.GROUP_MAX_SESSION_TIMEOUT_MS],
            members_max=configuration[setting.GROUP_MAX_SIZE],
            groups_max=configuration[GROUPS_PER_PARTITION_MAX],
            metadata_bytes_max=max(METADATA_BYTES_MAX_MIN, PROTOCOLS_EXPECTED_MAX * configuration[MESSAGE_MAX_BYTES]),
            offset_metadata_bytes_max=configuration[setting.OFFSET_METADATA_MAX_BYTES],
            offsets_retention_ms=_offsets_retention_ms(configuration),
            offsets_retention_check_interval_ms=configuration[setting.OFFSETS_RETENTION_CHECK_INTERVAL_MS],
            consumer_session_timeout_ms=configuration[setting.GROUP_CONSUMER_SESSION_TIMEOUT_MS],
            consumer_heartbeat_interval_ms=configuration[setting.GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS],
            consumer_assignment_interval_ms=configuration[setting.GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS],
            consumer_settling_heartbeat_interval_ms=configuration[SETTLING_HEARTBEAT_INTERVAL_MS],
            broker=configuration.current,
            bounds_of_one={
                "consumer.session.timeout.ms": (
                    configuration[setting.GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS],
                    configuration[setting.GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS],
                ),
                "consumer.heartbeat.interval.ms": (
                    configuration[setting.GROUP_CONSUMER_MIN_HEARTBEAT_INTERVAL_MS],
                    configuration[setting.GROUP_CONSUMER_MAX_HEARTBEAT_INTERVAL_MS],
                ),
                "consumer.assignment.interval.ms": (
                    configuration[setting.GROUP_CONSUMER_MIN_ASSIGNMENT_INTERVAL_MS],
                    configuration[setting.GROUP_CONSUMER_MAX_ASSIGNMENT_INTERVAL_MS],
                ),
            },
            consumer_members_max=configuration[setting.GROUP_CONSUMER_MAX_SIZE],
            consumer_assignors=_assignors(configuration[setting.GROUP_CONSUMER_ASSIGNORS]),
            consumer_regex_refresh_interval_ms=configuration[setting.GROUP_CONSUMER_REGEX_REFRESH_INTERVAL_MS],
            consumer_migration_policy=MigrationPolicy(configuration[setting.GROUP_CONSUMER_MIGRATION_POLICY].lower()),
        )

    return configuration.derived(read)


def _assignors(names: Sequence[str]) -> tuple[str, ...]:
    """Return the configured assignors by short name. Kafka's built-in class names are mapped, and other classes are dropped."""
    from odradek.coordinator.group.consumer.steps import ASSIGNORS

    short = [ASSIGNOR_BY_CLASS.get(name, name) for name in names]
    return tuple(name for name in short if name in ASSIGNORS) or tuple(ASSIGNORS)
