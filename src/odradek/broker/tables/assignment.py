"""Selects the partitions whose Iceberg tables this node updates: those that it leads, of topics with `odradek.iceberg.enable`."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.config.resource_type import ResourceType
from odradek.config.topic.settings import ODRADEK_ICEBERG_ENABLE
from odradek.metadata.image import MetadataImage

# The partitions of each topic.
TablesByTopic = Mapping[str, list[int]]


def tables_to_keep(image: MetadataImage, node_id: int) -> TablesByTopic:
    """Return this node's partitions by topic."""
    found = {}
    # Iterate over the topics that have overrides, which are few.
    for name in image.configs.names(ResourceType.TOPIC):
        topic = image.topics.by_name.get(name)
        if topic is None or not ODRADEK_ICEBERG_ENABLE.parse(image.configs.of_topic(name).get(ODRADEK_ICEBERG_ENABLE.name, "false")):
            continue
        led = [index for index, partition in sorted(topic.partitions.items()) if partition.leader == node_id]
        if led:
            found[name] = led
    return found
