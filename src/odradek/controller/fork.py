"""Derives the metadata of an independent cluster from a copy of some nodes of another one.

A fork is a rebuild that keeps no address of the original, so that neither its nodes nor its clients ever connect there. The absent brokers
lose their replicas, except those of partitions that would have none left.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import Final

from odradek.config.resource_type import ResourceType
from odradek.controller import backup_commands
from odradek.controller.rebuild import rebuilt_image, with_records
from odradek.metadata import standby_state as stored
from odradek.metadata.cluster import ClusterImage
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_offsets import lease_removal_records, leases_of
from odradek.protocol.internal_records.metadata import ConfigRecord

# Like the restore generation, the id is a config of a broker that cannot exist.
_NO_BROKER: Final = -1
_CLUSTER_ID: Final = "odradek.fork.cluster.id"
# The forks of 0.6.0 lack this key, and an upgrade must not stop the connectors that their operators have started.
_STOPS_CONNECTORS: Final = "odradek.fork.stops.connectors"


def forked_image(image: MetadataImage, kept_ids: Collection[int], cluster_id: str, quorum_epoch: int, now_ms: int) -> MetadataImage:
    """The first image of the cluster `cluster_id`, which consists of the nodes `kept_ids`."""
    marks = fork_marks(cluster_id)
    image = rebuilt_image(image, kept_ids, quorum_epoch, now_ms)
    image = with_records(image, [*_without_absent_replicas(image, kept_ids), *_without_links(image), *_without_standbys(image), *marks])
    partitions = (partition for topic in image.topics.by_id.values() for partition in topic.partitions.values())
    needed_ids = {*kept_ids, *(node_id for partition in partitions for node_id in partition.replicas)}
    brokers = {node_id: replace(broker, listeners={}) for node_id, broker in image.cluster.brokers.items() if node_id in needed_ids}
    return replace(image, cluster=ClusterImage(brokers, {}))


def fork_marks(cluster_id: str) -> list[ConfigRecord]:
    return [
        ConfigRecord(resource_type=ResourceType.BROKER, resource_name=str(_NO_BROKER), name=name, value=value)
        for name, value in ((_CLUSTER_ID, cluster_id), (_STOPS_CONNECTORS, "true"))
    ]


def forked_cluster_id(image: MetadataImage) -> str | None:
    """The id that the latest fork has given this cluster, or None if it was never forked."""
    return image.configs.of_broker(_NO_BROKER).get(_CLUSTER_ID)


def stops_copied_connectors(image: MetadataImage) -> bool:
    return _STOPS_CONNECTORS in image.configs.of_broker(_NO_BROKER)


def _without_links(image: MetadataImage) -> list[MetadataRecord]:
    """A fork never contacts the original's primary or predecessor, so it keeps no credentials for them."""
    values = stored.standby_values(image)
    records: list[MetadataRecord] = [stored.value_record(name, None) for name in (stored.LINK, stored.PREDECESSOR_LINK) if name in values]
    state = stored.standby_state(image)
    if state.request == stored.CANCEL:
        records.append(replace(state, request="").record())
    return records


def _without_standbys(image: MetadataImage) -> Iterator[MetadataRecord]:
    """The original's standbys and backups never follow a fork, so it neither waits for them nor reports them."""
    for standby_id in leases_of(image):
        yield from lease_removal_records(image, standby_id)
    yield from stored.removal_records(image, (stored.LOST_STANDBY,))
    yield from backup_commands.removal_records(image)


def _without_absent_replicas(image: MetadataImage, kept_ids: Collection[int]) -> Iterator[MetadataRecord]:
    for topic in image.topics.by_id.values():
        for index, partition in topic.partitions.items():
            assignment = zip(partition.replicas, partition.directories, strict=True)
            kept = {node_id: directory for node_id, directory in assignment if node_id in kept_ids}
            if kept:
                reduced = replace(
                    partition, replicas=tuple(kept), directories=tuple(kept.values()), adding_replicas=(), removing_replicas=()
                )
                yield reduced.to_record(topic.id, index)
