"""Finds the replicas of a broker that have changed, so that a standby's periodic work skips the quiet ones.

Suppose a broker has 4,000 replicas, and `orders-3` gets a record. The next `take` yields only `orders-3`. It learns of that as a fetch
session does: the purgatory reports each append, truncation, new high watermark and new log start offset. After any change of the topics,
of their configs or of the cluster's role, `take` yields every replica.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple, final

from odradek.broker.replicas.partition import Partition
from odradek.broker.standby.parts import StandbyParts
from odradek.metadata.standby_state import CLEARING, standby_state, values_under


class Changes(NamedTuple):
    """With `is_everything`, these are all replicas of the broker, and some may have been added or removed."""

    partitions: list[Partition]
    is_everything: bool


@final
class _Watcher:
    __slots__ = ("_changed", "_partition")

    def __init__(self, changed: dict[Partition, None], partition: Partition) -> None:
        self._changed = changed
        self._partition = partition

    def on_change(self) -> None:
        self._changed[self._partition] = None


@final
class ChangedPartitions:
    """Each user needs its own instance."""

    def __init__(self, parts: StandbyParts) -> None:
        self._parts = parts
        self._watchers: dict[Partition, _Watcher] = {}
        self._changed: dict[Partition, None] = {}
        # The metadata at the last `take`.
        self._metadata: object = None

    def mark(self, partition: Partition) -> None:
        """Note a change that the purgatory does not report."""
        self._changed[partition] = None

    def mark_all(self) -> None:
        self._metadata = None

    @contextmanager
    def take(self) -> Iterator[Changes]:
        """Yield the changes since the last call. The block must not suspend, because changes during it do not count."""
        image, registry, purgatory = self._parts.image, self._parts.partitions, self._parts.purgatory
        metadata = (image.topics, standby_state(image), values_under(image, CLEARING), registry.configurations_count)
        is_everything = metadata != self._metadata or not self._changed.keys() <= self._watchers.keys()
        self._metadata = metadata
        if is_everything:
            for partition, watcher in self._watchers.items():
                purgatory.unwatch(partition, watcher)
            self._watchers = {partition: _Watcher(self._changed, partition) for partition in registry}
        partitions = list(self._watchers if is_everything else self._changed)
        try:
            yield Changes(partitions, is_everything)
        except BaseException:
            self.mark_all()
            raise
        if is_everything:
            self._changed.clear()
        for partition in partitions:
            self._changed.pop(partition, None)
            purgatory.watch(partition, self._watchers[partition])
