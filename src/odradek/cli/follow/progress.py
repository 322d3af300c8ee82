"""What `odradek follow` prints about a source, from the JSON of DESCRIBE SOURCE."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from typing import Any, Final

from odradek.base.units import duration_text
from odradek.cli.output.report import Report, listing
from odradek.cli.problems import CommandFailed

_WORKING: Final = ("STARTING", "SNAPSHOTTING", "RUNNING")
_SETTLED: Final = ("READY", "BLOCKED")


def is_settled(source: Mapping[str, Any]) -> bool:
    """Whether waiting would change nothing."""
    if source["state"] not in _WORKING:
        return True
    return source["state"] == "RUNNING" and all(table["state"] in _SETTLED for table in source["tables"])


def progress_text(source: Mapping[str, Any]) -> str:
    tables = source["tables"]
    ready_count = sum(table["state"] == "READY" for table in tables)
    row_count = sum(table["rows"] for table in tables)
    parts = [f"snapshot: {ready_count} of {len(tables)} tables, {row_count:,} rows"]
    if source["snapshotPercent"]:
        parts.append(f"about {source['snapshotPercent']}%")
    if seconds_left := source.get("snapshotSecondsLeft"):
        parts.append(f"{duration_text(seconds_left * 1_000)} left")
    if source["problem"]:
        parts.append(source["problem"].splitlines()[0])
    return "; ".join(parts)


def source_report(source: Mapping[str, Any], warnings: Sequence[str], output: str) -> Report:
    """A table that cannot be read is a failure, so the exit code is 0 only if the whole source works."""
    name = source["name"].lower()
    rows = [{"table": _sql_name(table["name"]), "state": table["state"], "topic": table["topic"]} for table in source["tables"]]
    report = listing(output, ("table", "state", "topic"), rows, none="the database has no tables yet; new ones will be followed")
    report.notes += [f"warning: {warning}" for warning in warnings]
    if source["state"] not in _WORKING:
        what = f"the source {name} is {source['state']}"
        report.failures.append(CommandFailed(what, why=source["problem"] or "", help_line=f"odradek connect status {source['connector']}"))
        return report
    for table in source["tables"]:
        if table["state"] == "BLOCKED":
            report.failures.append(CommandFailed(f"{table['upstream']} cannot be read", why=table["problem"] or ""))
        else:
            report.done_count += 1
    ready = [table["name"] for table in source["tables"] if table["state"] == "READY"]
    if ready:
        report.notes.append(f"try: {_query_command(ready[0])}")
    return report


def describe_command(source: str) -> str:
    from odradek.sql.language.syntax.sql_names import sql_name

    return shlex.join(["odradek", "sql", "-e", f"DESCRIBE SOURCE {sql_name(source.upper())}"])


def _query_command(table: str) -> str:
    from odradek.sql.language.syntax.sql_names import sql_relation

    return shlex.join(["odradek", "sql", "-e", f"SELECT * FROM {sql_relation(table)} LIMIT 10"])


def _sql_name(name: str) -> str:
    return name.lower() if name.isupper() else name
