"""The headlines of the README: some lines of the performance page in words for a visitor, written again whenever the page is."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

from benchmarks.report.comparison import Report
from benchmarks.report.table import median_text

# What a line is called, its row and the metric of it.
_HEADLINES: Final = (
    ("Start until the first record is acknowledged, s", "start", "first acknowledged record"),
    ("Memory of an idle node, MiB", "idle", "memory"),
    ("Produce in batches of 16 KiB, MB/s", "produce-16k", "throughput"),
    ("Produce one record a request, k/s", "produce-single", "requests"),
    ("Three nodes, three replicas: produce in batches of 16 KiB, MB/s", "cluster-produce-16k", "throughput"),
)
_TABLE: Final = re.compile(r"^\| \| Odradek \| Apache Kafka \| Ratio \|\n(?:\|.*\n)+", re.MULTILINE)


def headlines(report: Report) -> str:
    """The table as it stands in the README; medians only.

    Raises:
        ValueError: the report lacks one of the lines.
    """
    lines = ["| | Odradek | Apache Kafka | Ratio |", "|---|---|---|---|"]
    rows = {row.row: row for row in report.rows}
    other = report.against[0]
    for title, name, metric_name in _HEADLINES:
        metric = next((metric for metric in rows[name].metrics if metric.name == metric_name), None) if name in rows else None
        if metric is None:
            raise ValueError(f"the report has no '{metric_name}' of {name}, which the README shows")
        columns = [rows[name].runs_of(report.measured, metric), rows[name].runs_of(other, metric)]
        columns.append(rows[name].ratios_of(report.measured, other, metric))
        lines.append(f"| {title} | {' | '.join(map(median_text, columns))} |")
    return "\n".join([*lines, ""])


def write_headlines(report: Report, readme: Path) -> None:
    """Put the figures of the report into the README.

    Raises:
        ValueError: the report lacks a headline, or the README its table.
    """
    text, count = _TABLE.subn(lambda _: headlines(report), readme.read_text())
    if count != 1:
        raise ValueError(f"{readme} has {count} tables of headlines instead of one")
    readme.write_text(text)
