"""Replication quotas: limits the replication rate of selected replicas and leaves the others unthrottled (KIP-73).

`kafka-reassign-partitions --throttle` sets a rate for each broker and a list of throttled replicas for each topic. A replica in the ISR is
never throttled, because that would delay producers too (`ReplicaManager#shouldLeaderThrottle`).

With self-balancing, a second rate limits the replicas that reassignments are adding, unless an operator's throttle covers them. It is
derived from the partitions' metadata, so no setting is written, and there is nothing to restore after a controller failover.
"""

from __future__ import annotations

from typing import final

from odradek.base.clock import Clock
from odradek.base.identifiers import Uuid
from odradek.broker.replicas.partition import Partition
from odradek.config.broker.dynamic import FOLLOWER_REPLICATION_THROTTLED_RATE, LEADER_REPLICATION_THROTTLED_RATE
from odradek.config.broker.network_settings import REPLICATION_QUOTA_WINDOW_NUM, REPLICATION_QUOTA_WINDOW_SIZE_SECONDS
from odradek.config.broker.own_settings import SELF_BALANCING_ENABLE, SELF_BALANCING_THROTTLE_BYTES_PER_SECOND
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

    __slots__ = ("_clock", "_move_rate", "_moving", "_node_id", "_partitions_by_topic", "_rate", "_rate_setting", "_replicas_setting")

    def __init__(
        self, rate_setting: Setting[int], replicas_setting: Setting[tuple[str, ...]], settings: Settings, clock: Clock, node_id: int
    ) -> None:
        self._rate_setting = rate_setting
        self._replicas_setting = replicas_setting
        self._rate = _rate_limit(rate_setting.default, settings)
        self._move_rate = _move_rate(settings)
        # The topic ids and indexes of this broker's partitions that are getting new replicas. It stays empty without `_move_rate`.
        self._moving: set[tuple[Uuid, int]] = set()
        self._clock = clock
        self._node_id = node_id
        # The throttled partition indexes on this broker; None means all.
        self._partitions_by_topic: dict[str, frozenset[int] | None] = {}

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

    def _follow_reassignments(self, delta: MetadataDelta) -> None:
        if deleted := delta.topics.deleted_topics:
            self._moving = {key for key in self._moving if key[0] not in deleted}
        for topic_id, topic in delta.topics.changed_topics.items():
            for index, state in topic.changed_partitions.items():
                if state.adding_replicas and self._node_id in state.replicas:
                    self._moving.add((topic_id, index))
                else:
                    self._moving.discard((topic_id, index))

    @property
    def is_active(self) -> bool:
        """Whether any replica is throttled; most of the time none is."""
        return bool(self._partitions_by_topic or self._moving)

    def may_copy(self, partition: Partition, follower: int) -> bool:
        """Whether `follower` may receive more records of the partition now."""
        rate = self._rate_for(partition, follower)
        if rate is None or (partition.registration is not None and follower in partition.registration.isr):
            return True
        return not rate.is_exceeded(self._clock.monotonic_ms())

    def may_fetch(self, partition: Partition) -> bool:
        """Whether this broker may fetch more records of the partition now."""
        return self.may_copy(partition, self._node_id)

    def on_copied(self, partition: Partition, size: int, follower: int | None = None) -> None:
        """Count `size` bytes of the partition as sent to `follower`, or else as received."""
        if size > 0 and (rate := self._rate_for(partition, self._node_id if follower is None else follower)) is not None:
            rate.record(size, self._clock.monotonic_ms())

    def _rate_for(self, partition: Partition, follower: int) -> RateLimit | None:
        """The limit that the follower's bytes count towards. An operator's throttle needs both a listed replica and a rate."""
        is_listed = self._is_listed(partition)
        if self._moving and not (is_listed and self._rate.limit != self._rate_setting.default):
            state = partition.registration
            if state is not None and follower in state.adding_replicas and follower not in state.isr:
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
