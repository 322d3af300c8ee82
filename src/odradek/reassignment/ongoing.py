"""Lists and cancels the reassignments in progress, whichever client or controller started them."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import final

from odradek.balancer.moves import Move
from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.replica_calls import Replica
from odradek.client.admin.replica_layout import ongoing_moves
from odradek.client.admin.replica_mover import loss_by_cancelling, replica_sizes
from odradek.client.connection.core.cluster import NO_LEADER
from odradek.client.errors import BrokerError, ClientError


@final
@dataclass(frozen=True, slots=True)
class OngoingMove:
    """`size_bytes` is the leader's size, and `copied_bytes` that of the slowest new replica. `down_ids` are targets that are down."""

    move: Move
    size_bytes: int | None
    copied_bytes: int | None
    down_ids: tuple[int, ...]
    has_leader: bool


async def list_moves(admin: AdminClient) -> list[OngoingMove]:
    """The reassignments in progress, sorted by partition."""
    moves = ongoing_moves(await admin.reassignments())
    cluster = await admin.describe_topics({move.partition.topic for move in moves})
    leaders = {move.partition: NO_LEADER if (found := cluster.partition(move.partition)) is None else found.leader_id for move in moves}
    replicas = [
        Replica(move.partition, one) for move in moves for one in (leaders[move.partition], *move.added_ids) if one in cluster.brokers
    ]
    sizes = await replica_sizes(admin, replicas)
    return [
        OngoingMove(
            move,
            sizes.get(Replica(move.partition, leaders[move.partition])),
            min((sizes.get(Replica(move.partition, one), 0) for one in move.added_ids), default=None),
            tuple(one for one in move.added_ids if one not in cluster.brokers),
            leaders[move.partition] != NO_LEADER,
        )
        for move in moves
    ]


async def cancel_moves(
    admin: AdminClient, partitions: Collection[TopicPartition], *, is_dry_run: bool = False
) -> dict[TopicPartition, ClientError]:
    """Return these partitions to their original replicas. Returns those that were not cancelled, with the reason."""
    reassignments = await admin.reassignments()
    cluster = await admin.describe_topics({partition.topic for partition in partitions})
    failed: dict[TopicPartition, ClientError] = {}
    for partition in partitions:
        found = cluster.partition(partition)
        if partition not in reassignments or found is None:
            failed[partition] = BrokerError(ErrorCode.NO_REASSIGNMENT_IN_PROGRESS)
        elif error := loss_by_cancelling(reassignments[partition], found.in_sync_ids):
            failed[partition] = error
    if is_dry_run:
        return failed
    return failed | dict((await admin.reassign_replicas(dict.fromkeys(one for one in partitions if one not in failed))).refused)
