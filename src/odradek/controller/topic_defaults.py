"""Resolves topic settings from the topic's configs, the cluster-wide defaults and the static settings, in that order."""

from __future__ import annotations

from odradek.base.quick_dataclass import dataclass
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
