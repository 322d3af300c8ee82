"""A report as JSON, and back: figures that were measured once become a table, a chart or a page without a new measurement."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping
from dataclasses import asdict, replace
from typing import Any

from benchmarks.disturbance import is_spoilt, most_stolen
from benchmarks.report.comparison import Better, Metric, Origin, Report, RowResult


def report_as_json(report: Report) -> str:
    """Everything of `report`, and for whoever reads the file alone the ratios and what they say about the score."""
    return json.dumps(
        {
            "measured": report.measured,
            "against": list(report.against),
            "machine": report.machine,
            "date": report.date,
            "command": report.command,
            "runs": report.runs,
            "versions": dict(report.versions),
            "rows": [_row_as_data(report, row) for row in report.rows],
            "import_times_ms": [list(line) for line in report.import_times],
            "clients": report.clients,
            "connect": report.connect,
            "command_line": report.command_line,
        },
        indent=1,
    )


def _row_as_data(report: Report, row: RowResult) -> dict[str, object]:
    metrics = [
        {
            "name": metric.name,
            "unit": metric.unit,
            "better": metric.better.value,
            "floor": metric.floor,
            "goal": metric.goal,
            "ratios": {other: row.ratios_of(report.measured, other, metric) for other in report.against},
            "verdict": {other: row.result_of(report.measured, other, metric).value for other in report.against},
        }
        for metric in row.metrics
    ]
    figures = {name: [dict(run) for run in runs] for name, runs in row.figures.items()}
    data = {"row": row.row, "title": row.title, "load": row.load, "metrics": metrics, "figures": figures, "failures": row.failures}
    return {**data, "origin": None if row.origin is None else asdict(row.origin)}


def report_from_json(text: str) -> Report:
    """The report that `report_as_json` wrote.

    Raises:
        KeyError, ValueError: it is no such file.
    """
    data: Mapping[str, Any] = json.loads(text)
    return Report(
        measured=data["measured"],
        against=data["against"],
        machine=data["machine"],
        date=data["date"],
        command=data["command"],
        runs=data["runs"],
        versions=data["versions"],
        rows=[_row_from_data(row) for row in data["rows"]],
        import_times=[(name, milliseconds) for name, milliseconds in data["import_times_ms"]],
        clients=data.get("clients", ""),
        connect=data.get("connect", ""),
        command_line=data.get("command_line", ""),
    )


def with_rows_again(report: Report, later: Report) -> Report:
    """`report` with the rows that `later` has measured again instead of its own. The head is that of `later`; rows that stay say theirs.

    A row that the host has spoilt replaces only one that has lost more, whatever the figures of both; where it does not, that is said.
    """
    known = {row.row: most_stolen(row) for row in report.rows}
    again = {row.row: row for row in later.rows if not is_spoilt(row) or most_stolen(row) < known.get(row.row, 0.0)}
    for row in later.rows:
        if row.row in known and row.row not in again:
            print(f"{row.row} stays as it was: the host took {most_stolen(row):.1f} % of a later measurement", file=sys.stderr)
    rows = [again.get(row.row) or replace(row, origin=report.origin_of(row)) for row in report.rows]
    return replace(
        report,
        machine=later.machine,
        date=later.date,
        command=later.command,
        runs=max(report.runs, later.runs),
        versions={**report.versions, **later.versions},
        rows=rows + [row for row in later.rows if row.row not in known],
        import_times=later.import_times or report.import_times,
    )


def _row_from_data(data: Mapping[str, Any]) -> RowResult:
    metrics = [
        Metric(name=metric["name"], unit=metric["unit"], better=Better(metric["better"]), floor=metric["floor"], goal=metric["goal"])
        for metric in data["metrics"]
    ]
    origin = Origin(**data["origin"]) if data.get("origin") else None
    return RowResult(data["row"], data["title"], data["load"], metrics, data["figures"], data["failures"], origin)
