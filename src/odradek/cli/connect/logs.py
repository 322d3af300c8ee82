"""`odradek connect logs`: the last lines that the worker has logged for a connector."""

from __future__ import annotations

import argparse
import json

from odradek.cli.connect.client import ConnectClient, add_worker_arguments
from odradek.cli.output.report import Report, add_output_argument
from odradek.cli.output.table import JSON


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("connector", metavar="CONNECTOR")
    add_worker_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    lines = ConnectClient(options).ask("GET", "connectors", options.connector, "logs")
    has_several = len({one.get("worker_id") for one in lines}) > 1
    report = Report()
    for one in lines:
        worker = f"{one['worker_id']}  " if has_several else ""
        report.lines.append(json.dumps(one, ensure_ascii=False) if options.output == JSON else f"{worker}{one['line']}")
    if not lines:
        report.notes.append(f"none: {options.connector} has logged no warnings; start workers with --log-level INFO for more")
    return report.show()
