"""`odradek connect status`: shows each task's state, worker and failure reason. Exits with 1 if the connector or a task has failed."""

from __future__ import annotations

import argparse
import shlex
from typing import Any

from odradek.base.units import bytes_text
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
    client = ConnectClient(options)
    status = client.ask("GET", "connectors", options.connector, "status")
    parts = [("connector", status["connector"]), *((one["id"], one) for one in status["tasks"])]
    slot = _slot(client, options.connector) if status.get("type") == "source" else {}
    report = listing(options.output, COLUMNS, [_row(task, one) for task, one in parts], none="", dispensable=("worker",))
    # The table has only the start of a running task's warnings.
    notices = [line for _, part in parts if part["state"] != "FAILED" for line in part.get("trace", "").splitlines()]
    warnings = [*slot.get("warnings", ()), *(notices if slot else ())]
    report.notes += [*_slot_lines(slot), *(f"warning: {warning}" for warning in dict.fromkeys(warnings))]
    if options.trace:
        report.lines += [line for _, one in parts if one.get("trace") for line in ("", *one["trace"].rstrip().split("\n"))]
    if not status["tasks"] and status["connector"]["state"] == "RUNNING":
        report.notes.append("no tasks yet: they are being assigned, or the connector has nothing to do")
    failed = [one for _, one in parts if one["state"] == "FAILED"]
    if failed:
        what = f"{len(failed)} of {len(parts)} parts of {options.connector} {'have' if len(failed) > 1 else 'has'} failed"
        report.failures.append(CommandFailed(what, help_line=f"odradek connect restart {shlex.quote(options.connector)} --failed"))
    return report.show()


def _slot(client: ConnectClient, connector: str) -> dict[str, Any]:
    """Empty for a connector without a replication slot, and for a worker without the route."""
    try:
        return dict(client.ask("GET", "connectors", connector, "slot"))
    except CommandFailed:
        return {}


def _slot_lines(slot: dict[str, Any]) -> list[str]:
    if not slot:
        return []
    if "problem" in slot:
        return [f"warning: the replication slot cannot be checked: {slot['problem']}"]
    if slot["state"] in ("missing", "lost"):
        return [f"the replication slot {slot['slot']} is {slot['state']}, and holds no WAL"]
    limit = "no limit" if slot["wal_bytes_max"] is None else bytes_text(slot["wal_bytes_max"])
    held = f"holds {bytes_text(slot['wal_bytes'])} of WAL (max_slot_wal_keep_size: {limit})"
    return [f"the replication slot {slot['slot']} is {slot['state']}, and {held}"]


def _row(task: object, one: dict[str, Any]) -> dict[str, object]:
    return {
        "task": str(task),
        "state": one["state"],
        "worker": one["worker_id"],
        "reason": (one.get("trace") or "").partition("\n")[0] or None,
    }
