"""`odradek connect create`: creates or updates connectors from files. The command is idempotent."""

from __future__ import annotations

import argparse
from pathlib import Path

from odradek.cli.connect.client import ConnectClient, add_worker_arguments, warning_lines
from odradek.cli.connect.connector_file import read_connector_file
from odradek.cli.output.report import Report
from odradek.cli.problems import CommandFailed


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "files", nargs="+", type=Path, metavar="FILE", help="JSON or properties; the connector name defaults to the file name"
    )
    add_worker_arguments(parser)


def run(options: argparse.Namespace) -> int:
    client, report = ConnectClient(options), Report()
    for path in options.files:
        try:
            file = read_connector_file(path)
            config = {**file.config, "name": file.name}
            report.notes += [f"{path}: {line}" for line in warning_lines(client.validate(file.connector_class, config))]
            outcome = "created"
            if file.name in client.ask("GET", "connectors"):
                outcome = "unchanged" if client.ask("GET", "connectors", file.name, "config") == config else "changed"
            client.ask("PUT", "connectors", file.name, "config", body=config)
        except CommandFailed as failure:
            report.failures.append(
                CommandFailed(f"{path}: {failure.what}", why=failure.why, help_line=failure.help_line, code=failure.code)
            )
            continue
        report.done_count += 1
        report.lines.append(f"{outcome} {file.name}")
    return report.show()
