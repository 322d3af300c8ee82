"""`odradek broker drain`: moves every replica off brokers that will be removed or were lost (`kafka-reassign-partitions`).

The command plans again until the brokers are empty. A partition without a leader cannot be copied: it is reported, and the others move.
The empty nodes then hand over their votes in the quorum.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence

from odradek.cli.broker.selection import broker_or_machine, selected_brokers
from odradek.cli.cluster.replica_moves import add_move_arguments, operation_failure, run_operation
from odradek.cli.common.cluster_command import Report, change
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.replica_layout import cordoned_brokers, described_brokers
from odradek.reassignment.cordons import set_cordon
from odradek.reassignment.errors import OperationFailed
from odradek.reassignment.operations import Drain
from odradek.reassignment.votes import Handover, hand_over_votes, plan_handover


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "brokers", metavar="BROKER", type=broker_or_machine, nargs="+", help="broker id or machine name; several are drained together"
    )
    add_drain_arguments(parser)


def add_drain_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--cordon", action="store_true", help="cordon first, so that the broker stays empty")
    parser.add_argument("--keep-vote", action="store_true", help="leave the node in the quorum, because it is not being retired")
    add_move_arguments(parser)


def run(options: argparse.Namespace) -> int:
    return drain(options, options.brokers)


def drain(options: argparse.Namespace, leaving: Sequence[int | str], replacement: Sequence[int | str] = ()) -> int:
    """Drain the brokers and machines in `leaving`, and name the next step."""

    async def effect(admin: AdminClient) -> Report:
        replacement_ids = await selected_brokers(admin, replacement)
        operation = Drain(await selected_brokers(admin, leaving), replacement_ids)
        brokers = await described_brokers(admin, await admin.describe_cluster())
        running = [one for one in operation.leaving if one in brokers.live]

        async def cordon() -> None:
            if options.cordon and running:
                await set_cordon(admin, running, is_cordoned=True)

        question = f"Cordon broker {', '.join(map(str, running))}?" if options.cordon and running else None
        handover = Handover() if options.keep_vote else await plan_handover(admin, operation.leaving, replacement_ids)
        if options.dry_run or not options.yes:
            for note in handover.notes(is_done=False):
                print(note, file=sys.stderr)
        if handover.changes:
            question = "Cordon, and change the voters?" if question else "Change the voters?"
        report = await run_operation(
            admin, options, operation, nothing="there is nothing to move", prepare=cordon, prepare_question=question
        )
        if options.dry_run or report.failures or options.keep_vote:
            return report
        try:
            handover = await hand_over_votes(admin, operation.leaving, replacement_ids)
        except OperationFailed as error:
            report.failures.append(operation_failure(error))
            return report
        report.notes.extend(handover.notes(is_done=True))
        if handover.changes and set(running) - await cordoned_brokers(admin, running):
            report.notes.append("warning: without a cordon, a running node can get replicas and a vote again")
        report.notes.append(_next_step(operation.leaving, is_running=bool(running), may_stop=handover.may_stop))
        return report

    return change(options, effect)


def _next_step(broker_ids: Sequence[int], *, is_running: bool, may_stop: bool) -> str:
    names = list(map(str, broker_ids))
    subject = f"broker {names[0]} has" if len(names) == 1 else f"brokers {', '.join(names)} have"
    pronoun = "it" if len(names) == 1 else "them"
    if not may_stop:
        return f"{subject} no replicas left, but do not stop {pronoun}: the cluster would have no controller"
    stop = f"stop {pronoun} if still running, then " if is_running else ""
    return f"{subject} no replicas left: {stop}`odradek broker remove {' '.join(names)}`"
