"""`odradek connect status`: shows each task's state, worker and failure reason. Exits with 1 if the connector or a task has failed."""

from __future__ import annotations

import argparse
from typing import Any

from odradek.cli.connect.client import ConnectClient, add_worker_arguments
from odradek.cli.output.report import add_output_argument, listing
from odradek.cli.problems import CommandFailed

COLUMNS = ("task", "state", "worker", "reason")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("connector", metavar="CONNECTOR")
    parser.add_argument("--trace", action="store_true", help="show the full stack trace of failures")
    add_worker_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    status = ConnectClient(options).ask("GET", "connectors", options.connector, "status")
    parts = [("connector", status["connector"]), *((one["id"], one) for one in status["tasks"])]
    report = listing(options.output, COLUMNS, [_row(task, one) for task, one in parts], none="", dispensable=("worker",))
    if options.trace:
        report.lines += [line for _, one in parts if one.get("trace") for line in ("", *one["trace"].rstrip().split("\n"))]
    if not status["tasks"] and status["connector"]["state"] == "RUNNING":
        report.notes.append("no tasks yet: they are being assigned, or the connector has nothing to do")
    failed = [one for _, one in parts if one["state"] == "FAILED"]
    if failed:
        what = f"{len(failed)} of {len(parts)} parts of {options.connector} {'have' if len(failed) > 1 else 'has'} failed"
        report.failures.append(CommandFailed(what, help_line=f"odradek connect restart {options.connector} --failed"))
    return report.show()


def _row(task: object, one: dict[str, Any]) -> dict[str, object]:
    return {
        "task": str(task),
        "state": one["state"],
        "worker": one["worker_id"],
        "reason": (one.get("trace") or "").partition("\n")[0] or None,
    }
