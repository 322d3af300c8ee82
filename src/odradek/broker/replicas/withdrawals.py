"""Withdraws the replicas that cannot write or cannot be reached from their leaderships and ISRs, and brings them back afterwards.

A broker withdraws a replica by assigning it to the directory id LOST (KIP-858). The controller treats that replica as offline, and elects
another leader. Unlike the report of a failed directory, the assignment can be undone without a restart. The log stays where it is.

The metadata holds all state, so each round compares it with what the disks can do now. A restart or a lost response needs no special case.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterator
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation
from odradek.base.identifiers import LOST_DIRECTORY, TopicPartition, Uuid
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.quorum.wait_log import Waits
from odradek.broker.replicas.directory_assignments import DirectoryAssignments
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.reachability import Reachability
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.metadata.feature_levels import DIRECTORY_IDS_SINCE
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.metadata.topics import TopicImage
from odradek.protocol.messages.describe_log_dirs import DescribeLogDirsRequest, DescribeLogDirsResponse
from odradek.replication.high_watermark import effective_min_in_sync
from odradek.replication.withdrawal import can_others_continue, can_others_take_over, should_unreachable_withdraw
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.files.disk_space import reserve_for, resume_bytes_for

log = logging.getLogger(__name__)

PEER_TIMEOUT_S: Final = 1.0
# An overload slows all disks down, and must not leave a partition with one copy.
SLOW_DISK_SUCCESSORS_MIN: Final = 2
# A round yields to the event loop after this many replicas.
REPLICAS_PER_TURN_MAX: Final = 500


@final
class Withdrawals:
    """Runs a round after each `check` that finds a reason for one. `reserve_bytes` is `odradek.log.dir.reserve.bytes`."""

    def __init__(
        self,
        *,
        node_id: int,
        logs: LogDirectories,
        partitions: PartitionRegistry,
        metadata: MetadataPublisher,
        assignments: DirectoryAssignments,
        brokers: BrokerPeers,
        reachability: Reachability,
        configuration_of: Callable[[str, MetadataImage], LogConfiguration],
        reserve_bytes: int,
    ) -> None:
        self._node_id = node_id
        self._logs = logs
        self._partitions = partitions
        self._metadata = metadata
        self._assignments = assignments
        self._brokers = brokers
        self._reachability = reachability
        self._configuration_of = configuration_of
        self._reserve_bytes = reserve_bytes
        self._full_brokers: set[int] = set()
        self._silent_brokers: set[int] = set()
        self._is_due = asyncio.Event()
        self._lines = Waits(quiet_s=0)
        self.withdrawn_count = 0

    def check(self) -> None:
        """Start a round if a replica may have to leave or return. Called every second."""
        has_peers = len(self._metadata.image.cluster.brokers) > 1
        if self.withdrawn_count or self._partitions.has_new_withdrawal or (has_peers and self._has_fault()):
            self._is_due.set()

    async def run(self) -> None:
        """Run rounds until cancelled."""
        while True:
            await self._is_due.wait()
            self._is_due.clear()
            if self._has_fault():
                brokers = self._metadata.image.cluster.brokers.values()
                peer_ids = [broker.node_id for broker in brokers if broker.is_active and broker.node_id != self._node_id]
                await asyncio.gather(*map(self._measure, peer_ids))
            await self._reassign()

    def _has_fault(self) -> bool:
        return self._reachability.is_unreachable or bool(self._logs.directories.unwritable_ids())

    async def _measure(self, broker_id: int) -> None:
        """Find out whether all of a peer's directories are full. A peer that does not respond keeps its last state."""
        request = DescribeLogDirsRequest(topics=[])
        try:
            response = await self._brokers.request(
                broker_id, DescribeLogDirsRequest, lambda _: request, DescribeLogDirsResponse, PEER_TIMEOUT_S
            )
        except OSError, ProtocolViolation:
            self._silent_brokers.add(broker_id)
            return
        self._silent_brokers.discard(broker_id)
        disks = [disk for disk in response.results if disk.error_code == ErrorCode.NONE and disk.total_bytes > 0]
        if disks and all(disk.usable_bytes <= resume_bytes_for(reserve_for(self._reserve_bytes, disk.total_bytes)) for disk in disks):
            self._full_brokers.add(broker_id)
        else:
            self._full_brokers.discard(broker_id)

    async def _reassign(self) -> None:
        self._partitions.has_new_withdrawal = False
        unwritable = self._logs.directories.unwritable_ids()
        withdrawn_count = leaving_count = returning_count = 0
        for count, (topic, index, registration) in enumerate(self._replicas(), start=1):
            is_withdrawn = registration.directory_of(self._node_id) == LOST_DIRECTORY
            withdrawn_count += is_withdrawn
            wanted = self._wanted_directory(topic, index, registration, unwritable)
            # An Apache Kafka controller lets a withdrawn replica back into the ISR. Repeating the assignment removes it again.
            must_leave = wanted == LOST_DIRECTORY and (not is_withdrawn or self._node_id in registration.isr)
            must_return = wanted != LOST_DIRECTORY and is_withdrawn
            if wanted is not None and (must_leave or must_return):
                self._assignments.note(topic.id, index, wanted)
                returning_count += must_return
                leaving_count += must_leave
            if count % REPLICAS_PER_TURN_MAX == 0:
                await asyncio.sleep(0)
        self.withdrawn_count = withdrawn_count
        now_s = asyncio.get_running_loop().time()
        if leaving_count and not self._reachability.is_unreachable and self._lines.due("leaving", now_s) is not None:
            log.warning(
                "replicas that are corrupt or cannot write are leaving their leaderships and ISRs",
                extra={"replicas": leaving_count, "help": "an earlier error has the cause; the replicas return when it ends"},
            )
        if returning_count and self._lines.due("returning", now_s) is not None:
            log.info("withdrawn replicas are returning", extra={"replicas": returning_count})

    def _replicas(self) -> Iterator[tuple[TopicImage, int, PartitionRegistration]]:
        for topic in self._metadata.image.topics.by_id.values():
            for index, registration in topic.partitions.items():
                if self._node_id in registration.replicas:
                    yield topic, index, registration

    def _wanted_directory(
        self, topic: TopicImage, index: int, registration: PartitionRegistration, unwritable: Collection[Uuid]
    ) -> Uuid | None:
        """The directory id that the metadata should have for the replica, or None to leave it unchanged."""
        partition = self._partitions.by_id(topic.id, index)
        if partition is not None and partition.is_being_replaced:
            if self._can_be_replaced(partition, registration):
                return LOST_DIRECTORY
            partition.is_being_replaced = False
        if partition is not None and self._is_withdrawn_as_unreachable(partition, registration):
            return LOST_DIRECTORY
        assigned = registration.directory_of(self._node_id)
        if assigned != LOST_DIRECTORY and assigned not in unwritable:
            return None
        directory = self._logs.directory_of(TopicPartition(topic.name, index))
        if partition is None or directory is None:
            # The log could not be created or opened, so the replica has nothing to return with.
            actual = None
            configuration = self._configuration_of(topic.name, self._metadata.image)
        else:
            actual = directory.directory_id
            configuration = partition.log.configuration
            if actual not in unwritable:
                return actual
        min_in_sync = effective_min_in_sync(configuration.min_insync_replicas, registration.established_count)
        if directory is not None and directory.is_crawling and not directory.space.is_full:
            min_in_sync = max(min_in_sync, SLOW_DISK_SUCCESSORS_MIN)
        if registration.has_leader and can_others_continue(self._node_id, registration.isr, self._full_brokers, min_in_sync):
            return LOST_DIRECTORY
        return actual

    def _is_withdrawn_as_unreachable(self, partition: Partition, registration: PartitionRegistration) -> bool:
        if registration.directory_of(self._node_id) == LOST_DIRECTORY:
            has_reason = self._reachability.is_in_doubt
            incapable = self._full_brokers
        else:
            has_reason = self._reachability.is_unreachable
            incapable = self._full_brokers | self._silent_brokers
        if not has_reason or not registration.has_leader or self._metadata.image.features.metadata_version_or_minimum < DIRECTORY_IDS_SINCE:
            return False
        min_in_sync = effective_min_in_sync(partition.log.configuration.min_insync_replicas, registration.established_count)
        return should_unreachable_withdraw(self._node_id, registration.leader, registration.isr, incapable, min_in_sync)

    def _can_be_replaced(self, partition: Partition, registration: PartitionRegistration) -> bool:
        image = self._metadata.image
        if not registration.has_leader or image.features.metadata_version_or_minimum < DIRECTORY_IDS_SINCE:
            return False
        brokers = image.cluster.brokers
        live = [replica for replica in registration.working_replicas if replica in brokers and brokers[replica].is_active]
        min_in_sync = effective_min_in_sync(partition.log.configuration.min_insync_replicas, registration.established_count)
        return can_others_take_over(self._node_id, registration.isr, live, min_in_sync)
