"""`odradek cluster balance`: spreads replicas and leaderships evenly over the brokers, for example after adding one."""

from __future__ import annotations

import argparse

from odradek.balancer.balance import plan_balance
from odradek.balancer.moves import Move
from odradek.cli.cluster.replica_moves import add_move_arguments, carried_out
from odradek.cli.cluster.throttle import CommandThrottle
from odradek.cli.common.cluster_command import Report, change
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.replica_layout import replica_layout


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_move_arguments(parser)


def run(options: argparse.Namespace) -> int:
    async def effect(admin: AdminClient) -> Report:
        layout = await replica_layout(admin)
        throttle = CommandThrottle(admin, layout.listing.cluster_id)
        by_partition = {move.partition: move for move in layout.ongoing}
        for move in plan_balance(layout.replicas, layout.brokers):
            by_partition[move.partition] = Move(move.partition, by_partition.get(move.partition, move).before, move.after)
        if by_partition:
            report = await carried_out(admin, options, layout, list(by_partition.values()), throttle)
        else:
            report = Report(notes=["none: replicas and leaders are already balanced, as far as racks allow"])
        if not options.dry_run:
            report.notes += await throttle.remove()
        return report

    return change(options, effect)
