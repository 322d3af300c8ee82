"""`odradek streams check`: compares a program with its deployed state. It changes nothing, and the application may be running."""

from __future__ import annotations

import argparse
from dataclasses import asdict
from typing import TYPE_CHECKING, Final

from odradek.cli.common.cluster_command import Report, add_cluster_arguments, perform
from odradek.cli.common.program import add_program_arguments
from odradek.cli.output.table import TABLE, lines_of
from odradek.cli.problems import CommandFailed
from odradek.cli.streams.program import application_clients, load_application

if TYPE_CHECKING:
    from odradek.client.admin.admin_client import AdminClient
    from odradek.streams.edits.verdicts import Verdict

_COLUMNS: Final = ("name", "kind", "status")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_program_arguments(parser)
    parser.add_argument("--strict", action="store_true", help="also fail if a store has a note, as after a changed function")
    add_cluster_arguments(parser)


def run(options: argparse.Namespace) -> int:
    app = load_application(options)
    from odradek.streams.runtime.checks.deployment_check import DeploymentCheck

    clients, topology = application_clients(app, options), app.topology()

    async def compare(admin: AdminClient) -> Report:
        comparison = await DeploymentCheck(topology, clients, admin).compare_with_topics()
        report = _report(list(comparison.verdicts.values()), options)
        if not comparison.deployed.offsets:
            report.notes.append(f"the application {app.application_id} has no committed offsets on {options.bootstrap}")
        return report

    return perform(options, compare)


def _report(verdicts: list[Verdict], options: argparse.Namespace) -> Report:
    from odradek.streams.edits.verdicts import INCOMPATIBLE

    rows = [asdict(verdict) for verdict in verdicts]
    if options.output != TABLE:
        report = Report(lines_of(options.output, (*_COLUMNS, "reasons", "notes"), rows))
    elif verdicts:
        details = [line for verdict in verdicts for line in _details(verdict)]
        report = Report([*lines_of(TABLE, _COLUMNS, rows), *([""] if details else []), *details])
    else:
        report = Report(notes=["the program has no stores and no repartition topics"])
    rebuild = f"undo the edit, or stop the application and run `odradek streams rebuild {options.application}`"
    if any(verdict.status == INCOMPATIBLE for verdict in verdicts):
        report.failures.append(CommandFailed("the program does not fit its deployed state", help_line=rebuild))
    elif options.strict and any(verdict.notes for verdict in verdicts):
        report.failures.append(CommandFailed("the program would start, but a store has a note and --strict is set", help_line=rebuild))
    return report


def _details(verdict: Verdict) -> list[str]:
    return [*(f"{verdict.name}: {reason}" for reason in verdict.reasons), *(f"{verdict.name}: note: {note}" for note in verdict.notes)]
