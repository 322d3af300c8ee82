"""`odradek apply`: shows the plan for a folder and, once it is confirmed, runs it.

Exit codes: 0 if the cluster matches, 1 for drift with `--check` or a rejected plan, 2 for an invalid folder, and 3 if only some changes
were made.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Sequence
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Final

from odradek.apply import Options, PartlyApplied, PlanResult, apply, plan
from odradek.apply.json_schema import folder_schema
from odradek.cli.apply.target import add_connection_arguments, chosen_target
from odradek.cli.cluster.replica_moves import byte_rate
from odradek.cli.common.assignments import add_variable_arguments, parse_assignments
from odradek.cli.common.cluster_command import add_change_arguments, is_wanted
from odradek.cli.output.report import Report
from odradek.cli.output.status_line import status_line
from odradek.cli.output.table import JSON, json_lines
from odradek.cli.problems import CommandFailed, ExitCode

_NOT_VERIFIED: Final = "all changes were made, but not verified, because they affect your own access; run --check"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    source = parser.add_mutually_exclusive_group(required=True)
    source.add_argument("folder", type=Path, nargs="?", metavar="DIR", help="the definitions (docs/apply.md)")
    source.add_argument("--json-schema", action="store_true", help="print the JSON Schema of the YAML files, for editors")
    add_variable_arguments(parser)
    parser.add_argument("--check", action="store_true", help="change nothing, and exit with 1 if the cluster differs")
    parser.add_argument("--require-running", action="store_true", help="also fail if a connector or query does not run")
    parser.add_argument("--prune", action="store_true", help="delete what the folder lacks, within its prefixes")
    parser.add_argument("--allow-data-loss", action="store_true", help="allow changes that delete records")
    parser.add_argument("--allow-no-authorizer", action="store_true", help="skip the ACLs and owners if the cluster cannot enforce them")
    parser.add_argument("--reset-passwords", action="store_true", help="set the users' passwords without comparing them")
    parser.add_argument("--no-lock", action="store_true", help="do not wait for other runs, or make them wait")
    parser.add_argument("--throttle", type=byte_rate, metavar="RATE", help="limit the copying of new replicas, such as 50MB")
    add_change_arguments(parser)
    add_connection_arguments(parser)


def run(options: argparse.Namespace) -> int:
    if options.json_schema:
        return Report([json.dumps(folder_schema(), indent=2)]).show()
    if options.check or options.dry_run:
        result = plan(options.folder, chosen_target(options), _folder_options(options), progress=status_line())
        _show_plan(options.output, result)
        return ExitCode.REFUSED if options.check and not result.matches else ExitCode.DONE
    return _apply(options)


def _folder_options(options: argparse.Namespace) -> Options:
    return Options(
        variables=parse_assignments(options.var, option="--var"),
        variable_files=options.var_file,
        prune=options.prune,
        allow_data_loss=options.allow_data_loss,
        allow_no_authorizer=options.allow_no_authorizer,
        reset_passwords=options.reset_passwords,
        require_running=options.require_running,
        read_only=options.check,
        takes_lock=not options.no_lock,
        throttle=options.throttle,
    )


def _apply(options: argparse.Namespace) -> int:
    try:
        result = apply(
            options.folder,
            chosen_target(options),
            _folder_options(options),
            on_plan=partial(_show_plan, options.output),
            confirm=None if options.yes else partial(_confirm, options),
            progress=status_line(),
        )
    except PartlyApplied as error:
        raise CommandFailed(error.what, why=error.why, help_line=error.help_line, code=ExitCode.PARTLY_DONE) from error
    except KeyboardInterrupt as interrupt:
        for note in getattr(interrupt, "__notes__", ()):
            print(note, file=sys.stderr)
        raise
    notes = [f"note: {note}" for note in result.notes]
    if not result.is_verified:
        notes.append(_NOT_VERIFIED)
    elif result.plan.changes:
        notes.append("the cluster matches the folder")
    json_notes = list(result.notes) if result.is_verified else [*result.notes, _NOT_VERIFIED]
    lines = json_lines(_note_rows("note", json_notes)) if options.output == JSON else []
    return Report(lines, notes=notes).show()


def _show_plan(output: str, result: PlanResult) -> None:
    if output == JSON:
        changes = [asdict(change) for change in result.changes]
        lines = json_lines([*changes, *_note_rows("failure", result.failures), *_note_rows("note", result.notes)])
    else:
        lines = result.lines()
    Report(lines, notes=[f"note: {note}" for note in result.notes]).show()


def _note_rows(kind: str, notes: Sequence[str]) -> list[dict[str, object]]:
    """A note has the keys of a change too, so that a script can read every line in the same way."""
    return [
        {"action": "note", "kind": kind, "name": "", "details": [], "costs": [], "loses_records": False, "note": note} for note in notes
    ]


def _confirm(options: argparse.Namespace, _: PlanResult) -> bool:
    if not sys.stdin.isatty():
        what = "nothing was changed, because there is no terminal to confirm"
        raise CommandFailed(what, help_line="add --yes", code=ExitCode.WRONG_USAGE)
    return is_wanted(options, "Apply this plan?")
