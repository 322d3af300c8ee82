"""Rewinds a command's consumer to the records that were not printed."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord


def rewind(consumer: Consumer, unprinted: Sequence[ConsumerRecord]) -> Collection[TopicPartition]:
    """Seek to the first of these records in each partition, so that the group does not commit them. Returns the partitions."""
    first_offsets = {TopicPartition(record.topic, record.partition): record.offset for record in reversed(unprinted)}
    for partition, offset in first_offsets.items():
        consumer.seek(partition, offset)
    return first_offsets.keys()
