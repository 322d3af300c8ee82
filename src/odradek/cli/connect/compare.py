"""`odradek connect compare`: lists the keys in which a CDC connector's topics differ from their tables. Exits with 1 if any do.

For the connector of a CREATE SINK, it does what `odradek sink compare` and `odradek sink repair` do.
"""

from __future__ import annotations

import argparse
import shlex
import sys
import time
from collections.abc import Sequence
from typing import Any, Final

from odradek.changes.copy_config import COPY_ID
from odradek.cli.common.cluster_command import add_change_arguments
from odradek.cli.common.confirmation import confirm
from odradek.cli.connect.client import ConnectClient, add_worker_arguments, running_trace
from odradek.cli.output.report import Report, add_output_argument, listing
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.sink import jobs

COLUMNS: Final = ("table", "key", "difference", "partition", "offset")
_KINDS: Final = ("missing", "extra", "different")
_PAUSE_S: Final = 0.3


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("connector", metavar="CONNECTOR")
    parser.add_argument("tables", nargs="*", metavar="TABLE", help="as SCHEMA.TABLE; default: all captured tables")
    parser.add_argument("--repair", action="store_true", help="repair the topics that differ, and compare them again")
    parser.add_argument("--force", action="store_true", help="with --repair, also write the rows of equal topics again")
    add_change_arguments(parser)
    add_worker_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    if options.force and not options.repair:
        raise CommandFailed("--force needs --repair", code=ExitCode.WRONG_USAGE)
    client, name = ConnectClient(options), options.connector
    if COPY_ID in (client.find("connectors", name, "config") or {}):
        if options.force:
            raise CommandFailed("--force is only for a CDC source", help_line="omit it", code=ExitCode.WRONG_USAGE)
        return (jobs.repair if options.repair else jobs.compare)(client, name, options).show()
    tables = _compare(client, name, options.tables)
    keys = [{"table": one["table"], **key} for one in tables for key in one["comparison"]["keys"]]
    report = listing(options.output, COLUMNS, keys, none="no differences were found", dispensable=("offset", "partition"))
    report.notes += _summaries(tables)
    differing = [one["table"] for one in tables if _count(one) or options.force]
    if differing and options.repair and options.dry_run:
        report.notes.append(f"the topics of {', '.join(differing)} would be repaired")
    elif differing and options.repair:
        report.show()
        confirm(options, f"delete the extra keys, and write all rows of {', '.join(differing)} again?")
        _request(client, name, "repair", differing)
        repaired = _compare(client, name, differing)
        tables, report = [*(one for one in tables if one["table"] not in differing), *repaired], Report(notes=_summaries(repaired))
    report.failures += [failure for one in tables if (failure := _failure(name, one))]
    return report.show()


def _compare(client: ConnectClient, name: str, tables: Sequence[str]) -> list[Any]:
    if compared := [one for one in _request(client, name, "compare", tables) if one["comparison"]]:
        return compared
    raise CommandFailed(f"{name} captures no table whose topic you may see", help_line=f"odradek connect describe {shlex.quote(name)}")


def _request(client: ConnectClient, name: str, action: str, tables: Sequence[str]) -> Any:
    """Wait for the task's answer, and return the tables."""
    request_id, shown = client.ask("POST", "connectors", name, "tables", action, body={"tables": tables})["id"], ""
    while True:
        found = client.ask("GET", "connectors", name, "tables")
        answer = found[action] or {}
        if answer.get("id") != request_id:
            raise CommandFailed(f"another request to {action} has replaced this one", help_line="run the command again")
        if answer.get("problem"):
            raise CommandFailed(f"{name} cannot {action} its tables", why=answer["problem"])
        if answer["state"] == "done":
            return found["tables"]
        trace = running_trace(client, name)
        if (progress := _progress(found["tables"], answer) or trace) not in ("", shown):
            print(shown := progress, file=sys.stderr)
        time.sleep(_PAUSE_S)


def _progress(tables: Sequence[Any], answer: Any) -> str:
    for one in tables:
        if one["state"] in ("scanning", "deleting", "snapshotting"):
            return f"repairing {one['table']} ({one['state']}): {one['rows']:,} rows, {one['deletes']:,} deletes"
    return f"comparing {answer['table']}: {answer['rows']:,} rows" if "table" in answer else ""


def _count(table: Any) -> int:
    return sum(table["comparison"][kind] for kind in _KINDS)


def _summaries(tables: Sequence[Any]) -> list[str]:
    lines = []
    for table in tables:
        found = table["comparison"]
        counts = ", ".join(f"{found[kind]:,} {kind}" for kind in ("rows", *_KINDS))
        skipped = f"; {found['changed']:,} keys changed meanwhile and were skipped" if found["changed"] else ""
        listed = f"; the first {len(found['keys']):,} are listed" if len(found["keys"]) < _count(table) else ""
        if not found["problem"]:
            lines.append(f"{table['table']}: {counts}{listed}{skipped}")
    return lines


def _failure(name: str, table: Any) -> CommandFailed | None:
    if problem := table["comparison"]["problem"]:
        return CommandFailed(f"{table['table']} cannot be compared with its topic", why=problem)
    if not _count(table):
        return None
    remedy = None if table["problem"] else f"odradek connect compare {shlex.quote(name)} --repair"
    return CommandFailed(f"the topic {table['topic']} differs from {table['table']}", why=table["problem"], help_line=remedy)
