"""Admin operations on replicas: reassignments, leader elections, end offsets and sizes."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.cluster_calls import WHOLE_CLUSTER
from odradek.client.admin.core.config_calls import DescribeSettings, Resource
from odradek.client.admin.core.replica_calls import (
    DescribeReplicaSizes,
    ElectLeaders,
    ElectPreferredLeaders,
    ListReassignments,
    ListReplicaEnds,
    Reassignment,
    ReassignReplicas,
    Replica,
)
from odradek.client.admin.operations import Operations
from odradek.client.arguments import as_partition, as_partitions
from odradek.client.connection.core.keyed_call import Outcomes
from odradek.client.connection.requester import Deadline
from odradek.config.resource_type import ResourceType

if TYPE_CHECKING:
    from odradek.client.admin.replica_comparison import ComparedReplicas, OnProgress


class ReplicaOperations(Operations):
    """The replica operations of `AdminClient`."""

    async def reassign_replicas(
        self, replica_ids: Mapping[TopicPartition, Sequence[int] | None], *, keeps_replication_factor: bool = False
    ) -> Outcomes[TopicPartition, None]:
        """Start reassignments. The copy continues after this returns. None cancels an ongoing reassignment.

        With `keeps_replication_factor`, the controller rejects a change of the number of replicas. Kafka before 4.1 cannot check that.

        >>> (await admin.reassign_replicas({TopicPartition("orders", 0): [1]})).all()
        {TopicPartition(topic='orders', partition=0): None}
        """
        return await self._questions.each(ReassignReplicas(replica_ids, keeps_replication_factor=keeps_replication_factor), replica_ids)

    async def reassignments(self) -> dict[TopicPartition, Reassignment]:
        """The ongoing reassignments. Raises UnsupportedByBroker before Kafka 2.4.

        >>> await admin.reassignments()
        {}
        """
        return await self._questions.one(ListReassignments(), WHOLE_CLUSTER)

    async def elect_preferred_leaders(self, partitions: Collection[TopicPartition]) -> None:
        """Elect the first replica of each partition as its leader, where possible.

        >>> await admin.elect_preferred_leaders([TopicPartition("orders", 0)])
        """
        partitions = as_partitions(partitions)
        await self._questions.each(ElectPreferredLeaders(), partitions)

    async def elect_leaders(self, partitions: Collection[TopicPartition], *, is_unclean: bool = False) -> Outcomes[TopicPartition, None]:
        """Run preferred elections, or with `is_unclean` unclean ones, and return each partition's result.

        >>> outcomes = await admin.elect_leaders([TopicPartition("orders", 0)])
        """
        partitions = as_partitions(partitions)
        return await self._questions.each(ElectLeaders(is_unclean=is_unclean), partitions)

    async def replica_ends(self, replicas: Collection[Replica], *, timeout_s: float) -> Outcomes[Replica, int]:
        """The log end offset of each replica, as its own broker has it.

        >>> replica = Replica(TopicPartition("orders", 0), broker_id=1)
        >>> (await admin.replica_ends([replica], timeout_s=10)).all()[replica]
        3
        """
        return await self._requester.ask(ListReplicaEnds(), replicas, Deadline.after(timeout_s))

    async def replica_sizes(self, broker_id: int, partitions: Collection[TopicPartition], *, timeout_s: float) -> dict[TopicPartition, int]:
        """The size in bytes of each partition on a broker.

        >>> sizes = await admin.replica_sizes(1, [TopicPartition("orders", 0)], timeout_s=10)
        """
        partitions = as_partitions(partitions)
        return (await self._requester.ask(DescribeReplicaSizes(partitions), [broker_id], Deadline.after(timeout_s))).single()

    async def compare_replicas(
        self, partition: TopicPartition, broker_ids: Sequence[int], *, on_progress: OnProgress | None = None
    ) -> ComparedReplicas:
        """Compare what a read_committed consumer gets from these in-sync replicas, whatever each has compacted.

        Raises CorruptRecords if a batch cannot be read.

        >>> (await admin.compare_replicas(TopicPartition("orders", 0), [1])).differences.count
        0
        """
        from odradek.client.admin.replica_comparison import SETTING_NAMES, ReplicaComparison

        partition = as_partition(partition)
        described = await self._questions.one(DescribeSettings(SETTING_NAMES), Resource(ResourceType.TOPIC, partition.topic))
        settings = {name: setting.value for name, setting in described.items()}
        return await ReplicaComparison(self._questions, partition, broker_ids, settings, on_progress).run()
