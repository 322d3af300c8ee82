"""`odradek connect dlq retry`: sends the selected DLQ records through the connector again. Exits with 3 if some fail again."""

from __future__ import annotations

import argparse
import sys

from odradek.cli.common.confirmation import confirm
from odradek.cli.connect.client import ConnectClient
from odradek.cli.connect.dlq_selection import LETTERS, add_letter_change_arguments, chosen_letters, counted
from odradek.cli.output.report import Report
from odradek.cli.problems import CommandFailed


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_letter_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    client = ConnectClient(options)
    ids = [one["id"] for one in chosen_letters(options, client)]
    if options.dry_run:
        return Report([f"would send {counted(len(ids))} through {options.connector} again: {', '.join(ids)}"]).show()
    confirm(options, f"send {counted(len(ids))} through {options.connector} again?")
    report = Report()
    while ids:
        try:
            done = client.ask("POST", "connectors", options.connector, LETTERS, "retry", body={"ids": ids})
        except CommandFailed as failure:
            report.failures.append(failure)
            break
        report.done_count += done["written"]
        report.failures += [CommandFailed(f"record {one} failed again: {reason}") for one, reason in done["failed"].items()]
        # With a slow target, one request retries only some of the records.
        ids = done["untried"]
        if ids:
            print(f"{counted(report.done_count)} written, {len(ids)} remaining", file=sys.stderr)
    report.lines.append(f"{counted(report.done_count)} written")
    return report.show()
