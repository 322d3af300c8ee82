"""`odradek broker drain`: moves every replica off brokers that will be removed or were lost (`kafka-reassign-partitions`).

The controller can place new topics on a broker while it is drained, so the command plans again until the broker is empty. A partition
without a leader cannot be copied: the command reports it and moves the others.
"""

from __future__ import annotations

import argparse
from collections.abc import Collection, Sequence
from typing import Final

from odradek.balancer.brokers import Brokers
from odradek.balancer.drain import plan_drain, unplaceable
from odradek.balancer.moves import Move, ReplicaIds
from odradek.base.identifiers import TopicPartition
from odradek.cli.cluster.replica_moves import add_move_arguments, carried_out
from odradek.cli.cluster.throttle import CommandThrottle
from odradek.cli.common.cluster_command import Report, change
from odradek.cli.problems import CommandFailed
from odradek.cli.quorum.voters import node_number
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.replica_layout import ReplicaLayout, hidden_topics, replica_layout
from odradek.client.connection.core.cluster import NO_LEADER, Cluster

# If partitions keep arriving for this many rounds, the broker has to be cordoned.
ROUNDS_MAX: Final = 10


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("brokers", metavar="BROKER", type=node_number, nargs="+", help="broker id; several are drained together")
    add_move_arguments(parser)


def run(options: argparse.Namespace) -> int:
    leaving = sorted(set(options.brokers))

    async def effect(admin: AdminClient) -> Report:
        layout = await replica_layout(admin)
        refuse_unknown(leaving, {*layout.brokers.racks, *(one for broker_ids in layout.replicas.values() for one in broker_ids)})
        await _check_visible(admin, layout, leaving)
        throttle = CommandThrottle(admin, layout.listing.cluster_id)
        report = await _drain(admin, options, layout, leaving, throttle)
        if options.dry_run:
            return report
        report.notes += await throttle.remove()
        if not report.failures:
            stop = "stop them if still running, then " if layout.brokers.live.intersection(leaving) else ""
            report.notes.append(f"{_named(leaving)} no replicas left: {stop}`odradek broker remove {' '.join(map(str, leaving))}`")
        return report

    return change(options, effect)


async def _drain(
    admin: AdminClient, options: argparse.Namespace, layout: ReplicaLayout, leaving: Sequence[int], throttle: CommandThrottle
) -> Report:
    moves, lost = _plan(layout, leaving)
    report = Report() if moves else Report(notes=["none: there is nothing to move"])
    for _ in range(ROUNDS_MAX):
        if not moves:
            break
        done = await carried_out(admin, options, layout, moves, throttle)
        report = Report(report.lines + done.lines, done.failures, report.done_count + done.done_count, report.notes + done.notes)
        if report.failures or options.dry_run:
            break
        # The confirmation covers the whole drain.
        options = argparse.Namespace(**{**vars(options), "yes": True})
        layout = await replica_layout(admin)
        try:
            await _check_visible(admin, layout, leaving)
            moves, lost = _plan(layout, leaving)
        except CommandFailed as failure:
            report.failures.append(failure)
            break
    else:
        if moves:
            report.failures.append(
                CommandFailed(
                    f"{_named(leaving)} replicas again: new partitions are still being assigned there",
                    help_line="set cordoned.log.dirs=* on the broker, then drain it again",
                )
            )
    report.failures += [_lost(partition, broker_ids) for partition, broker_ids in lost.items()]
    return report


async def _check_visible(admin: AdminClient, layout: ReplicaLayout, leaving: Sequence[int]) -> None:
    live = layout.brokers.live
    # Only the other brokers can reveal the topics of one that is down.
    await refuse_hidden_topics(admin, layout.cluster, leaving if live.issuperset(leaving) else live)


def _plan(layout: ReplicaLayout, leaving: Sequence[int]) -> tuple[list[Move], ReplicaIds]:
    """The moves that empty the brokers, and the partitions that cannot move because they have no leader.

    Raises:
        CommandFailed: too few brokers remain.
    """
    held = {partition: broker_ids for partition, broker_ids in layout.replicas.items() if any(one in leaving for one in broker_ids)}
    lost = {partition: held[partition] for partition in _leaderless(layout.cluster, held)}
    movable = {partition: broker_ids for partition, broker_ids in layout.replicas.items() if partition not in lost}
    refuse_too_few(leaving, movable, layout.brokers)
    return plan_drain(movable, layout.brokers, leaving, layout.ongoing), lost


def refuse_unknown(broker_ids: Collection[int], known: Collection[int]) -> None:
    """Reject broker ids that are neither registered nor assigned a replica.

    Raises:
        CommandFailed: an id is unknown.
    """
    for broker_id in broker_ids:
        if broker_id not in known:
            raise CommandFailed(f"broker {broker_id} does not exist; brokers: {', '.join(map(str, sorted(known)))}")


async def refuse_hidden_topics(admin: AdminClient, cluster: Cluster, broker_ids: Collection[int]) -> None:
    """Fail if ACLs hide topics on these brokers, because a broker would then seem empty although it has replicas.

    Raises:
        CommandFailed: there is such a topic.
    """
    if hidden := await hidden_topics(admin, cluster, broker_ids):
        more = f" and {len(hidden) - 1} more" if len(hidden) > 1 else ""
        raise CommandFailed(
            f"the broker may have replicas of topics that this user is not authorized to describe: {hidden[0]}{more}",
            help_line="run the command as a user with the Describe permission on all topics",
        )


def refuse_too_few(leaving: Sequence[int], replicas: ReplicaIds, brokers: Brokers) -> None:
    """Fail if too few brokers remain to replace the replicas of a partition.

    Raises:
        CommandFailed: there is one; the message says what can be done.
    """
    held = unplaceable(replicas, brokers, leaving)
    topics = sorted({partition.topic for partition in held})
    if not topics:
        return
    factor = max(len(found) for found in held.values())
    taking = brokers.targets.difference(leaving)
    cordoned = ", ".join(map(str, sorted(brokers.cordoned.difference(leaving))))
    further = f" and {len(topics) - 1} more topic{'' if len(topics) == 2 else 's'}" if len(topics) > 1 else ""
    left = "1 broker is" if len(taking) == 1 else f"{len(taking)} brokers are"
    fewer = f"odradek topic alter {' '.join(topics)} --replication-factor {len(taking)}"
    named = ", ".join(f"broker {one}" for one in leaving)
    raise CommandFailed(
        f"{named} cannot be drained: {topics[0]}{further} has up to {factor} replicas, and {left} left",
        why=f"cordoned brokers take no new replicas: {cordoned}" if cordoned else None,
        help_line="start another node first (`odradek up --join HOST:PORT`)"
        + (f", or lower the replication factor: `{fewer}`" if taking else ""),
    )


def _leaderless(cluster: Cluster, partitions: Collection[TopicPartition]) -> list[TopicPartition]:
    return [one for one in partitions if (found := cluster.partition(one)) is not None and found.leader_id == NO_LEADER]


def _lost(partition: TopicPartition, replica_ids: Sequence[int]) -> CommandFailed:
    return CommandFailed(
        f"cannot move {partition}: it has no leader to replicate from",
        why=f"its replicas are on broker {', '.join(map(str, replica_ids))}",
        help_line=f"start one of those brokers, or delete the topic; see `odradek topic describe {partition.topic} --why`",
    )


def _named(broker_ids: Sequence[int]) -> str:
    names = ", ".join(map(str, broker_ids))
    return f"broker {names} has" if len(broker_ids) == 1 else f"brokers {names} have"
