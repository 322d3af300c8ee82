"""The copies of a sink's committed offsets in the worker's offset store.

Kafka deletes the offsets of a group that has had no member for `offsets.retention.minutes`, but the sink's target stays. A file sink that
was stopped at offset 500 for ten days would write those 500 records again. The offset store is compacted and never expires, so the sink
resumes at 500 from its copy. The group's offset counts whenever it exists. A reset of the connector's offsets deletes both.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from odradek.base.identifiers import ZERO_UUID, TopicPartition
from odradek.connect.plugin.connector import RETAINED

_TOPIC: Final = "odradek_sink_position"
_PARTITION: Final = "partition"


class SinkPosition(NamedTuple):
    """It applies only to this consumer group and this topic id, which is in hexadecimal."""

    group: str
    topic_id: str
    offset: int
    metadata: str = ""
    leader_epoch: int | None = None

    def is_of_topic(self, topic_id: str) -> bool:
        """An unknown id, as before Kafka 2.8, matches every id."""
        return self.topic_id == topic_id or ZERO_UUID.hex() in (self.topic_id, topic_id)


def position_key(partition: TopicPartition) -> dict[str, Any]:
    """RETAINED hides the entry from a later source with the sink's name."""
    return {RETAINED: True, _TOPIC: partition.topic, _PARTITION: partition.partition}


def is_position_key(key: Mapping[str, Any]) -> bool:
    return _TOPIC in key


def stored_positions(entries: Iterable[tuple[Mapping[str, Any], Mapping[str, Any]]]) -> dict[TopicPartition, SinkPosition]:
    return {
        TopicPartition(key[_TOPIC], key[_PARTITION]): SinkPosition(*(value[name] for name in SinkPosition._fields))
        for key, value in entries
        if is_position_key(key)
    }
