"""`odradek cluster balance`: gives every broker its share of replicas and leaderships, for instance a new one that has none yet."""

from __future__ import annotations

import argparse

from odradek.cli.cluster.replica_moves import add_move_arguments, carried_out, serving_brokers
from odradek.cli.common.cluster_command import Report, change
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.consistent_view import agreeing_view
from odradek.client.admin.core.replica_moves import moves_under_way, plan_balance, planned_replicas
from odradek.client.admin.replica_mover import lift_limits


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_move_arguments(parser)


def run(options: argparse.Namespace) -> int:
    async def effect(admin: AdminClient) -> Report:
        listing, cluster = await agreeing_view(admin, None)
        begun = moves_under_way(cluster, await admin.reassignments())
        serving = serving_brokers(listing)
        planned = plan_balance(planned_replicas(cluster, begun), serving)
        moves = list({move.partition: move for move in [*begun, *planned]}.values())
        if moves:
            report = await carried_out(admin, options, cluster, moves, serving)
        else:
            report = Report(notes=["none: the brokers have equally many replicas, and lead equally many partitions, as far as racks allow"])
        if not report.failures and not options.dry_run:
            await lift_limits(admin, serving)
        return report

    return change(options, effect)
