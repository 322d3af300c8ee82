"""The entries of the worker's offset store that list the partitions in which a sink has committed offsets."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from odradek.base.identifiers import TopicPartition
from odradek.connect.plugin.connector import RETAINED

COMMITTED: Final = {"committed": True}
_TOPIC: Final = "odradek_sink_topic"
_PARTITION: Final = "partition"


def partition_key(partition: TopicPartition) -> dict[str, Any]:
    """RETAINED hides the entry from a later source with the sink's name."""
    return {RETAINED: True, _TOPIC: partition.topic, _PARTITION: partition.partition}


def committed_partitions(offsets: Iterable[tuple[Mapping[str, Any], Mapping[str, Any]]]) -> set[TopicPartition]:
    return {TopicPartition(key[_TOPIC], key[_PARTITION]) for key, _ in offsets if _TOPIC in key}
