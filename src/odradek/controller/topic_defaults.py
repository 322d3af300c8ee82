"""Resolves topic settings from the topic's configs, the cluster-wide defaults and the static settings, in that order."""

from __future__ import annotations

from odradek.base.quick_dataclass import dataclass
from odradek.config.broker.automatic_replication import FULL_MIN_ISR, FULL_REPLICATION_FACTOR, replication_factor_for
from odradek.config.broker.own_settings import AUTOMATIC_REPLICATION_ENABLE
from odradek.config.setting import Setting
from odradek.config.topic.settings import MIN_INSYNC_REPLICAS, UNCLEAN_LEADER_ELECTION_ENABLE
from odradek.metadata.image import MetadataImage


@dataclass(frozen=True, slots=True, kw_only=True)
class TopicDefaults:
    """The static settings of the controller that topics fall back to."""

    partition_count: int = 1
    replication_factor: int = 1
    # If set, the default is one replica per registered broker, up to this limit, instead of `replication_factor`.
    automatic_replication_factor_max: int | None = None
    static_min_insync_replicas: int = 1
    static_unclean_leader_election_enable: bool = False
    static_automatic_replication_enable: bool = False
    # A value that the operator has set does not follow `odradek.automatic.replication.enable`.
    is_replication_factor_given: bool = False
    is_min_insync_replicas_given: bool = False

    def default_replication_factor(self, image: MetadataImage) -> int:
        """Return the replication factor of a topic that is created without one."""
        limit = self.automatic_replication_factor_max
        if limit is None and not self.is_replication_factor_given and self._is_automatic(image):
            limit = FULL_REPLICATION_FACTOR
        return self.replication_factor if limit is None else replication_factor_for(len(image.cluster.brokers), limit)

    def raises_min_insync_replicas(self, image: MetadataImage, broker_id: int) -> bool:
        """Whether the registration of this broker, as the cluster's third, raises the cluster's default to `FULL_MIN_ISR`."""
        brokers = image.cluster.brokers
        is_third = broker_id not in brokers and len(brokers) + 1 == FULL_REPLICATION_FACTOR
        if not is_third or self.is_min_insync_replicas_given or not self._is_automatic(image):
            return False
        stored = image.configs.of_cluster().get(MIN_INSYNC_REPLICAS.name)
        return stored is None or MIN_INSYNC_REPLICAS.parse(stored) < FULL_MIN_ISR

    def _is_automatic(self, image: MetadataImage) -> bool:
        value = image.configs.of_cluster().get(AUTOMATIC_REPLICATION_ENABLE.name)
        return self.static_automatic_replication_enable if value is None else AUTOMATIC_REPLICATION_ENABLE.parse(value)

    def min_insync_replicas(self, image: MetadataImage, topic: str) -> int:
        """Return the topic's `min.insync.replicas`."""
        value = _resolved(image, topic, MIN_INSYNC_REPLICAS)
        return self.static_min_insync_replicas if value is None else MIN_INSYNC_REPLICAS.parse(value)

    def is_unclean_election_enabled(self, image: MetadataImage, topic: str) -> bool:
        """Return the topic's `unclean.leader.election.enable`."""
        value = _resolved(image, topic, UNCLEAN_LEADER_ELECTION_ENABLE)
        return self.static_unclean_leader_election_enable if value is None else UNCLEAN_LEADER_ELECTION_ENABLE.parse(value)


def _resolved(image: MetadataImage, topic: str, setting: Setting[object]) -> str | None:
    """Both settings have the same name at the broker level as at the topic level."""
    value = image.configs.of_topic(topic).get(setting.name)
    return image.configs.of_cluster().get(setting.name) if value is None else value
