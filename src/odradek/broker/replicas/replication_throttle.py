"""Replication quotas: limits the replication rate of selected replicas and leaves the others unthrottled (KIP-73).

`kafka-reassign-partitions --throttle` sets a rate for each broker and a list of throttled replicas for each topic. A replica in the ISR is
never throttled, because that would delay producers too (`ReplicaManager#shouldLeaderThrottle`).
"""

from __future__ import annotations

from typing import final

from odradek.base.clock import Clock
from odradek.broker.replicas.partition import Partition
from odradek.config.broker.dynamic import FOLLOWER_REPLICATION_THROTTLED_RATE, LEADER_REPLICATION_THROTTLED_RATE
from odradek.config.broker.network_settings import REPLICATION_QUOTA_WINDOW_NUM, REPLICATION_QUOTA_WINDOW_SIZE_SECONDS
from odradek.config.setting import Setting
from odradek.config.settings import Settings
from odradek.config.topic.settings import FOLLOWER_REPLICATION_THROTTLED_REPLICAS, LEADER_REPLICATION_THROTTLED_REPLICAS
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.replication.quota import RateLimit

ALL_PARTITIONS = "*"


def rate_of(image: MetadataImage, node_id: int, setting: Setting[int]) -> int:
    """Return the broker's rate, or the cluster default. These settings are dynamic only, and never come from a file."""
    text = image.configs.of_broker(node_id).get(setting.name) or image.configs.of_cluster().get(setting.name)
    return setting.default if text is None else setting.parse(text)


@final
class ReplicationThrottle:
    """The leader-side or follower-side throttle of broker `node_id`; a metadata subscriber."""

    __slots__ = ("_clock", "_node_id", "_partitions_by_topic", "_rate", "_rate_setting", "_replicas_setting")

    def __init__(
        self, rate_setting: Setting[int], replicas_setting: Setting[tuple[str, ...]], rate: RateLimit, clock: Clock, node_id: int
    ) -> None:
        self._rate_setting = rate_setting
        self._replicas_setting = replicas_setting
        self._rate = rate
        self._clock = clock
        self._node_id = node_id
        # The throttled partition indexes on this broker; None means all.
        self._partitions_by_topic: dict[str, frozenset[int] | None] = {}

    @classmethod
    def as_leader(cls, clock: Clock, node_id: int, settings: Settings) -> ReplicationThrottle:
        """Create the throttle for data sent to followers."""
        rate = _rate_limit(LEADER_REPLICATION_THROTTLED_RATE, settings)
        return cls(LEADER_REPLICATION_THROTTLED_RATE, LEADER_REPLICATION_THROTTLED_REPLICAS, rate, clock, node_id)

    @classmethod
    def as_follower(cls, clock: Clock, node_id: int, settings: Settings) -> ReplicationThrottle:
        """Create the throttle for data fetched from leaders."""
        rate = _rate_limit(FOLLOWER_REPLICATION_THROTTLED_RATE, settings)
        return cls(FOLLOWER_REPLICATION_THROTTLED_RATE, FOLLOWER_REPLICATION_THROTTLED_REPLICAS, rate, clock, node_id)

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Apply changes to the rate and to the topics' throttled replicas."""
        if not delta.configs.changed:
            return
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

    @property
    def is_active(self) -> bool:
        """Whether any replica is throttled; most of the time none is."""
        return bool(self._partitions_by_topic)

    def may_copy(self, partition: Partition, follower: int) -> bool:
        """Whether `follower` may receive more records of the partition now."""
        if not self._is_throttled(partition) or (partition.registration is not None and follower in partition.registration.isr):
            return True
        return not self._rate.is_exceeded(self._clock.monotonic_ms())

    def may_fetch(self, partition: Partition) -> bool:
        """Whether this broker may fetch more records of the partition now."""
        return self.may_copy(partition, self._node_id)

    def on_copied(self, partition: Partition, size: int) -> None:
        """Count `size` bytes of the partition as sent or received."""
        if size > 0 and self._is_throttled(partition):
            self._rate.record(size, self._clock.monotonic_ms())

    def _is_throttled(self, partition: Partition) -> bool:
        if partition.topic not in self._partitions_by_topic:
            return False
        indexes = self._partitions_by_topic[partition.topic]
        return indexes is None or partition.index in indexes


def _rate_limit(rate: Setting[int], settings: Settings) -> RateLimit:
    window_ms = 1_000 * settings[REPLICATION_QUOTA_WINDOW_SIZE_SECONDS]
    return RateLimit(rate.default, windows_max=settings[REPLICATION_QUOTA_WINDOW_NUM], window_ms=window_ms)
