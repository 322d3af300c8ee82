"""Replaces replicas with new copies of the one that an operator has chosen, by removing each from its partition and adding it again.

Only one replica is missing at a time, and its log is deleted only while all others are in the ISR and the chosen one leads.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.replica_layout import cordoned_brokers
from odradek.client.connection.core.cluster import PartitionDescription
from odradek.client.errors import ClientError
from odradek.reassignment.errors import OperationFailed

POLL_S: Final = 0.2


@final
class Recopy:
    """The copying for one partition. A step fails after `timeout_s` without progress."""

    def __init__(
        self, admin: AdminClient, partition: TopicPartition, source_id: int, *, timeout_s: float, on_progress: Callable[[str], None]
    ) -> None:
        self._admin = admin
        self._partition = partition
        self._source_id = source_id
        self._timeout_s = timeout_s
        self._on_progress = on_progress

    async def run(self, broker_ids: Sequence[int]) -> None:
        """Copy the replicas on `broker_ids` again. Raises ClientError.

        After an interruption, the partition has all its replicas again, and the source stays its preferred leader.
        """
        if self._partition in await self._admin.reassignments():
            raise OperationFailed(f"{self._partition} is being reassigned", help_line="`odradek cluster moves list` shows the progress")
        await self._check_cordons(broker_ids)
        original = (await self._describe()).replica_ids
        source_first = [self._source_id, *(broker for broker in original if broker != self._source_id)]
        await self._assign(source_first)
        await self._admin.elect_preferred_leaders([self._partition])
        for broker_id in broker_ids:
            await self._wait_until_in_sync(source_first, broker_id)
            await self._check_cordons([broker_id])
            try:
                await self._assign([broker for broker in source_first if broker != broker_id])
                await self._wait_until_deleted(broker_id)
            finally:
                await self._add_again(source_first, broker_id)
            await self._wait_until_in_sync(source_first, broker_id)
        await self._assign(original)

    async def _check_cordons(self, broker_ids: Sequence[int]) -> None:
        cordoned = await cordoned_brokers(self._admin, broker_ids)
        if cordoned:
            raise OperationFailed(
                f"{self._partition} cannot be copied to broker {min(cordoned)}",
                why="a cordoned broker takes no new replica",
                help_line=f"run `odradek broker uncordon {min(cordoned)}` first",
            )

    async def _add_again(self, replica_ids: Sequence[int], broker_id: int) -> None:
        try:
            await self._assign(replica_ids)
        except ClientError as error:
            raise OperationFailed(
                f"{self._partition} may have lost its replica on broker {broker_id}",
                why=str(error),
                help_line=f"`odradek topic alter {self._partition.topic} --replication-factor {len(replica_ids)}` restores it",
            ) from error

    async def _wait_until_deleted(self, broker_id: int) -> None:
        """A broker that learned of both reassignments together would keep its log."""
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + self._timeout_s
        while await self._size_on(broker_id) is not None:
            if loop.time() >= deadline_s:
                raise self._stalled(f"broker {broker_id} has not deleted its replica")
            await asyncio.sleep(POLL_S)

    async def _wait_until_in_sync(self, replica_ids: Sequence[int], broker_id: int) -> None:
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + self._timeout_s
        last_size = None
        while True:
            # The controller knows of a reassignment before the broker that describes the partition does.
            is_copying = self._partition in await self._admin.reassignments()
            state = await self._describe()
            if not is_copying and state.leader_id == self._source_id and set(state.in_sync_ids) == set(replica_ids):
                return
            size = await self._size_on(broker_id)
            if is_copying and size != last_size:
                last_size, deadline_s = size, loop.time() + self._timeout_s
                self._on_progress(f"{self._partition}: broker {broker_id} has copied {size or 0:,} bytes")
            elif loop.time() >= deadline_s:
                raise self._stalled(f"it needs broker {self._source_id} as its leader and all replicas in its ISR")
            await asyncio.sleep(POLL_S)

    def _stalled(self, why: str) -> OperationFailed:
        return OperationFailed(
            f"copying {self._partition} makes no progress", why=why, help_line="check `odradek cluster status`, and run the command again"
        )

    async def _assign(self, replica_ids: Sequence[int]) -> None:
        (await self._admin.reassign_replicas({self._partition: replica_ids})).all()

    async def _size_on(self, broker_id: int) -> int | None:
        sizes = await self._admin.replica_sizes(broker_id, [self._partition], timeout_s=self._timeout_s)
        return sizes.get(self._partition)

    async def _describe(self) -> PartitionDescription:
        topic = (await self._admin.describe_topics([self._partition.topic])).topics.get(self._partition.topic)
        if topic is None or self._partition.partition not in topic.partitions:
            raise OperationFailed(f"{self._partition} no longer exists")
        return topic.partitions[self._partition.partition]
