"""`odradek connect create`: connectors from files, as often as one likes."""

from __future__ import annotations

import argparse
from pathlib import Path

from odradek.cli.connect.client import ConnectClient, add_worker_arguments
from odradek.cli.connect.connector_file import read_connector_file
from odradek.cli.output.report import Report
from odradek.cli.problems import CommandFailed


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "files", nargs="+", type=Path, metavar="FILE", help="JSON or properties; without a name in it the file's own counts"
    )
    add_worker_arguments(parser)


def run(options: argparse.Namespace) -> int:
    client, report = ConnectClient(options), Report()
    for path in options.files:
        try:
            file = read_connector_file(path)
            # A worker would refuse it as well, and in fewer words.
            _ = file.connector_class
            is_new = file.name not in client.ask("GET", "connectors")
            client.ask("PUT", "connectors", file.name, "config", body={**file.config, "name": file.name})
        except CommandFailed as failure:
            report.failures.append(
                CommandFailed(f"{path}: {failure.what}", why=failure.why, help_line=failure.help_line, code=failure.code)
            )
            continue
        report.done_count += 1
        report.lines.append(f"{'created' if is_new else 'changed'} {file.name}")
    return report.show()
