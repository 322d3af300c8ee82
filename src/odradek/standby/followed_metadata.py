"""The records that make a standby's metadata equal to a snapshot of its primary.

Topics and partitions are created as soon as a snapshot has them, so that they can be copied. Deletions and all other changes wait until
that snapshot is the point. Brokers, replica assignments and feature levels are the standby's own.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Final

from odradek.base.identifiers import Uuid
from odradek.base.name_lists import abbreviated
from odradek.config.resource_type import ResourceType
from odradek.config.topic.followed_defaults import LOCAL_TOPIC_SETTINGS
from odradek.config.topic.remote_rules import has_remote_storage
from odradek.controller.configs import with_cleared_elr
from odradek.controller.new_history import leader_epoch_record
from odradek.controller.refusal import Refusal
from odradek.controller.topic_creation import place_partitions
from odradek.controller.topic_defaults import TopicDefaults
from odradek.metadata.configs import ConfigResource
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_offsets import PointOffsets
from odradek.metadata.standby_state import is_local_topic
from odradek.metadata.topics import TopicImage
from odradek.protocol.internal_records.metadata import (
    ClientQuotaRecord,
    ConfigRecord,
    RemoveDelegationTokenRecord,
    RemoveTopicRecord,
    TopicRecord,
)
from odradek.standby import inherited_defaults, separate_users
from odradek.standby.progress import BrokerSettings
from odradek.standby.snapshot import Snapshot, TopicSnapshot, copied_topics

# One commit creates about this many partitions. A topic is never split.
NEW_PARTITIONS_MAX: Final = 2_000
NAMED_TOPICS_MAX: Final = 5
REMOTE_PREFIXES: Final = ("remote.", "local.retention.")
_COORDINATOR_FEATURES: Final = ("transaction.version", "group.version", "share.version", "streams.version")


class CannotPlace(Exception):
    """The standby has too few brokers for a new topic."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnCluster:
    """The standby's static settings that affect what it copies."""

    cluster_id: str
    topic_defaults: TopicDefaults
    controller: BrokerSettings
    has_remote_storage: bool
    has_authorizer: bool


def conflicting_topics(image: MetadataImage, snapshot: Snapshot) -> list[TopicImage]:
    """The topics that must go before the snapshot's can be created: those with its names but other ids."""
    id_by_name = {topic.name: topic_id for topic_id, topic in snapshot.topics.items()}
    return [topic for topic in copied_topics(image) if id_by_name.get(topic.name, topic.id) != topic.id]


def tiered_but_compacted(image: MetadataImage, snapshot: Snapshot) -> list[TopicImage]:
    """The topics that are tiered here, and that the primary now compacts. A log cannot be both, so they have to be copied again."""
    compacted = [topic for topic in copied_topics(image) if topic.id in snapshot.topics and snapshot.topics[topic.id].is_compacted]
    return [topic for topic in compacted if has_remote_storage(image.configs.of_topic(topic.name))]


def untiering_records(image: MetadataImage, topic: TopicImage) -> list[ConfigRecord]:
    present = image.configs.of_topic(topic.name)
    return _config_changes(ConfigResource(ResourceType.TOPIC, topic.name), present, _without_tiering(present))


def creation_records(image: MetadataImage, snapshot: Snapshot, own: OwnCluster, rng: random.Random) -> list[MetadataRecord]:
    """The records of the next missing topics and partitions.

    Raises:
        CannotPlace: the replicas do not fit on the registered brokers.
    """
    records: list[MetadataRecord] = []
    for topic_id, topic in snapshot.topics.items():
        existing = image.topics.by_id.get(topic_id)
        first_index = 0 if existing is None else len(existing.partitions)
        if first_index >= len(topic.partitions) or len(records) >= NEW_PARTITIONS_MAX:
            continue
        factor = _replication_factor(image, topic, own) if existing is None else existing.partitions[0].established_count
        placed = place_partitions(image, len(topic.partitions) - first_index, factor, rng)
        if isinstance(placed, Refusal):
            raise CannotPlace(f"topic {topic.name} cannot be created: {placed.message}")
        if existing is None:
            resource = ConfigResource(ResourceType.TOPIC, topic.name)
            records.append(TopicRecord(name=topic.name, topic_id=topic_id))
            records += _config_changes(resource, {}, _wanted_configs(snapshot, resource, own))
        for index, registration in enumerate(placed, first_index):
            records.append(replace(registration, leader_epoch=max(topic.partitions[index].epoch, 0)).to_record(topic_id, index))
    return records


def _replication_factor(image: MetadataImage, topic: TopicSnapshot, own: OwnCluster) -> int:
    """The standby's default, or the primary's factor if that is higher and the standby has the brokers for it."""
    default = own.topic_defaults.default_replication_factor(image)
    return max(default, min(topic.replication_factor, len(image.cluster.brokers)))


def epoch_records(image: MetadataImage, offsets: PointOffsets) -> Iterator[MetadataRecord]:
    """Raise each leader epoch to that of the last visible record. Clients ignore metadata with a lower epoch than they have seen."""
    for topic_id, points in offsets.items():
        topic = image.topics.by_id.get(topic_id)
        if topic is not None:
            behind = [index for index, point in enumerate(points) if topic.partitions[index].leader_epoch < point.epoch]
            yield from (leader_epoch_record(topic, index, points[index].epoch) for index in behind)


def removal_records(topic_ids: list[Uuid]) -> list[MetadataRecord]:
    return [RemoveTopicRecord(topic_id=topic_id) for topic_id in topic_ids]


def settings_records(
    image: MetadataImage, snapshot: Snapshot, own: OwnCluster, brokers: Collection[BrokerSettings]
) -> list[MetadataRecord]:
    """The changes of configs, quotas, ACLs, SCRAM users and delegation tokens. `brokers` are those that have reported."""
    primary = snapshot.metadata
    static_defaults = [broker.defaults for broker in brokers or [own.controller]]
    node_users = {user for node in (own.controller, *brokers) for user in node.node_users}
    return [
        *inherited_defaults.following_records(image, primary, static_defaults),
        *with_cleared_elr(image, list(_configs(image, snapshot, own))),
        *_quotas(image, primary),
        *separate_users.acl_records(image, primary, own.cluster_id),
        *separate_users.user_records(image, primary, own.cluster_id, node_users),
        *_tokens(image, primary),
    ]


def warnings_about(image: MetadataImage, snapshot: Snapshot, own: OwnCluster) -> tuple[str, ...]:
    """What would work differently after a promotion."""
    primary = snapshot.metadata
    warnings = []
    tiered = sorted(topic.name for topic in snapshot.topics.values() if has_remote_storage(primary.configs.of_topic(topic.name)))
    if tiered and not own.has_remote_storage:
        warnings.append(f"this cluster has no tiered storage, so its disks hold all records of {abbreviated(tiered, NAMED_TOPICS_MAX)}")
    if primary.acls.entries and not own.has_authorizer:
        warnings.append("the primary has ACLs, but this cluster has no authorizer and does not enforce them")
    behind = [name for name in _COORDINATOR_FEATURES if primary.features.level(name) > image.features.level(name)]
    warnings += [f"the primary has {name}={primary.features.level(name)}; raise it here with `odradek feature set`" for name in behind]
    return tuple(warnings)


def _wanted_configs(snapshot: Snapshot, resource: ConfigResource, own: OwnCluster) -> Mapping[str, str]:
    configs = snapshot.metadata.configs.of(*resource)
    if resource.type != ResourceType.TOPIC or own.has_remote_storage:
        return configs
    return _without_tiering(configs)


def _without_tiering(configs: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in configs.items() if not name.startswith(REMOTE_PREFIXES)}


def _configs(image: MetadataImage, snapshot: Snapshot, own: OwnCluster) -> Iterator[ConfigRecord]:
    for resource in sorted({*image.configs.by_resource, *snapshot.metadata.configs.by_resource}):
        present = image.configs.of(*resource)
        if resource.type == ResourceType.BROKER:
            continue
        if resource.type == ResourceType.TOPIC:
            topic = image.topics.by_name.get(resource.name)
            # A topic that is newer than the snapshot keeps the configs that it was created with.
            if topic is None or topic.id not in snapshot.topics or is_local_topic(topic.name):
                continue
            present = {name: value for name, value in present.items() if name not in LOCAL_TOPIC_SETTINGS}
        wanted = _wanted_configs(snapshot, resource, own)
        if resource.type == ResourceType.TOPIC and has_remote_storage(present) and not has_remote_storage(wanted):
            # Disabling it would delete the records that only this cluster's store has.
            wanted = {**_without_tiering(wanted), **{name: value for name, value in present.items() if name.startswith(REMOTE_PREFIXES)}}
        yield from _config_changes(resource, present, wanted)


def _config_changes(resource: ConfigResource, present: Mapping[str, str], wanted: Mapping[str, str]) -> list[ConfigRecord]:
    changed = [name for name in sorted({*present, *wanted}) if present.get(name) != wanted.get(name)]
    return [ConfigRecord(resource_type=resource.type, resource_name=resource.name, name=name, value=wanted.get(name)) for name in changed]


def _quotas(image: MetadataImage, primary: MetadataImage) -> Iterator[MetadataRecord]:
    present, wanted = _by_quota(image), _by_quota(primary)
    for key, record in present.items():
        if key not in wanted:
            yield ClientQuotaRecord(entity=record.entity, key=record.key, value=0.0, remove=True)
    yield from (record for key, record in wanted.items() if present.get(key) != record)


def _by_quota(image: MetadataImage) -> dict[object, ClientQuotaRecord]:
    records = image.client_quotas.records()
    return {(record.key, *((part.entity_type, part.entity_name) for part in record.entity)): record for record in records}


def _tokens(image: MetadataImage, primary: MetadataImage) -> Iterator[MetadataRecord]:
    present, wanted = image.delegation_tokens.tokens, primary.delegation_tokens.tokens
    yield from (RemoveDelegationTokenRecord(token_id=token_id) for token_id in present if token_id not in wanted)
    yield from (record for record in primary.delegation_tokens.records() if present.get(record.token_id) != wanted[record.token_id])
