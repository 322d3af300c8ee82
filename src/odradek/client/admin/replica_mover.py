"""Runs reassignments, a limited number at a time, and reports their progress.

The controller stores the reassignments that have started. They continue if the caller is interrupted, and submitting the same moves again
resumes the wait.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from odradek.balancer.moves import Move
from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.move_progress import AT_ONCE_MAX, CatchUpWatch, MoveOutdated, MoveProgress, MoveStalled, MovesUnderWay
from odradek.client.admin.core.replica_calls import Reassignment, Replica
from odradek.client.admin.core.replication_throttle import RATE_NAMES, limited_replicas
from odradek.client.admin.replica_layout import cordoned_brokers, ongoing_moves, target_replicas
from odradek.client.connection.core.cluster import Cluster
from odradek.client.errors import BrokerError, ClientError

if TYPE_CHECKING:
    from odradek.client.admin.admin_client import AdminClient

# Polling starts fast for small partitions and backs off for large ones.
PAUSE_S_MIN: Final = 0.1
PAUSE_S_MAX: Final = 1.0
PAUSE_GROWTH: Final = 1.1
# How often a move must look outdated before that is believed, with `PAUSE_S_MIN` in between.
OUTDATED_CHECKS_MAX: Final = 20
# A hung broker must not delay the progress report.
SIZES_TIMEOUT_S: Final = 2.0
# Long enough for a broker to restart.
STALL_MS_MAX: Final = 60_000


async def replica_sizes(admin: AdminClient, replicas: Collection[Replica]) -> dict[Replica, int]:
    """The size of each replica in bytes. Replicas on brokers that do not respond are omitted."""
    by_broker: dict[int, list[TopicPartition]] = {}
    for replica in replicas:
        by_broker.setdefault(replica.broker_id, []).append(replica.partition)
    found: dict[Replica, int] = {}
    for broker_id, partitions in by_broker.items():
        try:
            sizes = await admin.replica_sizes(broker_id, partitions, timeout_s=SIZES_TIMEOUT_S)
        except ClientError:
            continue
        found |= {Replica(partition, broker_id): size for partition, size in sizes.items()}
    return found


async def limit_copying(admin: AdminClient, moves: Sequence[Move], broker_ids: Collection[int], bytes_per_s: int) -> None:
    """Throttle `moves` as `kafka-reassign-partitions --throttle` does, which overwrites existing throttle settings.

    Raises:
        ClientError: a broker or the controller refused.
    """
    (await admin.alter_broker_settings(broker_ids, dict.fromkeys(RATE_NAMES, str(bytes_per_s)))).all()
    (await admin.alter_settings_by_topic(limited_replicas(moves))).all()


async def move_replicas(
    admin: AdminClient,
    moves: Sequence[Move],
    sizes: Mapping[TopicPartition, int],
    on_progress: Callable[[MoveProgress], None],
    *,
    waits_for_brokers: bool = False,
    concurrency: int = AT_ONCE_MAX,
) -> dict[TopicPartition, ClientError]:
    """Run the moves and wait until all have finished. Returns those that failed, with the reason.

    Unless the caller `waits_for_brokers`, a move fails when a broker that it needs has been down for `STALL_MS_MAX`. Its reassignment stays
    in the controller and continues when that broker returns.
    """
    under_way = MovesUnderWay(moves, sizes, concurrency)
    watch = CatchUpWatch()
    clock = asyncio.get_running_loop().time
    began_s = clock()
    pause_s = PAUSE_S_MIN
    bytes_done = 0
    while True:
        begun = under_way.begin()
        if begun:
            pause_s = PAUSE_S_MIN
            under_way.refuse(await _outdated(admin, begun))
            begun = {partition: move for partition, move in begun.items() if partition in under_way.moving}
            under_way.refuse(await start_moves(admin, begun))
        topics = {partition.topic for partition in under_way.moving}
        cluster, reassignments = await admin.describe_topics(topics), await admin.reassignments()
        under_way.take_view(cluster, reassignments)
        if not waits_for_brokers:
            under_way.refuse(under_way.stalled(cluster, reassignments, int((clock() - began_s) * 1_000), STALL_MS_MAX))
        copied = await replica_sizes(
            admin, [Replica(partition, one) for partition, move in under_way.moving.items() for one in move.added_ids]
        )
        progress = under_way.progress(copied, int((clock() - began_s) * 1_000))
        leader_sizes = await _leader_sizes(admin, cluster, under_way.moving)
        progress = replace(progress, obstacle=watch.obstacle(copied, leader_sizes, progress.elapsed_ms))
        on_progress(progress)
        if under_way.is_over:
            # The controller's automatic leader rebalance would take minutes.
            await admin.elect_preferred_leaders([move.partition for move in moves if move.partition not in under_way.refused])
            return under_way.refused
        if under_way.can_begin:
            continue
        if progress.bytes_done > bytes_done and progress.left_ms is not None:
            # Poll faster again towards the end of a long copy.
            pause_s = max(min(pause_s, progress.left_ms / 2_000), PAUSE_S_MIN)
        bytes_done = progress.bytes_done
        await asyncio.sleep(pause_s)
        pause_s = min(pause_s * PAUSE_GROWTH, PAUSE_S_MAX)


async def _leader_sizes(admin: AdminClient, cluster: Cluster, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
    leaders = [
        Replica(partition, found.leader_id)
        for partition in partitions
        if (found := cluster.partition(partition)) is not None and found.leader_id in cluster.brokers
    ]
    return {leader.partition: size for leader, size in (await replica_sizes(admin, leaders)).items()}


async def start_moves(admin: AdminClient, moves: Mapping[TopicPartition, Move]) -> dict[TopicPartition, ClientError]:
    """Start the moves in place of any ongoing reassignments, without waiting. Returns those that did not start, with the reason."""
    reassignments = await admin.reassignments()
    # Submitting a move again changes nothing, but Kafka after 4.3.1 rejects it if one of its brokers has been cordoned since.
    running = set(ongoing_moves({partition: one for partition, one in reassignments.items() if not _never_finishes(one)}))
    moves = {partition: move for partition, move in moves.items() if move not in running}
    failed = await _cancel_superseded(admin, moves, reassignments)
    return failed | await _submit(admin, [move for partition, move in moves.items() if partition not in failed])


async def _submit(admin: AdminClient, moves: Sequence[Move]) -> dict[TopicPartition, ClientError]:
    """Start the moves, and return those that were rejected.

    A lagging broker can list both the old and the new replicas of a reassignment that has finished. Only the controller can tell that a
    plan which is based on that list would raise the replication factor (KIP-860). A deleted topic has nothing to move, and is no error.
    """
    rejected: dict[TopicPartition, ClientError] = {}
    for keeps in (True, False):
        if targets := {move.partition: move.after for move in moves if _keeps_factor(move) is keeps}:
            rejected |= (await admin.reassign_replicas(targets, keeps_replication_factor=keeps)).refused
    return _except(rejected, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


def _keeps_factor(move: Move) -> bool:
    """Whether the move keeps the replication factor, regardless of whether the reassignment that it replaces was cancelled first."""
    return len(move.before) == move.assumed_factor == len(move.after)


def _never_finishes(ongoing: Reassignment) -> bool:
    """Whether the controller waits for a replica that it also removes. Submitting the original replicas again causes that."""
    return not set(ongoing.adding_ids).isdisjoint(ongoing.removing_ids)


def _except(errors: Mapping[TopicPartition, ClientError], code: ErrorCode) -> dict[TopicPartition, ClientError]:
    return {partition: error for partition, error in errors.items() if not (isinstance(error, BrokerError) and error.code == code)}


async def _outdated(admin: AdminClient, moves: Mapping[TopicPartition, Move]) -> dict[TopicPartition, ClientError]:
    """The moves that would undo a drain or a change of the replication factor, or copy to a broker that is now down or cordoned.

    The controller lists the reassignments, and a broker describes the replicas. Just after a reassignment has finished, that broker still
    lists both the old and the new ones, which looks like a higher replication factor until it has caught up.
    """
    outdated = await _seemingly_outdated(admin, moves)
    for _ in range(OUTDATED_CHECKS_MAX):
        if all(isinstance(error, MoveStalled) for error in outdated.values()):
            break
        await asyncio.sleep(PAUSE_S_MIN)
        outdated = await _seemingly_outdated(admin, moves)
    return outdated


async def _seemingly_outdated(admin: AdminClient, moves: Mapping[TopicPartition, Move]) -> dict[TopicPartition, ClientError]:
    ongoing = ongoing_moves(await admin.reassignments())
    cluster = await admin.describe_topics({partition.topic for partition in moves})
    current = target_replicas(cluster, ongoing)
    present = moves.keys() & current.keys()
    targets = {one for partition in present for one in moves[partition].added_ids if one not in current[partition]}
    cordoned: frozenset[int] = frozenset()
    # An older controller would accept a cordoned target. A hung broker must not delay the moves to the others.
    with suppress(TimeoutError):
        async with asyncio.timeout(SIZES_TIMEOUT_S):
            cordoned = await cordoned_brokers(admin, targets & cluster.brokers.keys())
    outdated: dict[TopicPartition, ClientError] = {}
    for partition in present:
        move, replica_ids = moves[partition], current[partition]
        found = cluster.partition(partition)
        holders = {*replica_ids, *(() if found is None else found.replica_ids)}
        if len(replica_ids) not in (move.assumed_factor, len(move.after)):
            outdated[partition] = ClientError("its replication factor has changed since the move was planned; repeat the command")
        elif left := [one for one in move.after if one in move.before and one not in holders]:
            outdated[partition] = MoveOutdated(f"it has been moved off broker {left[0]} since the move was planned; repeat the command")
        elif down := [one for one in move.added_ids if one not in replica_ids and one not in cluster.brokers]:
            outdated[partition] = MoveStalled(f"broker {down[0]} has gone down since the move was planned; repeat the command")
        elif closed := [one for one in move.added_ids if one not in replica_ids and one in cordoned]:
            outdated[partition] = MoveStalled(f"broker {closed[0]} has been cordoned since the move was planned; repeat the command")
    return dict(sorted(outdated.items()))


async def _cancel_superseded(
    admin: AdminClient, moves: Mapping[TopicPartition, Move], reassignments: Mapping[TopicPartition, Reassignment]
) -> dict[TopicPartition, ClientError]:
    """Cancel the ongoing reassignments that would prevent the result of `moves`. Returns those that could not be cancelled.

    If a new reassignment adds no replica itself, Kafka's controller keeps the adding replicas of the old one and waits for them forever.
    If it removes none itself, the controller still removes those of the old one, and the replication factor ends too low.
    Cancelling deletes the adding replicas, so it is avoided where one of them is already in sync.
    """
    superseded = {
        partition: ongoing
        for partition, ongoing in reassignments.items()
        if partition in moves and (not set(ongoing.adding_ids) <= set(moves[partition].after) or _keeps_all(moves[partition], ongoing))
    }
    if not superseded:
        return {}
    cluster = await admin.describe_topics({partition.topic for partition in superseded})
    failures = {}
    cancelled = []
    for partition, ongoing in superseded.items():
        found = cluster.partition(partition)
        in_sync = set(() if found is None else found.in_sync_ids)
        # An interruption between the cancellation and the new reassignment would undo a higher replication factor.
        is_valuable = not in_sync.isdisjoint(ongoing.adding_ids) or len(ongoing.adding_ids) > len(ongoing.removing_ids)
        adds_replica = not set(moves[partition].after) <= set(ongoing.replica_ids)
        if is_valuable and adds_replica and not _keeps_all(moves[partition], ongoing):
            continue
        if error := loss_by_cancelling(ongoing, in_sync):
            failures[partition] = error
        else:
            cancelled.append(partition)
    refused = (await admin.reassign_replicas(dict.fromkeys(cancelled))).refused
    return failures | _except(refused, ErrorCode.NO_REASSIGNMENT_IN_PROGRESS)


def loss_by_cancelling(ongoing: Reassignment, in_sync_ids: Collection[int]) -> ClientError | None:
    """Why the reassignment must not be cancelled, or None.

    Cancelling deletes the new replicas, even one that is in sync in place of an original one. If only they are in sync, the controller
    would run an unclean election for a topic that allows it.
    """
    original = set(ongoing.replica_ids) - set(ongoing.adding_ids)
    left = len(original.intersection(in_sync_ids))
    if not left:
        return ClientError(
            "cancelling its ongoing reassignment could lose records, because none of its original replicas is in sync; "
            "start one of their brokers and repeat the command"
        )
    if left < min(len(in_sync_ids), len(original)):
        return ClientError(
            f"cancelling its ongoing reassignment would reduce the in-sync replicas from {len(in_sync_ids)} to {left}; "
            f"wait until broker {min(original.difference(in_sync_ids))} is in sync or the reassignment has finished, "
            "or force it with `odradek kafka-reassign-partitions --cancel`"
        )
    return None


def _keeps_all(move: Move, ongoing: Reassignment) -> bool:
    """Whether `move` keeps every current replica, although `ongoing` removes some."""
    return bool(ongoing.removing_ids) and set(ongoing.replica_ids) <= set(move.after)
