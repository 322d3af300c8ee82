"""Sends AlterPartition requests that shrink the ISR for lagging followers and expand it for those that have caught up (KIP-497).

One request is in flight at a time, and covers every partition that needs a change (`AlterPartitionManager`). The ISR changes when the new
partition registration arrives with the metadata. A proposal that got no response may have been committed, so it is resent rather than
replaced: a different one could omit a replica that is now electable.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final, cast, final

from odradek.base.clock import Clock
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.process.standstill import Standstill
from odradek.broker.quorum.controller_channel import ControllerDoor
from odradek.broker.replicas.followers import Followers
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.protocol.messages.alter_partition import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    AlterPartitionResponse,
    BrokerState,
)
from odradek.replication.in_sync import Proposal

log = logging.getLogger(__name__)

# How often partitions with an incomplete ISR are checked. A follower that has caught up joins within this time.
INTERVAL_S: Final = 0.5
# A reassignment ends when its new replicas have joined the ISR, so the check is more frequent while one is in progress. The interval grows
# with the number of partitions that are checked, which bounds the cost.
REASSIGNING_INTERVAL_S_MIN: Final = 0.05
REASSIGNING_INTERVAL_S_PER_PARTITION: Final = 0.001
# How often all other partitions are checked for lagging followers, per `replica.lag.time.max.ms`. Kafka checks twice.
SCANS_PER_LAG_TIME: Final = 8
# The interval while this node leads no replicated partition. A topic change ends it early.
ALONE_INTERVAL_S: Final = 10.0
# The controller has a newer partition registration, which settles the proposal when it arrives.
_OUTDATED: Final = frozenset({ErrorCode.INVALID_UPDATE_VERSION, ErrorCode.FENCED_LEADER_EPOCH, ErrorCode.NEW_LEADER_ELECTED})


@final
class InSyncProposals:
    """Periodically checks the ISR of every partition that this node leads."""

    __slots__ = ("_broker_epoch", "_clock", "_controller", "_node_id", "_partitions", "_wake", "expansions_count", "shrinks_count")

    def __init__(
        self, partitions: PartitionRegistry, controller: ControllerDoor, node_id: int, broker_epoch: Callable[[], int], clock: Clock
    ) -> None:
        self._partitions = partitions
        self._controller = controller
        self._node_id = node_id
        self._broker_epoch = broker_epoch
        self._clock = clock
        self._wake = asyncio.Event()
        # Metrics: accepted ISR changes since startup.
        self.shrinks_count = 0
        self.expansions_count = 0

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Trigger a full scan, because replica assignments may have changed."""
        if delta.topics.changed_topics:
            self._wake.set()

    async def run(self) -> None:
        """Propose ISR changes until cancelled."""
        replicated: list[Partition] = []
        incomplete: list[Partition] = []
        next_scan_ms = 0
        while True:
            if not replicated and next_scan_ms:
                with suppress(TimeoutError):
                    async with asyncio.timeout(ALONE_INTERVAL_S):
                        await self._wake.wait()
            standstill = Standstill(round(INTERVAL_S * 1000), self._clock.monotonic_ms())
            await asyncio.sleep(_interval_s(incomplete))
            now_ms = self._clock.monotonic_ms()
            deaf_ms = standstill.look(now_ms)
            if deaf_ms:
                for partition in self._partitions:
                    if partition.followers is not None:
                        partition.followers.in_sync.on_standstill(deaf_ms, now_ms)
            checked = incomplete
            if self._wake.is_set() or now_ms >= next_scan_ms:
                if self._partitions.deferred_count:
                    # This scan misses the partitions that have no log yet, so another one follows.
                    self._wake.set()
                else:
                    self._wake.clear()
                replicated = self._partitions.leading_replicated()
                checked = [partition for partition in replicated if partition.may_change_isr]
                first = replicated[0].followers if replicated else None
                next_scan_ms = now_ms + (1 if first is None else first.in_sync.lag_max_ms // SCANS_PER_LAG_TIME)
            proposals = [
                (partition, proposal)
                for partition in checked
                if partition.followers is not None and (proposal := self._proposal(partition, partition.followers)) is not None
            ]
            incomplete = [
                partition for partition in checked if partition.followers is not None and not partition.followers.in_sync.is_complete
            ]
            if proposals:
                await self._send(proposals)

    def _proposal(self, partition: Partition, followers: Followers) -> Proposal | None:
        registration = partition.registration
        if registration is None or not partition.is_leader:
            return None
        return followers.in_sync.propose(
            leader_epoch=registration.leader_epoch,
            partition_epoch=registration.partition_epoch,
            high_watermark=partition.high_watermark,
            epoch_start_offset=partition.leader_epoch_start_offset,
            log_end_offset=partition.log.log_end_offset,
            now_ms=self._clock.monotonic_ms(),
        )

    async def _send(self, proposals: list[tuple[Partition, Proposal]]) -> None:
        request = AlterPartitionRequest(broker_id=self._node_id, broker_epoch=self._broker_epoch())
        by_topic: dict[bytes, AlterPartitionRequestTopicData] = {}
        for partition, proposal in proposals:
            topic = by_topic.get(partition.topic_id)
            if topic is None:
                topic = by_topic[partition.topic_id] = AlterPartitionRequestTopicData(topic_id=partition.topic_id)
                request.topics.append(topic)
            topic.partitions.append(
                AlterPartitionRequestPartitionData(
                    partition_index=partition.index,
                    leader_epoch=proposal.leader_epoch,
                    partition_epoch=proposal.partition_epoch,
                    new_isr_with_epochs=[
                        BrokerState(broker_id=replica, broker_epoch=epoch) for replica, epoch in proposal.broker_epochs.items()
                    ],
                )
            )
        try:
            response = cast(AlterPartitionResponse, await self._controller.decide(request, AlterPartitionRequest.VERSION_MAX))
        except RequestRefused as refusal:
            log.warning("ISR update failed", extra={"partitions": len(proposals), "error": refusal.code.name})
            for partition, _ in proposals:
                if partition.followers is not None:
                    partition.followers.in_sync.repeat()
            return
        codes = {
            (topic.topic_id, result.partition_index): ErrorCode(result.error_code)
            for topic in response.topics
            for result in topic.partitions
        }
        for partition, proposal in proposals:
            code = codes.get((partition.topic_id, partition.index), ErrorCode.UNKNOWN_SERVER_ERROR)
            extra = {"partition": str(partition.topic_partition), "in_sync": ",".join(map(str, proposal.broker_epochs))}
            if code is ErrorCode.NONE:
                log.info("in-sync replicas changed", extra=extra)
                self._count(partition, proposal)
                continue
            log.info("ISR update was not applied", extra={**extra, "error": code.name})
            if partition.followers is None or code in _OUTDATED:
                continue
            if code is ErrorCode.NOT_CONTROLLER:
                partition.followers.in_sync.repeat()
            else:
                partition.followers.in_sync.withdraw()

    def _count(self, partition: Partition, proposal: Proposal) -> None:
        before = 0 if partition.registration is None else len(partition.registration.isr)
        if len(proposal.broker_epochs) < before:
            self.shrinks_count += 1
        else:
            self.expansions_count += 1


def _interval_s(incomplete: list[Partition]) -> float:
    if any(partition.registration is not None and partition.registration.adding_replicas for partition in incomplete):
        return min(max(len(incomplete) * REASSIGNING_INTERVAL_S_PER_PARTITION, REASSIGNING_INTERVAL_S_MIN), INTERVAL_S)
    return INTERVAL_S
