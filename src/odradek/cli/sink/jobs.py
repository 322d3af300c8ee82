"""Requests a comparison or a repair from a sink's task, shows its progress, and reports its result. An interrupt cancels it."""

from __future__ import annotations

import argparse
import re
import shlex
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import msgspec

from odradek.changes.copy_status import UNREADABLE_TARGET, CopyStatus, JobKind, JobState, JobStatus, TableComparison
from odradek.cli.common.confirmation import confirm
from odradek.cli.connect.client import ConnectClient, add_worker_arguments, running_trace
from odradek.cli.output.report import Report, add_output_argument, listing
from odradek.cli.output.status_line import status_line
from odradek.cli.problems import CommandFailed

_COLUMNS: Final = ("table", "difference", "key")
_POLL_S: Final = 0.3
# Another worker may answer with the previous job for a moment.
_APPEARANCE_S_MAX: Final = 30.0


def add_sink_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("sink", metavar="SINK", help="its name in SQL, or that of its connector")
    parser.add_argument("tables", nargs="*", metavar="TABLE", help="for a sink of a whole source, as [SCHEMA.]TABLE; default: all")
    add_worker_arguments(parser)
    add_output_argument(parser)


def find_connector(client: ConnectClient, sink: str) -> str:
    """CREATE SINK names a connector [PREFIX-]NAME-sink-ID."""
    connectors: list[str] = client.ask("GET", "connectors")
    if sink in connectors:
        return sink
    pattern = re.compile(rf"(.+-)?{re.escape(sink.lower())}-sink-[0-9a-f]{{8}}")
    found = sorted(filter(pattern.fullmatch, connectors))
    if not found:
        raise CommandFailed(f"this Connect cluster has no sink named {sink}", help_line="odradek sql -e 'SHOW SINKS EXTENDED'")
    if len(found) > 1:
        raise CommandFailed(f"several sinks are named {sink}", help_line=f"name one of their connectors: {', '.join(found)}")
    return found[0]


def compare(client: ConnectClient, connector: str, options: argparse.Namespace) -> Report:
    tables = _run(client, connector, JobKind.VERIFY, options.tables)
    report = _report(tables, options.output, "compared")
    for table in tables:
        if not table.problem and _difference_count(table):
            remedy = shlex.join(["odradek", "sink", "repair", getattr(options, "sink", connector), *options.tables])
            report.failures.append(CommandFailed(f"the target differs from {table.relation}", help_line=remedy))
    return report


def repair(client: ConnectClient, connector: str, options: argparse.Namespace) -> Report:
    if options.dry_run:
        report = _report(_run(client, connector, JobKind.VERIFY, options.tables), options.output, "compared")
        report.notes.append("a repair would fix these differences; nothing was changed")
        return report
    confirm(options, _preview_repair(client, connector, options.tables))
    tables = _run(client, connector, JobKind.REPAIR, options.tables)
    report = _report(tables, options.output, "repaired")
    report.done_count = sum(not table.problem for table in tables)
    fixed_count = sum(_difference_count(table) for table in tables if not table.problem)
    report.notes.append(f"repaired {_rows(fixed_count)}")
    return report


def _preview_repair(client: ConnectClient, connector: str, names: Sequence[str]) -> str:
    """Print the rows that a repair would delete, and return the question for the user."""
    job = _run_job(client, connector, JobKind.VERIFY, names)
    if job.problem == UNREADABLE_TARGET:
        return f"send a truncate and all rows to the target of {connector}?"
    tables = _tables_of(job, connector)
    for table in tables:
        if table.extra:
            keys = [text.removeprefix("extra ") for text in table.keys if text.startswith("extra ")]
            lines = [
                f"{table.relation}: the repair deletes {_rows(table.extra)}; another program may have written {table.foreign:,}",
                *keys,
            ]
            if len(keys) < table.extra:
                lines.append(f"and {table.extra - len(keys):,} more")
            print("note: " + "\n  ".join(lines), file=sys.stderr)
    written_count = sum(table.missing + table.different for table in tables)
    return f"write {_rows(written_count)} to the target of {connector}, and delete {_rows(sum(table.extra for table in tables))}?"


def _rows(count: int) -> str:
    return f"{count:,} row{'s' * (count != 1)}"


def _difference_count(table: TableComparison) -> int:
    return table.missing + table.extra + table.different


def _report(tables: Sequence[TableComparison], output: str, participle: str) -> Report:
    rows = []
    for table in tables:
        for text in table.keys:
            difference, _, key = text.partition(" ")
            rows.append({"table": table.relation, "difference": difference, "key": key})
    report = listing(output, _COLUMNS, rows, none="no differences were found")
    if any(table.problem for table in tables):
        # The absence of differences then proves nothing.
        report.notes.clear()
    for table in tables:
        if table.problem:
            report.failures.append(CommandFailed(f"the copy of {table.relation} cannot be {participle}", why=table.problem))
            continue
        summary = f"{table.relation}: {table.rows:,} rows, {table.missing:,} missing, {table.extra:,} extra, {table.different:,} different"
        if len(table.keys) < _difference_count(table):
            summary += f"; the first {len(table.keys):,} are listed"
        if table.changed:
            summary += f"; skipped {table.changed:,} key{'s' * (table.changed != 1)} that changed meanwhile"
        report.notes.append(summary)
    return report


def _run(client: ConnectClient, connector: str, kind: JobKind, tables: Sequence[str]) -> Sequence[TableComparison]:
    return _tables_of(_run_job(client, connector, kind, tables), connector)


def _run_job(client: ConnectClient, connector: str, kind: JobKind, tables: Sequence[str]) -> JobStatus:
    job_id = client.ask("POST", "connectors", connector, "copy", kind.value, body={"tables": list(tables)})["id"]
    try:
        return _await_end(client, connector, job_id)
    except KeyboardInterrupt:
        with suppress(CommandFailed):
            latest = _status(client, connector).job
            if latest is None or latest.id == job_id:
                client.ask("POST", "connectors", connector, "copy", "cancel")
                print("note: the job was cancelled, and the sink continues", file=sys.stderr)
        raise


def _tables_of(job: JobStatus, connector: str) -> Sequence[TableComparison]:
    if job.state != JobState.DONE:
        noun = "comparison" if job.kind == JobKind.VERIFY else "repair"
        raise CommandFailed(f"the {noun} has ended in the state {job.state}", why=job.problem or None)
    if not job.tables:
        raise CommandFailed(f"{connector} copies no table whose topic you may see", help_line="odradek sql -e 'SHOW SINKS EXTENDED'")
    return job.tables


def _status(client: ConnectClient, connector: str) -> CopyStatus:
    return msgspec.convert(client.ask("GET", "connectors", connector, "copy"), CopyStatus)


def _await_end(client: ConnectClient, connector: str, job_id: str) -> JobStatus:
    line, has_appeared, started_s = status_line(), False, time.monotonic()
    try:
        while True:
            status = _status(client, connector)
            job = status.job
            if job is not None and job.id == job_id:
                if job.state not in (JobState.WAITING, JobState.RUNNING):
                    return job
                has_appeared = True
                line.show(_progress(job, running_trace(client, connector) or status.problem))
            elif has_appeared or time.monotonic() - started_s > _APPEARANCE_S_MAX:
                raise CommandFailed("another comparison or repair has replaced this one", help_line="run the command again")
            time.sleep(_POLL_S)
    finally:
        line.clear()


def _progress(job: JobStatus, problem: str) -> str:
    text = "waiting for the sink's task" if job.state == JobState.WAITING else f"{job.activity or job.kind}; {job.rows:,} rows in all"
    return f"{text}; {problem.splitlines()[0]}" if problem else text
