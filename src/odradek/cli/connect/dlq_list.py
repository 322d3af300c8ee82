"""`odradek connect dlq list`: counts a connector's DLQ records by failure reason."""

from __future__ import annotations

import argparse
from collections import defaultdict

from odradek.cli.connect.client import ConnectClient, add_worker_arguments
from odradek.cli.connect.dlq_selection import Letter, waiting_letters
from odradek.cli.output.report import add_output_argument, listing

COLUMNS = ("kind", "letters", "stage", "reason")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("connector", metavar="CONNECTOR")
    add_worker_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    by_kind: defaultdict[str, list[Letter]] = defaultdict(list)
    for letter in waiting_letters(ConnectClient(options), options.connector):
        by_kind[letter["kind"]].append(letter)
    rows = [
        {"kind": kind, "letters": len(found), "stage": found[0]["stage"], "reason": found[0]["reason"]}
        for kind, found in sorted(by_kind.items(), key=lambda one: -len(one[1]))
    ]
    return listing(options.output, COLUMNS, rows, none=f"{options.connector} has no records in its DLQ").show()
