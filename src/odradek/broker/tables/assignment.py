"""Selects the partitions whose Iceberg tables this node updates: those that it leads, of topics with `odradek.iceberg.enable`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from odradek.config.topic.settings import (
    ODRADEK_ICEBERG_ENABLE,
    ODRADEK_ICEBERG_KEEP_MISFITS,
    ODRADEK_ICEBERG_MODE,
    ODRADEK_ICEBERG_PLACEHOLDER,
    ODRADEK_ICEBERG_TABLE,
)
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.metadata.restore_generation import generation_of
from odradek.metadata.standby_presence import has_standby_state


class ClusterHistory(NamedTuple):
    """The evidence by which a cluster owns a table (`odradek.iceberg.table_owner`). A generation is 0 if there was no such event."""

    cluster_id: str = ""
    # Of the latest restore, fork or rebuild.
    restore_generation: int = 0
    # Like `restore_generation`, but a promotion with `--detach` counts too.
    copy_generation: int = 0
    # Like `restore_generation`, but every promotion counts too.
    generation: int = 0
    # The primary that this cluster has replaced, unless it was copied since.
    predecessor_id: str = ""
    predecessor_generation: int = 0


class AssignedTable(NamedTuple):
    """A node's partitions of one topic, and the settings of the topic's table. `placeholder` marks unchanged columns."""

    partitions: list[int]
    is_keyed: bool
    placeholder: str
    name: str
    # The fields of a `ClusterHistory`.
    history: Sequence[Any] = ()
    keeps_misfits: bool = False


TablesByTopic = Mapping[str, AssignedTable]


def is_primary(image: MetadataImage) -> bool:
    if not has_standby_state(image):
        return True
    from odradek.metadata.standby_state import PRIMARY, standby_state

    return standby_state(image).role == PRIMARY


def cluster_history(image: MetadataImage, cluster_id: str) -> ClusterHistory:
    restored = generation_of(image)
    if not has_standby_state(image):
        return ClusterHistory(cluster_id, restored, restored, restored)
    from odradek.metadata.standby_state import standby_state

    state = standby_state(image)
    if state.generation <= restored:
        return ClusterHistory(cluster_id, restored, restored, restored)
    if state.is_detaching:
        return ClusterHistory(cluster_id, restored, state.generation, state.generation)
    return ClusterHistory(cluster_id, restored, restored, state.generation, state.predecessor_id, state.predecessor_generation)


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
            misfits = image.configs.of_topic(name).get(ODRADEK_ICEBERG_KEEP_MISFITS.name)
            keeps_misfits = misfits is not None and ODRADEK_ICEBERG_KEEP_MISFITS.parse(misfits)
            found[name] = AssignedTable(led, is_keyed, placeholder, table_name or name, keeps_misfits=keeps_misfits)
    return found
