"""`odradek streams rebuild`: computes a stopped application's state again from its input, for an edit that the state does not fit."""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from typing import TYPE_CHECKING, Final

from odradek.base.errors import OdradekError
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.common.program import add_program_arguments
from odradek.cli.output.table import TABLE, Row, lines_of
from odradek.cli.problems import CommandFailed
from odradek.cli.streams.missing_input import add_missing_input_argument, require_accepted
from odradek.cli.streams.program import application_clients, load_application
from odradek.cli.streams.reset import PLAN_COLUMNS, check_inactive, locked_state, plan_rows
from odradek.client.admin.core.group_description import STREAMS

if TYPE_CHECKING:
    from odradek.cli.streams.rebuild_steps import RebuildPlan
    from odradek.client.admin.admin_client import AdminClient
    from odradek.streams import Streams
    from odradek.streams.runtime.clients import Clients

_PROGRESS_INTERVAL_S: Final = 5.0


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_program_arguments(parser)
    add_missing_input_argument(parser)
    parser.add_argument("--no-run", action="store_true", help="only delete and rewind; the next start computes the state")
    parser.add_argument("--internal-topic", action="append", default=[], metavar="TOPIC", help="also delete this topic; can be repeated")
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    app = load_application(options)
    clients = application_clients(app, options)
    return change(options, lambda admin: _rebuild(admin, options, app, clients))


async def _rebuild(admin: AdminClient, options: argparse.Namespace, app: Streams, clients: Clients) -> Report:
    from odradek.cli.streams.rebuild_steps import Rebuild
    from odradek.streams.runtime.state.state_directory import application_directory

    await check_inactive(admin, app.application_id, "rebuild")
    rebuild = Rebuild(app.topology(), clients, admin)
    with ExitStack() as locks:
        state = locked_state(application_directory(clients.settings), locks, "rebuild")
        plan = await rebuild.plan(options.internal_topic)
        require_accepted(plan.missing_input, options, f"rebuild {app.application_id}", "undo the edit")
        rows: list[Row] = plan_rows(plan.starts, plan.topics.deleted, state)
        rows += [{"action": "write again to", "name": name, "partition": None, "offset": None} for name in plan.outputs]
        report = Report(lines_of(options.output, PLAN_COLUMNS, rows), notes=_notes(app, plan))
        if options.dry_run:
            report.notes.append("dry run: nothing was changed")
            return report
        if not options.yes:
            print("\n".join([*lines_of(TABLE, PLAN_COLUMNS, rows), *report.notes]), file=sys.stderr)
        if not is_wanted(options, f"Rebuild {app.application_id} on {options.bootstrap}? Its present state cannot be recovered."):
            return not_wanted()

        def clear_local_state() -> None:
            for directory in state:
                directory.clear()

        # The prompt may have waited for a long time.
        group_type = await check_inactive(admin, app.application_id, "rebuild")
        await rebuild.delete_state(plan, clear_local_state, deletes_group=group_type == STREAMS)
    if options.no_run or not plan.starts:
        report.notes.append("the state was deleted; start the application to compute it")
        return report
    print("computing the state; if you interrupt this, start the application to continue, or repeat the rebuild", file=sys.stderr)
    try:
        await rebuild.compute(plan, app.start(), _progress_printer())
    except OdradekError as error:
        help_line = "correct the program, and repeat the rebuild"
        report.failures.append(CommandFailed(f"the state was deleted, but computing it failed: {error}", help_line=help_line))
        report.done_count = 1
        return report
    report.notes.append(f"rebuilt the state of {app.application_id}; you can now start it")
    return report


def _notes(app: Streams, plan: RebuildPlan) -> list[str]:
    notes = [f"kept {name}: {why}" for name, why in plan.topics.kept.items()]
    notes += [f"warning: {reason}" for reason in plan.missing_input]
    notes.append("output topics keep their records and get all results again, and the program's side effects are repeated")
    topology = app.topology()
    if any(not spec.logging and not spec.in_memory and name not in topology.global_stores for name, spec in topology.stores.items()):
        notes.append("a store has no changelog, so delete the application's directory in state.dir on every other machine")
    return notes


def _progress_printer() -> Callable[[int, int], None]:
    printed_s = time.monotonic()

    def show(done: int, total: int) -> None:
        nonlocal printed_s
        if done == total or time.monotonic() > printed_s + _PROGRESS_INTERVAL_S:
            printed_s = time.monotonic()
            print(f"processed {done} of {total} input offsets", file=sys.stderr)

    return show
