"""Replication quotas: limits the replication rate of selected replicas and leaves the others unthrottled (KIP-73).

`kafka-reassign-partitions --throttle` sets a rate for each broker and a list of throttled replicas for each topic.

A throttle limits only the extra copying, which differs from Kafka in two ways. Replication to the ISR does not count towards the rate,
because it could use all of it. A replica that has caught up is not delayed while it waits to join the ISR, because the high watermark,
and so every producer, waits for it.

With self-balancing, a second rate limits the replicas that reassignments are adding, unless an operator's throttle covers them. It is
derived from the partitions' metadata, so no setting is written, and there is nothing to restore after a controller failover.
"""

from __future__ import annotations

from typing import Final, final

from odradek.base.clock import Clock
from odradek.base.identifiers import Uuid
from odradek.broker.replicas.partition import Partition
from odradek.config.broker.dynamic import (
    FOLLOWER_REPLICATION_THROTTLED_RATE,
    LEADER_REPLICATION_THROTTLED_RATE,
    applicable,
    merged_settings,
)
from odradek.config.broker.network_settings import REPLICATION_QUOTA_WINDOW_NUM, REPLICATION_QUOTA_WINDOW_SIZE_SECONDS
from odradek.config.broker.own_settings import SELF_BALANCING_ENABLE, SELF_BALANCING_THROTTLE_BYTES_PER_SECOND
from odradek.config.broker.replication_settings import REPLICA_LAG_TIME_MAX_MS
from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType
from odradek.config.setting import Setting
from odradek.config.settings import Settings
from odradek.config.topic.settings import FOLLOWER_REPLICATION_THROTTLED_REPLICAS, LEADER_REPLICATION_THROTTLED_REPLICAS
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.replication.quota import RateLimit

ALL_PARTITIONS = "*"
# One response carries about this much time's worth of throttled records. In-sync partitions share the fetcher, and wait for it.
BURST_MS: Final = 50


def rate_of(image: MetadataImage, node_id: int, setting: Setting[int]) -> int:
    """Return the broker's rate, or the cluster default. These settings are dynamic only, and never come from a file."""
    text = image.configs.of_broker(node_id).get(setting.name) or image.configs.of_cluster().get(setting.name)
    return setting.default if text is None else setting.parse(text)


@final
class ReplicationThrottle:
    """The leader-side or follower-side throttle of broker `node_id`; a metadata subscriber."""

    __slots__ = (
        "_caught_up_at_ms",
        "_clock",
        "_lag_max_ms",
        "_move_rate",
        "_moving",
        "_node_id",
        "_partitions_by_topic",
        "_rate",
        "_rate_setting",
        "_replicas_setting",
        "_settings",
        "is_active",
    )

    def __init__(
        self, rate_setting: Setting[int], replicas_setting: Setting[tuple[str, ...]], settings: Settings, clock: Clock, node_id: int
    ) -> None:
        self._rate_setting = rate_setting
        self._replicas_setting = replicas_setting
        self._rate = _rate_limit(rate_setting.default, settings)
        self._move_rate = _move_rate(settings)
        self._settings = settings
        # The topic ids and indexes of this broker's partitions that are getting new replicas. It stays empty without `_move_rate`.
        self._moving: set[tuple[Uuid, int]] = set()
        # When each of this broker's throttled replicas outside the ISR last reached its leader's high watermark.
        self._caught_up_at_ms: dict[tuple[Uuid, int], int] = {}
        self._lag_max_ms = settings[REPLICA_LAG_TIME_MAX_MS]
        self._clock = clock
        self._node_id = node_id
        # The throttled partition indexes on this broker; None means all.
        self._partitions_by_topic: dict[str, frozenset[int] | None] = {}
        # Whether any replica is throttled; most of the time none is. Every fetch reads this.
        self.is_active = False

    @classmethod
    def as_leader(cls, clock: Clock, node_id: int, settings: Settings) -> ReplicationThrottle:
        """Create the throttle for data sent to followers."""
        return cls(LEADER_REPLICATION_THROTTLED_RATE, LEADER_REPLICATION_THROTTLED_REPLICAS, settings, clock, node_id)

    @classmethod
    def as_follower(cls, clock: Clock, node_id: int, settings: Settings) -> ReplicationThrottle:
        """Create the throttle for data fetched from leaders."""
        return cls(FOLLOWER_REPLICATION_THROTTLED_RATE, FOLLOWER_REPLICATION_THROTTLED_REPLICAS, settings, clock, node_id)

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Apply changes to the reassignments, the rate and the topics' throttled replicas."""
        if self._move_rate is not None:
            self._follow_reassignments(delta)
        self._caught_up_at_ms = {key: at_ms for key, at_ms in self._caught_up_at_ms.items() if self._is_joining(image, *key)}
        if delta.configs.changed:
            self._follow_configs(delta, image)
        self.is_active = bool(self._partitions_by_topic or self._moving)

    def _follow_configs(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if self._move_rate is None and delta.configs.is_changed(ResourceType.BROKER, CLUSTER_DEFAULT):
            # Self-balancing may have been enabled dynamically. The rate outlasts a pause, because moves in progress continue.
            defaults, _ = applicable(image.configs.of_cluster(), is_per_broker=False)
            self._move_rate = _move_rate(merged_settings(self._settings, defaults))
            if self._move_rate is not None:
                self._follow_reassignments(delta)
        self._rate.limit = rate_of(image, self._node_id, self._rate_setting)
        for topic in delta.configs.changed_topics:
            entries = self._replicas_setting.parse(image.configs.of_topic(topic).get(self._replicas_setting.name, ""))
            if ALL_PARTITIONS in entries:
                self._partitions_by_topic[topic] = None
                continue
            pairs = [entry.split(":") for entry in entries if entry]
            indexes = frozenset(int(index) for index, broker in pairs if int(broker) == self._node_id)
            if indexes:
                self._partitions_by_topic[topic] = indexes
            else:
                self._partitions_by_topic.pop(topic, None)

    def _is_joining(self, image: MetadataImage, topic_id: Uuid, index: int) -> bool:
        topic = image.topics.by_id.get(topic_id)
        state = None if topic is None else topic.partitions.get(index)
        return state is not None and self._node_id in state.replicas and self._node_id not in state.isr

    def _follow_reassignments(self, delta: MetadataDelta) -> None:
        if deleted := delta.topics.deleted_topics:
            self._moving = {key for key in self._moving if key[0] not in deleted}
        for topic_id, topic in delta.topics.changed_topics.items():
            for index, state in topic.changed_partitions.items():
                if state.adding_replicas and self._node_id in state.replicas:
                    self._moving.add((topic_id, index))
                else:
                    self._moving.discard((topic_id, index))

    def burst_bytes(self, partition: Partition, follower: int) -> int | None:
        """How many throttled bytes a response to `follower` may carry now, or None if this partition must not be delayed."""
        rate = self._rate_for(partition, follower)
        if rate is None:
            return None
        now_ms = self._clock.monotonic_ms()
        if partition.followers is not None and partition.followers.in_sync.is_awaited(follower, now_ms):
            return None
        return 0 if rate.is_exceeded(now_ms) else max(rate.limit * BURST_MS // 1_000, 1)

    def may_fetch(self, partition: Partition, leader_high_watermark: int) -> bool:
        """Whether this broker may fetch more records of the partition now, after a response with this high watermark."""
        rate = self._rate_for(partition, self._node_id)
        if rate is None:
            return True
        key = (partition.topic_id, partition.index)
        now_ms = self._clock.monotonic_ms()
        if partition.log.log_end_offset >= leader_high_watermark:
            self._caught_up_at_ms[key] = now_ms
        is_awaited = key in self._caught_up_at_ms and now_ms - self._caught_up_at_ms[key] <= self._lag_max_ms
        return is_awaited or not rate.is_exceeded(now_ms)

    def on_copied(self, partition: Partition, size: int, follower: int | None = None) -> None:
        """Count `size` bytes of the partition as sent to `follower`, or else as received."""
        if size > 0 and (rate := self._rate_for(partition, self._node_id if follower is None else follower)) is not None:
            rate.record(size, self._clock.monotonic_ms())

    def _rate_for(self, partition: Partition, follower: int) -> RateLimit | None:
        """The limit that the follower's bytes count towards. An operator's throttle needs both a listed replica and a rate."""
        state = partition.registration
        if state is None or follower in state.isr:
            return None
        is_listed = self._is_listed(partition)
        has_own_throttle = is_listed and self._rate.limit != self._rate_setting.default
        if self._moving and not has_own_throttle and follower in state.adding_replicas:
            return self._move_rate
        return self._rate if is_listed else None

    def _is_listed(self, partition: Partition) -> bool:
        if partition.topic not in self._partitions_by_topic:
            return False
        indexes = self._partitions_by_topic[partition.topic]
        return indexes is None or partition.index in indexes


def _move_rate(settings: Settings) -> RateLimit | None:
    limit = settings[SELF_BALANCING_THROTTLE_BYTES_PER_SECOND]
    applies = settings[SELF_BALANCING_ENABLE] or settings.is_given(SELF_BALANCING_THROTTLE_BYTES_PER_SECOND)
    return _rate_limit(limit, settings) if applies and limit > 0 else None


def _rate_limit(limit: int, settings: Settings) -> RateLimit:
    window_ms = 1_000 * settings[REPLICATION_QUOTA_WINDOW_SIZE_SECONDS]
    return RateLimit(limit, windows_max=settings[REPLICATION_QUOTA_WINDOW_NUM], window_ms=window_ms)
