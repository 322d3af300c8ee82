"""docs/performance.md, written from a report: how it was measured in a few lines, and one table with what limits each row."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Final

from benchmarks.disturbance import is_spoilt, most_stolen
from benchmarks.report.comparison import COMMIT, BoundResult, Origin, Report
from benchmarks.report.diagram import svg
from benchmarks.report.file import report_as_json, report_from_json
from benchmarks.report.table import markdown_table, result_counts

NAME: Final = "performance"

_METHOD: Final = """\
Both brokers run on one machine beside the load, one combined node each, with default settings; Apache Kafka has 1 GB of heap. Rows named
`cluster-` have three nodes each, and topics with three replicas. Each row is measured on one and right after it on the other, up to
{runs} times. **Only ratios are claims**: absolute figures of a shared machine move by half within minutes. A ratio is Odradek's figure
divided by the other's in the same run, as median (minimum–maximum): above 1 is better for throughput and rates, below 1 for time, CPU and
memory. A floor is met when every run meets it, a goal when the median does, by three digits of the ratio. CPU is the processor time of the
broker, kernel included; where a load has a pace, the clock of a request starts when it is due. A measurement during which the host of
the machine took processors away is made again, on either broker. Commits of our own load are timed on both in turns of two seconds.

| Command | |
|---|---|
| `make benchmark` | repeats the table (C compiler, Java 17, Maven) |
| `python -m benchmarks.clusters`, `python -m benchmarks.encrypted` | repeat its rows of clusters, and those over TLS |
| `python -m benchmarks.compare --rows ROW` | repeats a row |
| `python -m benchmarks.compare --from docs/{name}.json` | prints all figures, also those without a floor |

[benchmarks/README.md](../benchmarks/README.md) says more of the method.
"""


def document(report: Report) -> str:
    """The whole page."""
    parts = ["# Performance beside Apache Kafka\n", _made_with(report), _METHOD.format(runs=report.runs, name=NAME)]
    for against in report.against:
        parts.append(f"## Against {against}\n\n{_summary(report, against)}{_spoilt(report)}\n")
        parts.append(markdown_table(report, against))
        if against == report.against[0]:
            parts.append(f"![how many times better]({NAME}.svg)\n")
    parts += [report.clients, report.connect, report.command_line, _not_measured(report)]
    return "\n".join(part for part in parts if part)


def _made_with(report: Report) -> str:
    versions = ", ".join(f"{name} {version}" for name, version in report.versions.items() if name != COMMIT)
    return (
        f"{versions}.\n\n{_origins(report)}\n"
        f"`python -m benchmarks.compare --write-docs` writes this page, and [{NAME}.json]({NAME}.json) with every run.\n"
    )


def _origins(report: Report) -> str:
    """Which rows were measured when and where; those that most of them share are not listed."""
    names_by_origin: dict[Origin, list[str]] = {}
    for row in report.rows:
        names_by_origin.setdefault(report.origin_of(row), []).append(f"`{row.row}`")
    rows_by_origin = {origin: ", ".join(names) for origin, names in names_by_origin.items()}
    if rows_by_origin:
        usual = max(names_by_origin, key=lambda origin: len(names_by_origin[origin]))
        del rows_by_origin[usual]
        rows_by_origin[usual] = "all others" if rows_by_origin else "all"
    lines = ["| Rows | Measured on | Commit | Machine |", "|---|---|---|---|"]
    lines += [f"| {rows} | {origin.date} | {origin.commit} | {origin.machine} |" for origin, rows in rows_by_origin.items()]
    return "\n".join([*lines, ""])


def _summary(report: Report, against: str) -> str:
    counts = result_counts(report, against)
    return (
        f"Of {sum(counts.values())} figures with a floor {counts[BoundResult.GOAL]} meet the goal, "
        f"{counts[BoundResult.FLOOR]} more the floor, "
        f"{counts[BoundResult.BELOW]} are below it and {counts[BoundResult.UNKNOWN]} were not compared."
    )


def _spoilt(report: Report) -> str:
    rows = [f"`{row.row}` ({most_stolen(row):.1f} %)" for row in report.rows if is_spoilt(row)]
    return f"\nThe host took too much of the time from a measurement of {', '.join(rows)}: take these with care." if rows else ""


def _not_measured(report: Report) -> str:
    lines = [f"- {row.title}: {failure}" for row in report.rows for failure in row.failures]
    return "\n".join(["Not measured:\n", *lines, ""]) if lines else ""


def write_document(report: Report, directory: Path) -> None:
    """The page, its diagram and the figures behind it."""
    directory.mkdir(parents=True, exist_ok=True)
    stored = directory / f"{NAME}.json"
    if stored.exists():
        # Other commands measure clients and the command line; what they have written stays.
        before = report_from_json(stored.read_text())
        report = replace(
            report,
            clients=report.clients or before.clients,
            connect=report.connect or before.connect,
            command_line=report.command_line or before.command_line,
        )
    (directory / f"{NAME}.md").write_text(document(report))
    (directory / f"{NAME}.json").write_text(report_as_json(report))
    if report.against:
        (directory / f"{NAME}.svg").write_text(svg(report, report.against[0]))
