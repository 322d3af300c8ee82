"""`odradek broker cordon`: keeps new replicas off brokers, which continue to serve those that they have (KIP-1066)."""

from __future__ import annotations

import argparse

from odradek.cli.broker.selection import broker_or_machine, selected_brokers
from odradek.cli.cluster.replica_moves import as_command_failure
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.output.table import lines_of
from odradek.client.admin.admin_client import AdminClient
from odradek.reassignment.cordons import check_running, set_cordon


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("brokers", metavar="BROKER", type=broker_or_machine, nargs="+", help="id of a running broker, or a machine name")
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    return change_cordon(options, is_cordoned=True)


def change_cordon(options: argparse.Namespace, *, is_cordoned: bool) -> int:
    verb = "cordon" if is_cordoned else "uncordon"

    async def effect(admin: AdminClient) -> Report:
        broker_ids = await selected_brokers(admin, options.brokers)
        with as_command_failure():
            await check_running(admin, broker_ids)
            if not options.dry_run:
                if not is_wanted(options, f"{verb.capitalize()} broker {', '.join(map(str, broker_ids))}?"):
                    return not_wanted()
                await set_cordon(admin, broker_ids, is_cordoned=is_cordoned)
        rows = [{"broker": broker_id, "result": f"would be {verb}ed" if options.dry_run else f"{verb}ed"} for broker_id in broker_ids]
        return Report(lines_of(options.output, ("broker", "result"), rows), done_count=len(rows))

    return change(options, effect)
