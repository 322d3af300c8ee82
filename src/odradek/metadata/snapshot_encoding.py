"""Encodes an image as the records of a snapshot, nearly all of which are `PartitionRecord`s.

A partition in the usual state (no reassignment and no tagged field) is packed straight from its registration. Every other record takes the
generated codec. The thread that writes a snapshot competes with the event loop for the GIL, so its speed also affects request latency.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cache
from struct import Struct
from typing import Final

from odradek.metadata.feature_levels import record_version
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.metadata.partition_registration import RECOVERED
from odradek.metadata.record_codec import FRAME_VERSION, encode_metadata_record
from odradek.metadata.topics import TopicImage
from odradek.protocol.internal_records.metadata import PartitionRecord, TopicRecord

# A compact array starts with its length plus one, which fits into one byte up to this length.
_SHORT_ARRAY_MAX: Final = 126
_TWO_EMPTY_ARRAYS: Final = b"\x01\x01"


def encode_image(image: MetadataImage) -> Iterator[bytes]:
    """Yield the encoding of each of `image.records()`."""
    metadata_version = image.features.metadata_version_or_minimum
    before_topics = replace(EMPTY_IMAGE, features=image.features, cluster=image.cluster)
    after_topics = replace(image, features=EMPTY_IMAGE.features, cluster=EMPTY_IMAGE.cluster, topics=EMPTY_IMAGE.topics)
    for record in before_topics.records():
        yield encode_metadata_record(record, metadata_version)
    version = record_version(PartitionRecord.NAME, metadata_version)
    for topic in image.topics.by_id.values():
        yield encode_metadata_record(TopicRecord(name=topic.name, topic_id=topic.id), metadata_version)
        yield from _encode_partitions(topic, version, metadata_version)
    for record in after_topics.records():
        yield encode_metadata_record(record, metadata_version)


def _encode_partitions(topic: TopicImage, version: int, metadata_version: int) -> Iterator[bytes]:
    prefix = bytes([FRAME_VERSION, PartitionRecord.API_KEY, version])
    for index, state in topic.partitions.items():
        replicas, isr, directories = state.replicas, state.isr, state.directories
        count = len(replicas)
        if (
            # Version 0 has no directories.
            version == 0
            or state.removing_replicas
            or state.adding_replicas
            or state.eligible_leader_replicas
            or state.last_known_elr
            or state.leader_recovery_state != RECOVERED
            or not len(isr) <= count == len(directories) <= _SHORT_ARRAY_MAX
        ):
            yield encode_metadata_record(state.to_record(topic.id, index), metadata_version)
            continue
        yield _layout(count, len(isr)).pack(
            *(prefix, index, topic.id, count + 1, *replicas, len(isr) + 1, *isr, _TWO_EMPTY_ARRAYS),
            *(state.leader, state.leader_epoch, state.partition_epoch, count + 1, *directories),
        )


@cache
def _layout(replicas_count: int, isr_count: int) -> Struct:
    """The layout of a framed record. The final padding byte is the number of tagged fields."""
    return Struct(f">3si16sB{replicas_count}iB{isr_count}i2siiiB{'16s' * replicas_count}x")
