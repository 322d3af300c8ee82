"""`odradek cluster moves cancel`: returns moving partitions to their original replicas (`kafka-reassign-partitions --cancel`)."""

from __future__ import annotations

import argparse
import sys

from odradek.cli.cluster.moves_list import COLUMNS, NOTHING, chosen_moves, move_data, move_row
from odradek.cli.cluster.replica_moves import as_command_failure
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, failed, is_wanted, not_wanted
from odradek.cli.output.table import JSON, TABLE, lines_of
from odradek.client.admin.admin_client import AdminClient
from odradek.reassignment.ongoing import cancel_moves
from odradek.reassignment.throttle import Throttle


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("topics", metavar="TOPIC", nargs="*", help="only these topics; default: all")
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    async def effect(admin: AdminClient) -> Report:
        moves = await chosen_moves(admin, options.topics)
        report = Report(notes=[] if moves else [f"none: {NOTHING}"])
        partitions = [one.move.partition for one in moves]
        if options.dry_run:
            errors = await cancel_moves(admin, partitions, is_dry_run=True)
        else:
            if moves and not options.yes:
                print("\n".join(lines_of(TABLE, COLUMNS, [move_row(one) for one in moves])), file=sys.stderr)
            if moves and not is_wanted(options, "Cancel them, and delete what they have copied?"):
                return not_wanted()
            with as_command_failure():
                throttle = Throttle(admin, (await admin.describe_cluster()).cluster_id, report.notes.append)
            errors = await cancel_moves(admin, partitions)
            with as_command_failure():
                report.notes += await throttle.remove()
        report.failures = [failed(f"cannot cancel the move of {partition}", error) for partition, error in errors.items()]
        moves = [one for one in moves if one.move.partition not in errors]
        state = "would be cancelled" if options.dry_run else "cancelled"
        rows = [{**(move_data(one) if options.output == JSON else move_row(one)), "state": state} for one in moves]
        report.lines = lines_of(options.output, COLUMNS, rows) if rows else []
        report.done_count = len(rows)
        return report

    return change(options, effect)
