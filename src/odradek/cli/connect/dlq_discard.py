"""`odradek connect dlq discard`: marks DLQ records as no longer needed. They stay in the topic until retention deletes them."""

from __future__ import annotations

import argparse

from odradek.cli.common.confirmation import confirm
from odradek.cli.connect.client import ConnectClient
from odradek.cli.connect.dlq_selection import LETTERS, add_letter_change_arguments, chosen_letters, counted
from odradek.cli.output.report import Report


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_letter_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    client = ConnectClient(options)
    ids = [one["id"] for one in chosen_letters(options, client)]
    if options.dry_run:
        return Report([f"would discard {counted(len(ids))}: {', '.join(ids)}"]).show()
    confirm(options, f"discard {counted(len(ids))}?")
    done = client.ask("POST", "connectors", options.connector, LETTERS, "discard", body={"ids": ids})
    return Report([f"{counted(done['discarded'])} discarded"]).show()
