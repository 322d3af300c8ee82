"""Writes measured tables into the docs. Each goes between `<!-- NAME -->` and `<!-- end -->`; the text around them is written by hand."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from benchmarks.report.comparison import Report
from benchmarks.report.table import markdown_table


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


def _with_lines(page: str, section: str, key: str, new: Sequence[str]) -> str:
    """Replace the table line that contains `key` and the following ones without a first cell. An unknown key is appended."""
    lines = _lines_of(page, section)
    start = next((number for number, line in enumerate(lines) if key in line), len(lines))
    end = next((number for number in range(start + 1, len(lines)) if not lines[number].startswith("|  |")), len(lines))
    return with_sections(page, {section: "\n".join([*lines[:start], *new, *lines[end:]])})
