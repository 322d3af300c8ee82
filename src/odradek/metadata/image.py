"""An immutable view of the cluster metadata at one offset of `__cluster_metadata` (`MetadataImage.java`).

A handler uses one image for a whole request, so it never sees a partial change. A `MetadataDelta` builds the next image, which shares the
unchanged parts. `records()` uses the order of Kafka's snapshots: features come first, because they determine the versions of all later
records.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from odradek.base.quick_dataclass import dataclass
from odradek.metadata.acls import NO_ACLS, AclsImage
from odradek.metadata.client_quotas import NO_CLIENT_QUOTAS, ClientQuotasImage
from odradek.metadata.cluster import NO_NODES, ClusterImage
from odradek.metadata.configs import NO_CONFIGS, ConfigsImage
from odradek.metadata.delegation_tokens import NO_DELEGATION_TOKENS, DelegationTokensImage
from odradek.metadata.feature_levels import KRAFT_VERSION
from odradek.metadata.features import NO_FEATURES, FeaturesImage
from odradek.metadata.producer_ids import NO_PRODUCER_IDS, ProducerIdsImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.scram import NO_SCRAM, ScramImage
from odradek.metadata.topics import NO_TOPICS, TopicsImage


@dataclass(frozen=True, slots=True, kw_only=True)
class MetadataImage:
    """`offset` and `epoch` are those of the last record included. Both are -1 if no record has been read."""

    offset: int = -1
    epoch: int = -1
    last_append_time_ms: int = -1
    # This comes from the Raft control records, not from metadata records. It is kept here to be reported to clients.
    kraft_version: int = 0
    features: FeaturesImage = NO_FEATURES
    cluster: ClusterImage = NO_NODES
    topics: TopicsImage = NO_TOPICS
    configs: ConfigsImage = NO_CONFIGS
    client_quotas: ClientQuotasImage = NO_CLIENT_QUOTAS
    producer_ids: ProducerIdsImage = NO_PRODUCER_IDS
    acls: AclsImage = NO_ACLS
    scram: ScramImage = NO_SCRAM
    delegation_tokens: DelegationTokensImage = NO_DELEGATION_TOKENS

    def finalized_levels(self) -> dict[str, int]:
        """The level of every finalized feature, `kraft.version` among them."""
        levels = self.features.levels()
        if self.kraft_version > 0:
            levels[KRAFT_VERSION] = self.kraft_version
        return levels

    def records_beside_topics(self) -> Iterator[MetadataRecord]:
        """Like `records`, but without topics and partitions."""
        return replace(self, topics=NO_TOPICS).records()

    def records(self) -> Iterator[MetadataRecord]:
        """Yield the records that rebuild this image, in snapshot order."""
        yield from self.features.records()
        yield from self.cluster.records()
        yield from self.topics.records()
        yield from self.configs.records()
        yield from self.client_quotas.records()
        yield from self.producer_ids.records()
        yield from self.acls.records()
        yield from self.scram.records()
        yield from self.delegation_tokens.records()


EMPTY_IMAGE = MetadataImage()
