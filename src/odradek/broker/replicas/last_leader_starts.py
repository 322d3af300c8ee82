"""Gives the replicas of a partition in unclean recovery the log start offset of its last leader.

A replica that was down during a DeleteRecords request can still have the longest log, and there is no leader from which it could learn of
the deletion. The controller delays its election until it has done so (`controller.unclean_recovery`). Only the last leader's offset counts,
because a follower's may come from other retention settings.
"""

from __future__ import annotations

import asyncio
from concurrent.futures import Executor
from contextlib import suppress
from typing import Final, final

from odradek.base.backoff import Backoff
from odradek.base.errors import ProtocolViolation, StorageFailure
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.replicas.log_start_sync import sync_log_starts
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.controller.unclean_recovery import LogQuery
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import NO_LEADER
from odradek.storage.directories.log_directories import LogDirectories

# Most partitions have a leader again before the first query.
PAUSES_S: Final = Backoff(0.5, 4.0)


@final
class LastLeaderStarts:
    """A subscriber of the metadata on every broker."""

    def __init__(self, partitions: PartitionRegistry, brokers: BrokerPeers, logs: LogDirectories, pool: Executor) -> None:
        self._partitions = partitions
        self._brokers = brokers
        self._logs = logs
        self._pool = pool
        self._waiting: dict[Partition, None] = {}
        self._wake = asyncio.Event()

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        for topic in delta.topics.changed_topics.values():
            for index, registration in topic.changed_partitions.items():
                partition = None if registration.has_leader else self._partitions.by_id(topic.id, index)
                if partition is not None and _source_of(partition) != NO_LEADER:
                    self._waiting[partition] = None
                    self._wake.set()

    async def run(self) -> None:
        """Query the last leaders until cancelled."""
        while True:
            await self._wake.wait()
            pause_s = 0.0
            while self._waiting:
                pause_s = PAUSES_S.after(pause_s)
                await asyncio.sleep(pause_s)
                self._waiting = {partition: None for partition in self._waiting if _source_of(partition) != NO_LEADER}
                by_source: dict[int, list[Partition]] = {}
                for partition in self._waiting:
                    by_source.setdefault(_source_of(partition), []).append(partition)
                await asyncio.gather(*(self._adopt(broker_id, partitions) for broker_id, partitions in by_source.items()))
            self._wake.clear()

    async def _adopt(self, broker_id: int, partitions: list[Partition]) -> None:
        from odradek.broker.quorum.log_end_queries import query_log_ends

        by_query = {
            LogQuery(partition.topic, partition.topic_id, partition.index, partition.leader_epoch, broker_epoch=-1): partition
            for partition in partitions
        }
        try:
            ends = await query_log_ends(self._brokers, broker_id, list(by_query))
        except OSError, ProtocolViolation:
            return
        moved = []
        for query, end in ends.items():
            partition = by_query[query]
            if partition.leader_epoch != query.leader_epoch or _source_of(partition) != broker_id:
                continue
            del self._waiting[partition]
            held = partition.log
            if held.log_start_offset < end.start_offset <= held.log_end_offset:
                with suppress(StorageFailure):
                    # A log start offset is never above the high watermark, of which this replica has only an old checkpoint.
                    held.advance_high_watermark(end.start_offset)
                    partition.delete_records_before(end.start_offset)
                    moved.append(partition)
        if moved:
            await sync_log_starts(self._logs, self._pool, moved)


def _source_of(partition: Partition) -> int:
    """The last leader, if it is another broker and the partition waits for unclean recovery."""
    registration = partition.registration
    if registration is None or registration.has_leader or not registration.has_no_complete_replica:
        return NO_LEADER
    if partition.is_stopped or partition.log.is_offline or registration.last_known_leader == partition.node_id:
        return NO_LEADER
    return registration.last_known_leader
