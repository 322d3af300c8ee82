"""`odradek connect create`: creates or updates connectors from files. The command is idempotent."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from odradek.cli.common.confirmation import confirm
from odradek.cli.connect.client import ConnectClient, add_worker_arguments, warning_lines
from odradek.cli.connect.connector_file import read_connector_file
from odradek.cli.output.report import Report
from odradek.cli.problems import CommandFailed, ExitCode


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "files", nargs="+", type=Path, metavar="FILE", help="JSON or properties; the connector name defaults to the file name"
    )
    parser.add_argument("--yes", action="store_true", help="let topic.repair compact existing topics without a confirmation")
    add_worker_arguments(parser)


def run(options: argparse.Namespace) -> int:
    client, report = ConnectClient(options), Report()
    for path in options.files:
        try:
            file = read_connector_file(path)
            config = {**file.config, "name": file.name}
            infos = client.validate(file.connector_class, config)
            for warning in infos.get("warnings", ()):
                if warning.get("needs_confirmation"):
                    _confirm(options, warning["message"])
            report.notes += [f"{path}: {line}" for line in warning_lines(infos)]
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


def _confirm(options: argparse.Namespace, warning: str) -> None:
    """Raises CommandFailed unless the user accepts the loss."""
    if not options.yes and not sys.stdin.isatty():
        what = "the connector needs confirmation, but there is no terminal"
        raise CommandFailed(what, why=warning, help_line="add --yes to accept this", code=ExitCode.WRONG_USAGE)
    confirm(options, f"{warning}. Continue?")
