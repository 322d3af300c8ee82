"""Partitions that somebody writes to and that a topic does not have, as far as the client knows.

They may have been added a moment ago. So the client goes on asking for the topic, with growing pauses, until it has them or `max.block.ms`
are over, as Kafka's own producer does (`KafkaProducer.waitOnMetadata`).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from odradek.base.identifiers import TopicPartition
from odradek.client.connection.core.cluster import TopicDescription


def is_any_absent(wanted: Iterable[TopicPartition], topics: Mapping[str, TopicDescription | None]) -> bool:
    """Whether the client has to ask again, after a pause. A topic that is not known itself is asked for in any case."""
    known = ((topics.get(one.topic), one.partition) for one in wanted)
    return any(topic is not None and index not in topic.partitions for topic, index in known)


def why_absent(partition: TopicPartition, count: int, wait_s: float) -> str:
    """What somebody reads who has waited for `partition` of a topic with `count`."""
    has = f"topic {partition.topic} has {count} partition{'s' * (count != 1)}, numbered from 0"
    return f"{has}, and no partition {partition.partition} has come within {wait_s:g} s (max.block.ms)"
