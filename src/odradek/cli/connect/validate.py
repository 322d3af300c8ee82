"""`odradek connect validate`: reports all validation errors of a connector configuration. Exits with 1 if there are any."""

from __future__ import annotations

import argparse
from pathlib import Path

from odradek.cli.connect.client import ConnectClient, add_worker_arguments, warning_lines
from odradek.cli.connect.connector_file import read_connector_file
from odradek.cli.output.report import Report, add_output_argument
from odradek.cli.output.table import JSON, json_lines
from odradek.cli.problems import CommandFailed


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, metavar="FILE", help="JSON or properties")
    add_worker_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    file = read_connector_file(options.file)
    infos = ConnectClient(options).validate(file.connector_class, {"name": file.name, **file.config})
    found = [{"setting": one["value"]["name"], "problem": text} for one in infos["configs"] for text in one["value"]["errors"]]
    report = Report(notes=warning_lines(infos))
    if options.output == JSON:
        report.lines = json_lines(found)
    else:
        report.lines = [str(one["problem"]) for one in found] or [f"{file.name} is valid"]
    if found:
        report.failures.append(CommandFailed(f"{options.file} has {len(found)} problem{'s' if len(found) > 1 else ''}"))
    return report.show()
