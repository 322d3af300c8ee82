"""Admin operations on the brokers and the KRaft quorum."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from odradek.base.identifiers import Uuid
from odradek.client.admin.core.broker_calls import AlterBrokerSettings, UnregisterBroker, UnregisterController
from odradek.client.admin.core.cluster_calls import WHOLE_CLUSTER, ClusterListing, DescribeCluster, DescribeQuorum, QuorumDescription
from odradek.client.admin.core.voter_calls import AddVoter, NewVoter, RemoveVoter
from odradek.client.admin.operations import Operations
from odradek.client.connection.core.keyed_call import Outcomes


class ClusterOperations(Operations):
    """The cluster operations of `AdminClient`."""

    async def describe_cluster(self) -> ClusterListing:
        """The brokers, fenced ones too.

        >>> cluster = await admin.describe_cluster()
        >>> list(cluster.brokers)
        [1]
        """
        return await self._questions.one(DescribeCluster(), WHOLE_CLUSTER)

    async def describe_quorum(self) -> QuorumDescription:
        """Describe the KRaft quorum. Raises UnsupportedByBroker if there is none (before Kafka 3.3).

        >>> (await admin.describe_quorum()).leader_id
        1
        """
        return await self._questions.one(DescribeQuorum(), WHOLE_CLUSTER)

    async def add_voter(self, node_id: int, voter: NewVoter) -> None:
        """Promote an observer to a voter, and wait until the change is committed.

        >>> node = (await admin.describe_quorum()).observers[4]
        >>> await admin.add_voter(4, NewVoter(node.directory_id, "CONTROLLER", Address("10.0.0.4", 9093)))
        """
        await self._questions.one(AddVoter(voter), node_id)

    async def remove_voter(self, node_id: int, directory_id: Uuid) -> None:
        """Remove a voter from the quorum.

        >>> node = (await admin.describe_quorum()).voters[4]
        >>> await admin.remove_voter(4, node.directory_id)
        """
        await self._questions.one(RemoveVoter(directory_id), node_id)

    async def alter_broker_settings(self, broker_ids: Collection[int], changes: Mapping[str, object]) -> Outcomes[int, None]:
        """Change dynamic settings of running brokers. None removes a broker's own value.

        >>> (await admin.alter_broker_settings([1], {"log.cleaner.threads": "2"})).all()
        {1: None}
        """
        return await self._questions.each(AlterBrokerSettings(changes), broker_ids)

    async def unregister_broker(self, broker_id: int) -> None:
        """Unregister a broker. A running broker registers again.

        >>> await admin.unregister_broker(7)
        """
        await self._questions.one(UnregisterBroker(), broker_id)

    async def unregister_controller(self, controller_id: int) -> None:
        """Unregister a controller. A running controller registers again. This needs metadata.version 4.4-IV2.

        >>> await admin.unregister_controller(7)
        """
        await self._questions.one(UnregisterController(), controller_id)
