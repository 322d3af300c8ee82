"""Invariants about log directories, checked against every new metadata image.

- A log directory goes offline only if its disk has failed.
- A replica does not join the ISR while the controller knows that its disk has failed.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from odradek.base.identifiers import Uuid
from odradek.metadata.image import MetadataImage


def directory_violations(before: MetadataImage, after: MetadataImage, failed: Collection[Uuid], ever_failed: Collection[Uuid]) -> list[str]:
    """What is wrong with the step from `before` to `after`. `failed` are the directories whose disks are broken now."""
    return [*_offline_without_failure(before, after, ever_failed), *_joined_from_failed_disk(before, after, failed)]


def _offline_without_failure(before: MetadataImage, after: MetadataImage, ever_failed: Collection[Uuid]) -> Iterator[str]:
    for node_id, broker in after.cluster.brokers.items():
        earlier = before.cluster.brokers.get(node_id)
        if earlier is None or earlier.epoch != broker.epoch:
            continue
        if any(directory not in broker.directories and directory not in ever_failed for directory in earlier.directories):
            yield f"node-{node_id} took a log directory offline although its disk works"


def _joined_from_failed_disk(before: MetadataImage, after: MetadataImage, failed: Collection[Uuid]) -> Iterator[str]:
    if not failed:
        return
    for topic in after.topics.by_name.values():
        for index, partition in topic.partitions.items():
            earlier = before.topics.partition(topic.name, index)
            if earlier is None:
                continue
            for node_id in sorted(set(partition.isr) - set(earlier.isr)):
                directory = partition.directory_of(node_id)
                if directory in failed and directory not in before.cluster.brokers[node_id].directories:
                    yield f"node-{node_id} joined the ISR of {topic.name}-{index} although its replica is on a failed disk"
