"""`odradek broker drain`: moves every replica off brokers that will be removed or were lost (`kafka-reassign-partitions`).

The command plans again until the brokers are empty. A partition without a leader cannot be copied: it is reported, and the others move.
"""

from __future__ import annotations

import argparse
from collections.abc import Sequence

from odradek.cli.broker.selection import broker_or_machine, selected_brokers
from odradek.cli.cluster.replica_moves import add_move_arguments, run_operation
from odradek.cli.common.cluster_command import Report, change
from odradek.client.admin.admin_client import AdminClient
from odradek.reassignment.cordons import set_cordon
from odradek.reassignment.operations import Drain


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "brokers", metavar="BROKER", type=broker_or_machine, nargs="+", help="broker id or machine name; several are drained together"
    )
    add_drain_arguments(parser)


def add_drain_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--cordon", action="store_true", help="cordon first, so that the broker stays empty")
    add_move_arguments(parser)


def run(options: argparse.Namespace) -> int:
    return drain(options, options.brokers)


def drain(options: argparse.Namespace, leaving: Sequence[int | str], replacement: Sequence[int | str] = ()) -> int:
    """Drain the brokers and machines in `leaving`, and name the next step."""

    async def effect(admin: AdminClient) -> Report:
        operation = Drain(await selected_brokers(admin, leaving), await selected_brokers(admin, replacement))
        brokers = (await admin.describe_cluster()).brokers
        running = [one for one in operation.leaving if one in brokers and not brokers[one].is_fenced]

        async def cordon() -> None:
            if options.cordon and running:
                await set_cordon(admin, running, is_cordoned=True)

        question = f"Cordon broker {', '.join(map(str, running))}?" if options.cordon and running else None
        report = await run_operation(
            admin, options, operation, nothing="there is nothing to move", prepare=cordon, prepare_question=question
        )
        if not options.dry_run and not report.failures:
            names = list(map(str, operation.leaving))
            subject = f"broker {names[0]} has" if len(names) == 1 else f"brokers {', '.join(names)} have"
            stop = f"stop {'it' if len(names) == 1 else 'them'} if still running, then " if running else ""
            report.notes.append(f"{subject} no replicas left: {stop}`odradek broker remove {' '.join(names)}`")
        return report

    return change(options, effect)
