"""`odradek broker drain`: moves every replica away from brokers that shall go, or that are gone for good (`kafka-reassign-partitions`).

A partition that has only the lost brokers cannot be copied from anywhere; it is named, and the others are moved.
"""

from __future__ import annotations

import argparse
from collections.abc import Collection, Mapping, Sequence

from odradek.base.identifiers import TopicPartition
from odradek.cli.cluster.replica_moves import add_move_arguments, carried_out, serving_brokers
from odradek.cli.common.cluster_command import Report, change
from odradek.cli.problems import CommandFailed
from odradek.cli.quorum.voters import node_number
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.consistent_view import agreeing_view
from odradek.client.admin.core.replica_moves import ReplicaIds, moves_under_way, plan_drain, planned_replicas
from odradek.client.admin.replica_mover import lift_limits
from odradek.client.connection.core.cluster import NO_LEADER, Cluster


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("brokers", metavar="BROKER", type=node_number, nargs="+", help="the id of a broker; several are drained together")
    add_move_arguments(parser)


def run(options: argparse.Namespace) -> int:
    leaving = sorted(set(options.brokers))

    async def effect(admin: AdminClient) -> Report:
        listing, cluster = await agreeing_view(admin, None)
        begun = [
            move for move in moves_under_way(cluster, await admin.reassignments()) if set(leaving) & (set(move.before) - set(move.after))
        ]
        replicas = planned_replicas(cluster, begun)
        serving = serving_brokers(listing)
        known = {*listing.brokers, *(broker_id for found in replicas.values() for broker_id in found)}
        refuse_unknown(leaving, known)
        taking = {broker_id: rack for broker_id, rack in serving.items() if broker_id not in leaving}
        held = {partition: found for partition, found in replicas.items() if set(leaving) & set(found)}
        lost = _leaderless(cluster, held)
        refuse_too_few(leaving, {partition: found for partition, found in held.items() if partition not in lost}, taking)
        planned = plan_drain({partition: found for partition, found in replicas.items() if partition not in lost}, taking, leaving)
        moves = list({move.partition: move for move in [*begun, *planned]}.values())
        if moves:
            report = await carried_out(admin, options, cluster, moves, serving)
        else:
            report = Report(notes=["none: there is nothing to move"])
        report.failures += [_lost(partition, held[partition]) for partition in lost]
        if not report.failures and not options.dry_run:
            await lift_limits(admin, serving)
            stop = "stop what still runs, then " if serving.keys() & set(leaving) else ""
            report.notes.append(f"{_named(leaving)} no replica any more: {stop}`odradek broker remove {' '.join(map(str, leaving))}`")
        return report

    return change(options, effect)


def refuse_unknown(broker_ids: Collection[int], known: Collection[int]) -> None:
    """Refuse brokers that the cluster does not know, and of which no partition has a replica.

    Raises:
        CommandFailed: there is one.
    """
    for broker_id in broker_ids:
        if broker_id not in known:
            raise CommandFailed(f"there is no broker {broker_id}; there are {', '.join(map(str, sorted(known)))}")


def refuse_too_few(leaving: Sequence[int], held: ReplicaIds, taking: Mapping[int, str | None]) -> None:
    """Refuse where a partition has more replicas than brokers are left.

    Raises:
        CommandFailed: there is one; the message says what can be done.
    """
    topics = sorted({partition.topic for partition, found in held.items() if len(found) > len(taking)})
    if not topics:
        return
    replicas = max(len(found) for found in held.values())
    further = f" and {len(topics) - 1} more topic{'' if len(topics) == 2 else 's'}" if len(topics) > 1 else ""
    left = "1 broker is" if len(taking) == 1 else f"{len(taking)} brokers are"
    fewer = f"odradek topic alter {' '.join(topics)} --replication-factor {len(taking)}"
    named = ", ".join(f"broker {one}" for one in leaving)
    raise CommandFailed(
        f"{named} cannot be drained: {topics[0]}{further} has up to {replicas} replicas, and {left} left",
        help_line="start another node first (`odradek up --join HOST:PORT`)" + (f", or keep fewer: `{fewer}`" if taking else ""),
    )


def _leaderless(cluster: Cluster, partitions: Collection[TopicPartition]) -> list[TopicPartition]:
    return [one for one in partitions if (found := cluster.partition(one)) is not None and found.leader_id == NO_LEADER]


def _lost(partition: TopicPartition, replica_ids: Sequence[int]) -> CommandFailed:
    return CommandFailed(
        f"{partition} is not moved: it has no leader to copy from",
        why=f"its replicas are on broker {', '.join(map(str, replica_ids))}",
        help_line=f"start a broker that has it, or delete the topic: `odradek topic describe {partition.topic} --why` has more",
    )


def _named(broker_ids: Sequence[int]) -> str:
    names = ", ".join(map(str, broker_ids))
    return f"broker {names} has" if len(broker_ids) == 1 else f"brokers {names} have"
