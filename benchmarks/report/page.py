"""Writes measured tables into the docs. Each goes between `<!-- NAME -->` and `<!-- end -->`; the text around them is written by hand."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from benchmarks.report.comparison import Report
from benchmarks.report.families import families_table
from benchmarks.report.table import markdown_table

# The title, row and metric of each broker figure in the README's table.
HEADLINES: Final = (
    ("Start until the first record is acknowledged, s", "start", "first acknowledged record"),
    ("Memory of an idle node, MiB", "idle", "memory"),
    ("End-to-end p99 at 10 MB/s with TLS, ms", "wide", "end-to-end p99"),
    ("Produce 16 KiB batches from a load generator in C, MB/s", "produce-16k", "throughput"),
    ("Capacity of one node with TLS and zstd, thousand records/s", "capacity", "records"),
    ("Single-threaded time per batch at that load, µs", "capacity", "serial time per batch"),
    ("Single-record requests with Odradek not compiled, thousand/s", "interpreted", "requests"),
)
# The title of each SQL figure, and its read in the table of `benchmarks.sql_reads`.
SQL_HEADLINES: Final = (
    ("SQL: look up a row by key, CPU µs", "lookup by key"),
    ("SQL: `GROUP BY`, CPU µs", "GROUP BY"),
)
# The same for the phases of `benchmarks.follow` and `benchmarks.follow.many_views`.
FOLLOW_HEADLINES: Final = (
    ("Follow a database: copy and query 200,000 rows, CPU s", "Snapshot and two reports"),
    ("Follow a database: create a view of a join, CPU s", "A view of a join"),
    ("Follow a database: update 30 views after a transaction, instead of a `REFRESH`, CPU ms", "One transaction a second"),
)
# The same for the summary of `benchmarks.secured_cluster`.
SECURED_CLUSTER_HEADLINES: Final = (
    ("Three secured nodes: CPU per operation relative to Kafka", "CPU per operation, all loads"),
    ("The same: time of the busiest thread", "Busiest thread, all loads"),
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
    return _with_run(page, key, f"{report.date} | {commit} | {report.runs} | {report.machine}; {versions} |")


def _with_run(page: str, key: str, run: str) -> str:
    """The rows of one run share a line."""
    header, rule, *lines = _lines_of(page, "runs")
    run_by_key = {}
    for line in lines:
        keys, _, earlier_run = line.removeprefix("| ").partition(" | ")
        run_by_key |= dict.fromkeys(keys.split(", "), earlier_run)
    run_by_key[key] = run
    keys_by_run: dict[str, list[str]] = {}
    for row_key, row_run in run_by_key.items():
        keys_by_run.setdefault(row_run, []).append(row_key)
    grouped = [f"| {', '.join(row_keys)} | {row_run}" for row_run, row_keys in keys_by_run.items()]
    return with_sections(page, {"runs": "\n".join([header, rule, *grouped])})


def _lines_of(page: str, section: str) -> list[str]:
    return page.partition(f"<!-- {section} -->\n")[2].partition("<!-- end -->")[0].strip().splitlines()


def with_headlines(readme: str, page: str) -> str:
    """Return `readme` with the headlines of the performance page, whichever product wins them."""
    lines = ["| | Odradek | Rival | Ratio | Better |", "|---|--:|--:|--:|---|"]
    for title, row, metric in HEADLINES:
        if f"(`{row}`) |" not in page:
            continue
        ours, theirs, ratio, better_is = _cells(page[page.index(f"(`{row}`) |") :], f"{metric}, ")
        # A row without a range has no comparison.
        if "(" in ratio:
            lines.append(_headline(title, ours, "Kafka", theirs, ratio, better_is))
    for title, summary in SECURED_CLUSTER_HEADLINES:
        if f"| {summary} |" in page:
            loads, median, _, worst, better_is = _cells(page, f"{summary} |")
            lines.append(_headline(f"{title}, {loads} loads", f"median {median}, worst {worst}", "Kafka", "1", median, better_is))
    for title, read in SQL_HEADLINES:
        _, ours, theirs, _, ratio = _cells(page, f"{read} | prepared ")
        lines.append(_headline(title, ours, "PostgreSQL", theirs, ratio, "lower"))
    for title, phase in FOLLOW_HEADLINES:
        ours, theirs, ratio = _cells(page, phase)
        lines.append(_headline(title, ours, "PostgreSQL", theirs, ratio, "lower"))
    return with_sections(readme, {"headlines": "\n".join([*lines, "", families_table(page)])})


def _headline(title: str, ours: str, rival: str, theirs: str, ratio: str, better_is: str) -> str:
    """`ratio` is a median and, optionally, its range. Neither product wins if that includes 1."""
    numbers = re.findall(r"[\d.]+", ratio.replace(",", ""))
    values = [float(number) for number in numbers]
    if min(values) <= 1 <= max(values):
        winner = "neither"
    elif (values[0] > 1) == (better_is == "higher"):
        winner = "Odradek"
    else:
        winner = f"**{rival}**"
    return f"| {title} | {ours} | {rival}: {theirs} | {numbers[0]} | {winner} |"


def _cells(text: str, prefix: str) -> list[str]:
    """The cells that follow the first table cell with this prefix."""
    line = text[text.index(f"| {prefix}") :].partition("\n")[0]
    return [cell.strip() for cell in line.split("|")[2:-1]]


def _with_lines(page: str, section: str, key: str, new: Sequence[str]) -> str:
    """Replace the table line that contains `key` and the following ones without a first cell. An unknown key is appended."""
    lines = _lines_of(page, section)
    start = next((number for number, line in enumerate(lines) if key in line), len(lines))
    end = next((number for number in range(start + 1, len(lines)) if not lines[number].startswith("|  |")), len(lines))
    return with_sections(page, {section: "\n".join([*lines[:start], *new, *lines[end:]])})
