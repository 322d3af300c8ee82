"""Selects the partitions whose Iceberg tables this node updates: those that it leads, of topics with `odradek.iceberg.enable`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from odradek.config.topic.settings import ODRADEK_ICEBERG_ENABLE, ODRADEK_ICEBERG_MODE, ODRADEK_ICEBERG_PLACEHOLDER, ODRADEK_ICEBERG_TABLE
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_presence import has_standby_state


class AssignedTable(NamedTuple):
    """A node's partitions of one topic, and the settings of the topic's table. `placeholder` marks unchanged columns."""

    partitions: list[int]
    is_keyed: bool
    placeholder: str
    name: str


TablesByTopic = Mapping[str, AssignedTable]


def is_primary(image: MetadataImage) -> bool:
    if not has_standby_state(image):
        return True
    from odradek.metadata.standby_state import PRIMARY, standby_state

    return standby_state(image).role == PRIMARY


def tables_after(before: TablesByTopic, delta: MetadataDelta, image: MetadataImage, node_id: int) -> TablesByTopic:
    """Return this node's partitions by topic after `delta`, checking only the topics that it touches."""
    touched = {topic.name for topic in delta.topics.changed_topics.values()}
    touched.update(delta.configs.changed_topics, (topic.name for topic in delta.topics.deleted_topics.values()))
    kept = {name: led for name, led in before.items() if name not in touched}
    return dict(sorted({**kept, **tables_to_keep(image, node_id, touched)}.items()))


def tables_to_keep(image: MetadataImage, node_id: int, names: Iterable[str]) -> TablesByTopic:
    """Return this node's partitions of the topics `names`."""
    found = {}
    for name in names:
        topic = image.topics.by_name.get(name)
        enabled = image.configs.of_topic(name).get(ODRADEK_ICEBERG_ENABLE.name)
        if topic is None or enabled is None or not ODRADEK_ICEBERG_ENABLE.parse(enabled):
            continue
        led = [index for index, partition in sorted(topic.partitions.items()) if partition.leader == node_id]
        if led:
            mode = image.configs.of_topic(name).get(ODRADEK_ICEBERG_MODE.name)
            placeholder = image.configs.of_topic(name).get(ODRADEK_ICEBERG_PLACEHOLDER.name, ODRADEK_ICEBERG_PLACEHOLDER.default)
            is_keyed = mode is not None and ODRADEK_ICEBERG_MODE.parse(mode) == "keyed"
            table_name = image.configs.of_topic(name).get(ODRADEK_ICEBERG_TABLE.name, "").strip()
            found[name] = AssignedTable(led, is_keyed, placeholder, table_name or name)
    return found
