"""Selects DLQ records for a command: by ID, by reason, or all."""

from __future__ import annotations

import argparse
import shlex
from typing import Any, Final

from odradek.cli.common.cluster_command import add_change_arguments
from odradek.cli.connect.client import ConnectClient, add_worker_arguments
from odradek.cli.problems import CommandFailed, ExitCode

Letter = dict[str, Any]
# The former name of the `/dlq` route, which the workers of earlier releases serve too.
LETTERS: Final = "letters"


def add_letter_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("connector", metavar="CONNECTOR")
    parser.add_argument("letters", nargs="*", metavar="ID", help="DLQ records as PARTITION:OFFSET, such as 0:5")
    parser.add_argument(
        "--kind", action="append", default=[], metavar="KIND", help="all records that failed for one reason, as printed by `dlq list`"
    )


def add_letter_change_arguments(parser: argparse.ArgumentParser) -> None:
    add_letter_arguments(parser)
    parser.add_argument("--all", action="store_true", help="all DLQ records of the connector")
    add_change_arguments(parser)
    add_worker_arguments(parser)


def waiting_letters(client: ConnectClient, connector: str) -> list[Letter]:
    """Return the DLQ records that have been neither retried successfully nor discarded."""
    found: list[Letter] = client.ask("GET", "connectors", connector, LETTERS)
    return found


def chosen_letters(options: argparse.Namespace, client: ConnectClient) -> list[Letter]:
    """Return the selected DLQ records. Raises CommandFailed if the selection is empty or names an unknown record."""
    if not options.letters and not options.kind and not options.all:
        raise CommandFailed("no records are selected", help_line="specify IDs (0:5), --kind or --all", code=ExitCode.WRONG_USAGE)
    waiting = waiting_letters(client, options.connector)
    known = {one["id"] for one in waiting} | {one["kind"] for one in waiting}
    missing = [one for one in (*options.letters, *options.kind) if one not in known]
    if missing:
        raise CommandFailed(
            f"{options.connector} has no DLQ record {missing[0]}", help_line=f"odradek connect dlq show {shlex.quote(options.connector)}"
        )
    return [one for one in waiting if options.all or one["id"] in options.letters or one["kind"] in options.kind]


def counted(letters: int) -> str:
    return f"{letters} record{'' if letters == 1 else 's'}"
