"""Applies metadata records to an image, producing the next image and a description of the changes.

`replay` dispatches each record type to the part of the delta that handles it. An unknown record is deliberately fatal, because a node that
skipped it would diverge from the others. The delta does not handle metadata transactions; the log reader replays only completed ones
(`metadata.transactions`).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from odradek.base.errors import Misuse
from odradek.metadata.acls import AclsDelta
from odradek.metadata.client_quotas import ClientQuotasDelta
from odradek.metadata.cluster import ClusterDelta
from odradek.metadata.configs import ConfigsDelta
from odradek.metadata.delegation_tokens import DelegationTokensDelta
from odradek.metadata.features import FeaturesDelta
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.metadata.producer_ids import ProducerIdsDelta
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.scram import ScramDelta
from odradek.metadata.topics import TopicsDelta
from odradek.protocol.internal_records.metadata import RemoveTopicRecord


class MetadataDelta:
    """Changes to `before`. Its parts describe them: `topics.changed_topics`, `configs`, `cluster.changed_brokers`."""

    __slots__ = (
        "_replay_by_name",
        "acls",
        "before",
        "client_quotas",
        "cluster",
        "configs",
        "delegation_tokens",
        "features",
        "producer_ids",
        "scram",
        "topics",
    )

    def __init__(self, before: MetadataImage) -> None:
        self.before = before
        self.features = FeaturesDelta(before.features)
        self.cluster = ClusterDelta(before.cluster)
        self.topics = TopicsDelta(before.topics)
        self.configs = ConfigsDelta(before.configs)
        self.client_quotas = ClientQuotasDelta(before.client_quotas)
        self.producer_ids = ProducerIdsDelta(before.producer_ids)
        self.acls = AclsDelta(before.acls)
        self.scram = ScramDelta(before.scram)
        self.delegation_tokens = DelegationTokensDelta(before.delegation_tokens)
        self._replay_by_name: dict[str, Callable[..., object]] = {
            "RegisterBrokerRecord": self.cluster.replay_register_broker,
            "UnregisterBrokerRecord": self.cluster.replay_unregister_broker,
            "FenceBrokerRecord": self.cluster.replay_fence_broker,
            "UnfenceBrokerRecord": self.cluster.replay_unfence_broker,
            "BrokerRegistrationChangeRecord": self.cluster.replay_broker_registration_change,
            "RegisterControllerRecord": self.cluster.replay_register_controller,
            "UnregisterControllerRecord": self.cluster.replay_unregister_controller,
            "FeatureLevelRecord": self.features.replay_feature_level,
            "TopicRecord": self.topics.replay_topic,
            "PartitionRecord": self.topics.replay_partition,
            "PartitionChangeRecord": self.topics.replay_partition_change,
            # Not a bound method: the reference cycle would keep the old image until a garbage collection, and none runs at startup.
            "RemoveTopicRecord": partial(_replay_remove_topic, self.topics, self.configs),
            "ClearElrRecord": self.topics.replay_clear_elr,
            "ConfigRecord": self.configs.replay_config,
            "ClientQuotaRecord": self.client_quotas.replay_client_quota,
            "ProducerIdsRecord": self.producer_ids.replay_producer_ids,
            "AccessControlEntryRecord": self.acls.replay_access_control_entry,
            "RemoveAccessControlEntryRecord": self.acls.replay_remove_access_control_entry,
            "UserScramCredentialRecord": self.scram.replay_user_scram_credential,
            "RemoveUserScramCredentialRecord": self.scram.replay_remove_user_scram_credential,
            "DelegationTokenRecord": self.delegation_tokens.replay_delegation_token,
            "RemoveDelegationTokenRecord": self.delegation_tokens.replay_remove_delegation_token,
            "NoOpRecord": _ignore,
            # ZooKeeper is no longer supported, but a migrated log still contains this record.
            "ZkMigrationStateRecord": _ignore,
        }

    @classmethod
    def of_everything(cls, image: MetadataImage, *, known: MetadataImage = EMPTY_IMAGE) -> MetadataDelta:
        """Return a delta from `known` to `image` that lists the deleted topics and configs, and treats all of `image` as new."""
        delta = cls(replace(EMPTY_IMAGE, topics=known.topics, configs=known.configs))
        # Reuse the partition registrations instead of replaying their many records, which would give the same result.
        delta.topics.replace_everything(image.topics)
        delta.configs.remove_everything()
        for record in image.records_beside_topics():
            delta.replay(record)
        return delta

    def replay(self, record: MetadataRecord) -> None:
        """Apply one record.

        Raises:
            Misuse: the record refers to something that does not exist, or its type is unknown to this release.
        """
        replay = self._replay_by_name.get(record.NAME)
        if replay is None:
            raise Misuse(f"{record.NAME} is not part of a metadata image")
        replay(record)

    def apply(self, offset: int, epoch: int, append_time_ms: int = -1) -> MetadataImage:
        """Return the new image, as of the record at `offset` in Raft epoch `epoch`."""
        return replace(
            self.before,
            offset=offset,
            epoch=epoch,
            last_append_time_ms=append_time_ms,
            features=self.features.apply(),
            cluster=self.cluster.apply(),
            topics=self.topics.apply(),
            configs=self.configs.apply(),
            client_quotas=self.client_quotas.apply(),
            producer_ids=self.producer_ids.apply(),
            acls=self.acls.apply(),
            scram=self.scram.apply(),
            delegation_tokens=self.delegation_tokens.apply(),
        )


def _replay_remove_topic(topics: TopicsDelta, configs: ConfigsDelta, record: RemoveTopicRecord) -> None:
    configs.remove_topic(topics.replay_remove_topic(record))


def _ignore(record: MetadataRecord) -> None:
    pass
