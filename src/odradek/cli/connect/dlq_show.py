"""`odradek connect dlq show`: prints a connector's DLQ records, each with its failure reason."""

from __future__ import annotations

import argparse

from odradek.cli.connect.client import ConnectClient, add_worker_arguments
from odradek.cli.connect.dlq_selection import add_letter_arguments, chosen_letters
from odradek.cli.output.report import add_output_argument, listing
from odradek.cli.output.table import JSON

COLUMNS = ("id", "from", "key", "value", "reason")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_letter_arguments(parser)
    add_worker_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    options.all = not options.letters and not options.kind
    letters = chosen_letters(options, ConnectClient(options))
    rows = [
        {
            "id": one["id"],
            "from": one["topic"]
            if None in (one["topic"], one["partition"], one["offset"])
            else f"{one['topic']}-{one['partition']}@{one['offset']}",
            "key": one["key"],
            "value": one["value"],
            "reason": one["reason"],
        }
        for one in letters
    ]
    report = listing(
        options.output, COLUMNS, letters if options.output == JSON else rows, none=f"{options.connector} has no records in its DLQ"
    )
    unclear = [one["id"] for one in letters if one["being_tried"]]
    if unclear:
        report.notes.append(
            f"a worker stopped while retrying {', '.join(unclear)}: check whether they were delivered before you retry them"
        )
    return report.show()
