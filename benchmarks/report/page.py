"""Writes measured tables into the docs. Each goes between `<!-- NAME -->` and `<!-- end -->`; the text around them is written by hand."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from benchmarks.report.comparison import Report
from benchmarks.report.table import markdown_table

# The title, row and metric of each candidate for the README's table.
HEADLINES: Final = (
    ("Start until the first record is acknowledged, s", "start", "first acknowledged record"),
    ("Memory of an idle node, MiB", "idle", "memory"),
    ("Capacity of one node with TLS and zstd, thousand records/s", "capacity", "records"),
    ("CPU for 10 MB/s with TLS, lz4, 100 partitions and two groups, % of a core", "wide", "CPU"),
    ("End-to-end p99 at 10 MB/s, ms", "wide", "end-to-end p99"),
    ("kafka-producer-perf-test, thousand records/s", "kafka-producer-perf", "records"),
    ("kafka-consumer-perf-test, thousand records/s", "kafka-consumer-perf", "records"),
    ("Produce 16 KiB batches from a load generator in C, MB/s", "produce-16k", "throughput"),
    ("Fetch 1 MiB per request with a load generator in C, MB/s", "fetch-1m", "throughput"),
    ("librdkafka's pause if a leader's process dies but its machine stays up, s", "cluster-failover", "longest pause"),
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


def with_result(page: str, section: str, report: Report, commit: str) -> str:
    """Return `page` with the only row of `report` in the table of `section`, and its date and machine in the table of runs."""
    (row,) = report.rows
    key = f"`{row.row}`"
    page = _with_lines(page, section, key, markdown_table(report, report.against[0]).splitlines()[2:])
    versions = ", ".join(f"{name} {report.versions[name]}" for name in ("Python", "Apache Kafka", "Java") if name in report.versions)
    return _with_lines(page, "runs", key, [f"| {key} | {report.date} | {commit} | {report.runs} | {report.machine}; {versions} |"])


def with_headlines(readme: str, page: str) -> str:
    """Return `readme` with the headlines of the performance page and their origins. A ratio whose range includes 1 is omitted."""
    lines = ["| | Odradek | Apache Kafka | Ratio | Better | Setup |", "|---|--:|--:|--:|---|--:|"]
    setups: dict[str, int] = {}
    for title, row, metric in HEADLINES:
        if f"(`{row}`) |" not in page:
            continue
        ours, theirs, ratio, better_is = _cells(page[page.index(f"(`{row}`) |") :], f"{metric}, ")
        median, *limits = re.findall(r"[\d.]+", ratio.replace(",", ""))
        if not limits or float(limits[0]) <= 1 <= float(limits[1]):
            continue
        _, commit, _, machine = _cells(page, f"`{row}` ")
        setup = setups.setdefault(f"{machine.partition(',')[0]} at commit {commit}", len(setups) + 1)
        winner = "Odradek" if (float(median) > 1) == (better_is == "higher") else "**Kafka**"
        lines.append(f"| {title} | {ours} | {theirs} | {median} | {winner} | {setup} |")
    origins = " ".join(f"Setup {number} is {setup}." for setup, number in setups.items())
    return with_sections(readme, {"headlines": "\n".join([*lines, "", origins])})


def _cells(text: str, prefix: str) -> list[str]:
    """The cells that follow the first table cell with this prefix."""
    line = text[text.index(f"| {prefix}") :].partition("\n")[0]
    return [cell.strip() for cell in line.split("|")[2:-1]]


def _with_lines(page: str, section: str, key: str, new: Sequence[str]) -> str:
    """Replace the table line that contains `key` and the following ones without a first cell. An unknown key is appended."""
    lines = page.partition(f"<!-- {section} -->\n")[2].partition("<!-- end -->")[0].strip().splitlines()
    start = next((number for number, line in enumerate(lines) if key in line), len(lines))
    end = next((number for number in range(start + 1, len(lines)) if not lines[number].startswith("|  |")), len(lines))
    return with_sections(page, {section: "\n".join([*lines[:start], *new, *lines[end:]])})
