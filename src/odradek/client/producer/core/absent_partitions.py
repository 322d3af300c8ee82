"""Handles records for a partition that is missing from the client's metadata.

The partition may have been added just now. The client therefore refreshes the metadata with a growing backoff until the partition appears
or `max.block.ms` expires, as the Java producer does (`KafkaProducer.waitOnMetadata`).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from odradek.base.identifiers import TopicPartition
from odradek.client.connection.core.cluster import TopicDescription


def is_any_absent(wanted: Iterable[TopicPartition], topics: Mapping[str, TopicDescription | None]) -> bool:
    """Whether a known topic lacks a wanted partition. Metadata for an unknown topic is requested in any case."""
    known = ((topics.get(one.topic), one.partition) for one in wanted)
    return any(topic is not None and index not in topic.partitions for topic, index in known)


def why_absent(partition: TopicPartition, count: int, wait_s: float) -> str:
    """Return the error message for a `partition` that did not appear in a topic with `count` partitions."""
    has = f"topic {partition.topic} has {count} partition{'s' * (count != 1)}, numbered from 0"
    return f"{has}, and partition {partition.partition} did not appear within {wait_s:g} s (max.block.ms)"
