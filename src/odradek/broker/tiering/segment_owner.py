"""Tells the expirer which remote segments this cluster may delete (`storage.tiered.ownership`).

A cluster that was never restored, forked or rebuilt has uploaded every segment that it lists, and never reads a claim. A fork deletes
its own uploads, and keeps those of its original until it finds its claim in the store.
"""

from __future__ import annotations

from typing import final

from odradek.base.restored_history import first_producer_id
from odradek.broker.tiering.parts import TieringParts
from odradek.config.broker.remote_settings import REMOTE_LOG_MANAGER_TASK_INTERVAL_MS
from odradek.metadata.image import EMPTY_IMAGE
from odradek.metadata.restore_generation import generation_of
from odradek.storage.tiered.metadata_codec import metadata_partition
from odradek.storage.tiered.ownership import first_own_epoch, is_valid_claim
from odradek.storage.tiered.remote_segment import RemoteSegment


@final
class SegmentOwner:
    """The caller keeps `image` current. The claim is read about once per `remote.log.manager.task.interval.ms`."""

    __slots__ = ("_claimed_generation", "_parts", "_read_due_ms", "image")

    def __init__(self, parts: TieringParts) -> None:
        self.image = EMPTY_IMAGE
        self._parts = parts
        self._claimed_generation: int | None = None
        self._read_due_ms: int | None = None

    async def owns(self, segment: RemoteSegment) -> bool:
        """Raises StoreError if the answer depends on a claim that cannot be read."""
        if segment.recorded_epoch >= self._first_own_epoch(segment):
            return True
        from odradek.metadata.standby_state import history_generation

        claimed_generation = await self._read_claim()
        return is_valid_claim(claimed_generation, generation_of(self.image), history_generation(self.image))

    def _first_own_epoch(self, segment: RemoteSegment) -> int:
        generation = generation_of(self.image)
        topic = self._parts.metadata.topic
        # The controller raises the producer ids after the last leader epoch.
        has_raised_epochs = (self.image.producer_ids.next_producer_id or 0) >= first_producer_id(generation)
        if topic is None or not has_raised_epochs:
            return generation
        index = metadata_partition(segment.topic_id, segment.topic_partition.partition, len(topic.partitions))
        return first_own_epoch(generation, topic.partitions[index].leader_epoch)

    async def _read_claim(self) -> int | None:
        parts = self._parts
        now_ms = parts.clock.monotonic_ms()
        if self._read_due_ms is None or now_ms >= self._read_due_ms:
            self._claimed_generation = await parts.in_thread(parts.store.read_claim, parts.cluster_id)
            self._read_due_ms = now_ms + parts.configuration[REMOTE_LOG_MANAGER_TASK_INTERVAL_MS]
        return self._claimed_generation
