"""`odradek connect status`: shows each task's state, worker and failure reason. Exits with 1 if the connector or a task has failed."""

from __future__ import annotations

import argparse
import shlex
from typing import Any

from odradek.base.units import bytes_text
from odradek.cli.connect.client import ConnectClient, add_worker_arguments, source_details
from odradek.cli.output.report import add_output_argument, listing
from odradek.cli.output.table import TABLE
from odradek.cli.problems import CommandFailed

COLUMNS = ("task", "state", "worker", "reason")
# The worker reads the tables' state from Kafka, and the status is needed most while Kafka is unavailable.
TABLES_TIMEOUT_S = 10.0


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("connector", metavar="CONNECTOR")
    parser.add_argument("--trace", action="store_true", help="show the full stack trace of failures")
    add_worker_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    client = ConnectClient(options)
    status = client.ask("GET", "connectors", options.connector, "status")
    parts = [("connector", status["connector"]), *((one["id"], one) for one in status["tasks"])]
    is_source = status.get("type") == "source"
    slot = source_details(client, options.connector, "slot") if is_source else {}
    rows = [_row(task, part) for task, part in parts]
    report = listing(options.output, COLUMNS, rows, none="", dispensable=("worker",))
    # The table has only the start of a running task's warnings.
    notices = [line for _, part in parts if part["state"] != "FAILED" for line in part.get("trace", "").splitlines()]
    warnings = [*slot.get("warnings", ()), *(notices if slot else ())]
    if is_source:
        warnings += _moved_rows_warnings(client, options.connector)
    report.notes += [*_slot_lines(slot), *(f"warning: {warning}" for warning in dict.fromkeys(warnings))]
    if options.trace:
        report.lines += [line for _, one in parts if one.get("trace") for line in ("", *one["trace"].rstrip().split("\n"))]
    elif options.output == TABLE:
        # The table shortens a long reason, which ends with its remedy.
        reasons = [str(row["reason"]) for row in rows if row["reason"] and row["reason"] not in warnings]
        shown = "\n".join(report.lines)
        report.lines += [line for reason in dict.fromkeys(reasons) if reason not in shown for line in ("", reason)]
    if not status["tasks"] and status["connector"]["state"] == "RUNNING":
        report.notes.append("no tasks yet: they are being assigned, or the connector has nothing to do")
    failed = [one for _, one in parts if one["state"] == "FAILED"]
    if failed:
        what = f"{len(failed)} of {len(parts)} parts of {options.connector} {'have' if len(failed) > 1 else 'has'} failed"
        report.failures.append(CommandFailed(what, help_line=f"odradek connect restart {shlex.quote(options.connector)} --failed"))
    return report.show()


def _moved_rows_warnings(client: ConnectClient, connector: str) -> list[str]:
    client.timeout_s = TABLES_TIMEOUT_S
    tables = source_details(client, connector, "tables").get("tables", ())
    return [
        f"a repair may have moved rows of {table['table']} to other partitions. A consumer outside Odradek that lagged then can lose them. "
        f"Let it catch up, and run: odradek connect compare {shlex.join([connector, table['table']])} --repair --force"
        for table in tables
        if table.get("has_moved_rows")
    ]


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
