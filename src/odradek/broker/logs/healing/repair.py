"""One attempt to repair a corrupt replica: patch each range from an in-sync replica that has it, or else replace the replica."""

from __future__ import annotations

import logging
from concurrent.futures import Executor
from itertools import groupby
from typing import final

from odradek.broker.logs.healing.peer_batches import PeerBatches, RepairFailed
from odradek.broker.logs.healing.replica_replacement import ReplicaReplacement
from odradek.broker.logs.healing.segment_patch import patch_segment
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.replicas.partition import Partition
from odradek.storage.segment.damage import Damage

log = logging.getLogger(__name__)


@final
class Repair:
    def __init__(self, partition: Partition, brokers: BrokerPeers, replacement: ReplicaReplacement, pool: Executor) -> None:
        self._partition = partition
        self._brokers = brokers
        self._replacement = replacement
        self._pool = pool
        self._needs_replacement = False
        self._obstacle = "no other replica is in sync"

    async def run(self) -> None:
        """Raises RepairFailed, OSError or StorageFailure if a corrupt range remains."""
        partition = self._partition
        for segment, ranges in groupby(partition.log.known_damage(), key=lambda damage: damage.segment):
            patches = []
            for damage in ranges:
                source_id = await self._find_source(damage)
                if source_id is not None:
                    patches.append((damage, self._batches(source_id, damage)))
            if patches:
                await patch_segment(partition.log, segment, patches, self._pool)
                log.info("repaired a corrupt segment from other replicas", extra={"path": segment.log.path, "ranges": len(patches)})
        if self._needs_replacement:
            await self._replacement.replace(partition)
        elif partition.log.known_damage():
            raise RepairFailed(self._obstacle)

    async def _find_source(self, damage: Damage) -> int | None:
        """A peer whose intact batches fill the range exactly."""
        partition = self._partition
        in_sync = () if partition.registration is None else partition.registration.isr
        peers = [broker_id for broker_id in in_sync if broker_id != partition.node_id]
        if peers and damage.end_offset > partition.high_watermark:
            # Other replicas may have other records at these offsets. The followers of this leader cannot get past them.
            self._obstacle = "the range is not committed"
            self._needs_replacement |= partition.is_leader
            return None
        has_different_copy = False
        for broker_id in peers:
            batches = self._batches(broker_id, damage)
            try:
                size = await batches.total_size()
            except RepairFailed as failure:
                self._obstacle = str(failure)
                continue
            if size == damage.size and batches.is_aligned:
                return broker_id
            has_different_copy = True
        self._needs_replacement |= has_different_copy
        return None

    def _batches(self, broker_id: int, damage: Damage) -> PeerBatches:
        return PeerBatches(self._brokers, broker_id, self._partition, damage.first_offset, damage.end_offset)
