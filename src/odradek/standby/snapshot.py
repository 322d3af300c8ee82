"""A snapshot of a primary: the offsets of all its partitions at one instant, and the metadata that a standby copies.

That metadata rarely changes and can be large. So it travels as encoded records, and only if the standby lacks those with its digest.
Likewise, if the standby has the snapshot that the broker sent it last, only the offsets that have changed since then are sent.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from hashlib import sha256
from typing import Final, NamedTuple

from odradek.base.identifiers import Uuid
from odradek.base.name_lists import abbreviated
from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType
from odradek.config.topic.followed_defaults import LOCAL_TOPIC_SETTINGS
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.metadata.record_codec import MetadataRecord, decode_metadata_record, encode_metadata_record
from odradek.metadata.standby_offsets import PartitionPoint, PointOffsets, changed_points
from odradek.metadata.standby_state import is_local_topic, value_record
from odradek.metadata.topics import TopicImage
from odradek.protocol.internal_records.metadata import ConfigRecord
from odradek.protocol.standby import Json
from odradek.standby.log_comparison import Gap, decode_gaps

PartitionKey = tuple[Uuid, int]

NAMED_MAX: Final = 5


def copied_topics(image: MetadataImage) -> list[TopicImage]:
    return [topic for topic in image.topics.by_id.values() if not is_local_topic(topic.name)]


def copied_partitions(image: MetadataImage) -> dict[PartitionKey, PartitionRegistration]:
    return {(topic.id, index): registration for topic in copied_topics(image) for index, registration in topic.partitions.items()}


def partition_names(image: MetadataImage, keys: Iterable[PartitionKey]) -> str:
    """The first few of these partitions, for a message."""
    topics = image.topics.by_id
    return abbreviated(sorted(f"{topics[topic_id].name}-{index}" for topic_id, index in keys if topic_id in topics), NAMED_MAX)


class EncodedMetadata(NamedTuple):
    """The copied metadata other than topics and partitions. The digest also covers the names and ids of the topics."""

    digest: str
    records: list[str]


def encode_metadata(image: MetadataImage, defaults: Mapping[str, str], marks: Mapping[str, str]) -> EncodedMetadata:
    """`defaults` are the broker settings that the standby takes as its cluster-wide defaults, and `marks` its `standby_values`."""
    version = image.features.metadata_version_or_minimum
    copied = [*_copied_records(image, defaults), *(value_record(name, value) for name, value in marks.items())]
    # Sorted, because brokers that have replayed different snapshots must compute the same digest.
    records = sorted(b64encode(encode_metadata_record(record, version)).decode() for record in copied)
    topics = sorted(f"{topic.name}:{topic.id.hex()}" for topic in copied_topics(image))
    return EncodedMetadata(sha256(" ".join(records + topics).encode()).hexdigest(), records)


def decode_metadata(records: list[str]) -> MetadataImage:
    delta = MetadataDelta(EMPTY_IMAGE)
    for text in records:
        delta.replay(decode_metadata_record(b64decode(text)))
    return delta.apply(0, 0)


def _copied_records(image: MetadataImage, defaults: Mapping[str, str]) -> Iterator[MetadataRecord]:
    yield from image.features.records()
    for name, value in defaults.items():
        yield ConfigRecord(resource_type=ResourceType.BROKER, resource_name=CLUSTER_DEFAULT, name=name, value=value)
    for record in image.configs.records():
        if record.resource_type == ResourceType.BROKER:
            continue
        is_topic = record.resource_type == ResourceType.TOPIC
        if not is_topic or (record.name not in LOCAL_TOPIC_SETTINGS and not is_local_topic(record.resource_name)):
            yield record
    yield from image.client_quotas.records()
    yield from image.acls.records()
    yield from image.scram.records()
    yield from image.delegation_tokens.records()


class TopicSnapshot(NamedTuple):
    """One topic of the primary."""

    name: str
    replication_factor: int
    is_compacted: bool
    partitions: list[PartitionPoint]


def encode_topics(topics: Mapping[Uuid, TopicSnapshot], known: Mapping[Uuid, TopicSnapshot] | None) -> Json:
    """The part of a response that has the offsets. `known` are those of the snapshot that the query names."""
    is_alike = known is not None and _descriptions(known) == _descriptions(topics)
    changed = changed_points(_offsets_of(known), _offsets_of(topics)) if known is not None and is_alike else None
    if changed is None:
        return {"topics": {topic_id.hex(): topic for topic_id, topic in topics.items()}}
    return {"changes": [[topic_id.hex(), index, topics[topic_id].partitions[index]] for topic_id, index in changed]}


def _decode_topics(data: Json, known: Mapping[Uuid, TopicSnapshot]) -> Mapping[Uuid, TopicSnapshot]:
    if "changes" not in data:
        return {
            Uuid(bytes.fromhex(topic_id)): TopicSnapshot(name, factor, is_compacted, [PartitionPoint(*point) for point in points])
            for topic_id, (name, factor, is_compacted, points) in data["topics"].items()
        }
    topics = dict(known)
    for topic_text, index, point in data["changes"]:
        topic_id = Uuid(bytes.fromhex(topic_text))
        if topics[topic_id] is known[topic_id]:
            topics[topic_id] = known[topic_id]._replace(partitions=list(known[topic_id].partitions))
        topics[topic_id].partitions[index] = PartitionPoint(*point)
    return topics


def _descriptions(topics: Mapping[Uuid, TopicSnapshot]) -> list[object]:
    return [(topic_id, topic.name, topic.replication_factor, topic.is_compacted) for topic_id, topic in topics.items()]


def _offsets_of(topics: Mapping[Uuid, TopicSnapshot]) -> PointOffsets:
    return {topic_id: topic.partitions for topic_id, topic in topics.items()}


@dataclass(frozen=True, slots=True, kw_only=True)
class Snapshot:
    """`metadata` has no topics, and `lease_id` is empty if the standby has no lease."""

    cluster_id: str
    generation: int
    loss_generation: int
    lease_id: str
    lease_ms: int
    # The number of the planned switch for which the primary has stopped, if its logs have their final end offsets. Otherwise 0.
    final_switch: int
    servers: str
    topics: Mapping[Uuid, TopicSnapshot]
    digest: str
    metadata: MetadataImage
    # The partitions without a leader, which have empty offsets. There are none unless the query has allowed them.
    offline: frozenset[PartitionKey] = frozenset()
    # The value of `since` in the next query.
    id: str = ""
    # The addresses of the primary's other standbys by cluster id, and the one for which it has stopped its writes.
    siblings: Mapping[str, str] = field(default_factory=dict)
    successor_id: str = ""
    # What power losses have taken from the middle of the primary's logs.
    gaps: frozenset[Gap] = frozenset()

    @property
    def offsets(self) -> PointOffsets:
        return _offsets_of(self.topics)

    def point_of(self, key: PartitionKey) -> PartitionPoint | None:
        topic = self.topics.get(key[0])
        return topic.partitions[key[1]] if topic is not None and key[1] < len(topic.partitions) else None

    @classmethod
    def from_json(cls, data: Json, previous: Snapshot | None) -> Snapshot:
        """`previous` is the snapshot whose digest and id the query had."""
        is_known = previous is not None and previous.digest == data["digest"]
        return cls(
            cluster_id=data["cluster_id"],
            generation=data["generation"],
            loss_generation=data["loss_generation"],
            lease_id=data["lease_id"],
            lease_ms=data["lease_ms"],
            final_switch=data["final_switch"],
            servers=data["servers"],
            id=data["id"],
            topics=_decode_topics(data, {} if previous is None else previous.topics),
            digest=data["digest"],
            metadata=previous.metadata if previous is not None and is_known else decode_metadata(data["records"]),
            offline=frozenset((Uuid(bytes.fromhex(topic_id)), index) for topic_id, index in data["offline"]),
            siblings=data["siblings"],
            successor_id=data["successor_id"],
            gaps=decode_gaps(data["gaps"]),
        )
