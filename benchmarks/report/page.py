"""Writes measured tables into the docs. Each goes between `<!-- NAME -->` and `<!-- end -->`; the text around them is written by hand."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from benchmarks.report.comparison import Report
from benchmarks.report.table import median_text

# The title, row and metric of each line of the README's table.
HEADLINES: Final = (
    ("Start until the first record is acknowledged, s", "start", "first acknowledged record"),
    ("Memory of an idle node, MiB", "idle", "memory"),
    ("Produce in batches of 16 KiB, MB/s", "produce-16k", "throughput"),
    ("Produce with librdkafka, which is the bottleneck, thousand records/s", "librdkafka-produce", "records"),
    ("Fetch 1 MiB per request, MB/s", "fetch-1m", "throughput"),
    ("Three nodes: librdkafka's pause when a leader is killed, s", "cluster-failover", "longest pause"),
)


def with_sections(page: str, sections: Mapping[str, str]) -> str:
    """Return `page` with the marked sections replaced.

    Raises:
        ValueError: the page does not have exactly one section of each name.
    """
    for name, text in sections.items():
        marker = f"<!-- {name} -->\n"
        if page.count(marker) != 1:
            raise ValueError(f"the page has {page.count(marker)} sections named {name!r} instead of one")
        before, _, rest = page.partition(marker)
        page = f"{before}{marker}\n{text.strip()}\n\n{rest[rest.index('<!-- end -->') :]}"
    return page


def headlines(reports: Sequence[Report]) -> str:
    """The README's table of medians."""
    rows = {row.row: (report, row) for report in reports for row in report.rows}
    lines = ["| | Odradek | Apache Kafka | Ratio |", "|---|--:|--:|--:|"]
    for title, row_name, metric_name in HEADLINES:
        report, row = rows[row_name]
        metric = next(metric for metric in row.metrics if metric.name == metric_name)
        ours, theirs = report.measured, report.against[0]
        columns = [row.runs_of(ours, metric), row.runs_of(theirs, metric), row.ratios_of(ours, theirs, metric)]
        lines.append(f"| {title} | {' | '.join(map(median_text, columns))} |")
    return "\n".join(lines)
