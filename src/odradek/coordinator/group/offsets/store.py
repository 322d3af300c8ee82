"""The committed and pending transactional offsets of a shard's groups (`OffsetMetadataManager.java`).

`replay` and `end_transaction` change the state. A transaction's offsets become visible with its commit marker, unless a non-transactional
commit later in the log has superseded them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import final

from odradek.base.identifiers import NO_PRODUCER_ID
from odradek.coordinator.group.offsets.committed_offset import CommittedOffset

# By topic, then by partition.
OffsetsByTopic = dict[str, dict[int, CommittedOffset]]


@final
class OffsetStore:
    """The offsets of a shard's groups."""

    __slots__ = ("_by_group", "_open_producers", "_pending")

    def __init__(self) -> None:
        self._by_group: dict[str, OffsetsByTopic] = {}
        # The pending offsets of each open transaction, by producer id.
        self._pending: dict[int, dict[tuple[str, str, int], CommittedOffset]] = {}
        # The ids of the producers with pending offsets, by group, topic and partition.
        self._open_producers: dict[str, dict[tuple[str, int], set[int]]] = {}

    def of_group(self, group_id: str) -> OffsetsByTopic:
        """Return the committed offsets of a group. The caller must not modify them."""
        return self._by_group.get(group_id, {})

    def of_topic(self, group_id: str, topic: str) -> dict[int, CommittedOffset]:
        """Return the mutable map of a group's offsets for a topic, creating it if needed."""
        by_topic = self._by_group.get(group_id)
        if by_topic is None:
            by_topic = self._by_group[group_id] = {}
        by_partition = by_topic.get(topic)
        if by_partition is None:
            by_partition = by_topic[topic] = {}
        return by_partition

    def get(self, group_id: str, topic: str, partition: int) -> CommittedOffset | None:
        return self._by_group.get(group_id, {}).get(topic, {}).get(partition)

    def is_pending(self, group_id: str, topic: str, partition: int) -> bool:
        """Whether an open transaction has a pending offset for the partition."""
        return (topic, partition) in self._open_producers.get(group_id, {})

    def has_pending(self, group_id: str) -> bool:
        """Whether an open transaction has a pending offset for the group."""
        return group_id in self._open_producers

    def pending_offsets(self) -> Iterator[tuple[str, str, int]]:
        """Yield the group, topic and partition of every pending offset."""
        for offsets in list(self._pending.values()):
            yield from list(offsets)

    def pending_partitions(self, group_id: str) -> list[tuple[str, int]]:
        """Return the group's partitions that have pending offsets."""
        return list(self._open_producers.get(group_id, {}))

    def groups(self) -> Iterator[str]:
        """Every group that has a committed offset."""
        return iter(list(self._by_group))

    def replay(self, group_id: str, topic: str, partition: int, committed: CommittedOffset | None, producer_id: int) -> None:
        """Apply an offset record. None (a tombstone) deletes both the committed and the pending offsets."""
        if committed is None:
            self._forget(group_id, topic, partition)
            return
        if producer_id == NO_PRODUCER_ID:
            self.of_topic(group_id, topic)[partition] = committed
            return
        self._pending.setdefault(producer_id, {})[group_id, topic, partition] = committed
        self._open_producers.setdefault(group_id, {}).setdefault((topic, partition), set()).add(producer_id)

    def adopt(self, group_id: str, topic: str, by_partition: dict[int, CommittedOffset]) -> None:
        """Merge offsets that were collected during loading. The record later in the log wins."""
        if not by_partition:
            return
        known = self._by_group.setdefault(group_id, {}).setdefault(topic, by_partition)
        if known is by_partition:
            return
        for partition, committed in by_partition.items():
            before = known.get(partition)
            if before is None or before.record_offset < committed.record_offset:
                known[partition] = committed

    def end_transaction(self, producer_id: int, *, is_committed: bool) -> None:
        """Commit or discard the pending offsets of the producer's transaction."""
        for (group_id, topic, partition), committed in self._pending.pop(producer_id, {}).items():
            self._close(group_id, topic, partition, producer_id)
            if not is_committed:
                continue
            by_partition = self.of_topic(group_id, topic)
            before = by_partition.get(partition)
            if before is None or before.record_offset < committed.record_offset:
                by_partition[partition] = committed

    def _forget(self, group_id: str, topic: str, partition: int) -> None:
        by_topic = self._by_group.get(group_id, {})
        by_partition = by_topic.get(topic, {})
        if by_partition.pop(partition, None) is not None and not by_partition:
            del by_topic[topic]
            if not by_topic:
                del self._by_group[group_id]
        for producer_id in list(self._open_producers.get(group_id, {}).get((topic, partition), ())):
            self._pending.get(producer_id, {}).pop((group_id, topic, partition), None)
            self._close(group_id, topic, partition, producer_id)

    def _close(self, group_id: str, topic: str, partition: int, producer_id: int) -> None:
        by_partition = self._open_producers.get(group_id, {})
        producers = by_partition.get((topic, partition))
        if producers is None:
            return
        producers.discard(producer_id)
        if not producers:
            del by_partition[topic, partition]
            if not by_partition:
                del self._open_producers[group_id]
