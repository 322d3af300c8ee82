"""Summarizes tables of the performance page by their median and their worst ratio, so that the README cannot omit a loss."""

from __future__ import annotations

import re
import statistics
from itertools import takewhile
from typing import Final, NamedTuple

# A cell is a ratio with an optional range, or a figure followed by its ratio, as in `439 (1.48×)`.
_RATIO: Final = re.compile(r"(?:[\d,]+ \((?=[\d.]+×))?([\d.,]+)")


class Family(NamedTuple):
    """`header` is the start of the table's first line, and `column` the title of its first column of ratios with that name."""

    title: str
    rival: str
    header: str
    column: str
    better_is: str


class _Case(NamedTuple):
    ratio: float
    name: str


FAMILIES: Final = (
    Family("Python client, CPU per record", "confluent-kafka", "| Call |", "÷ confluent-kafka", "lower"),
    Family("Streams, records per CPU second", "Kafka Streams", "| Job | Streams |", "Streams", "higher"),
    Family("Views of topics, changes per CPU second", "Flink SQL", "| Query | View, changes", "Ratio", "higher"),
    Family("Reads of a view, CPU", "PostgreSQL", "| Read | Statement |", "Odradek ÷ PostgreSQL", "lower"),
    Family("Following a database", "PostgreSQL's logical replication", "| Phase | Odradek | Peer |", "Ratio", "lower"),
    Family("30 views of a database", "PostgreSQL's `REFRESH`", "| Phase | Odradek | PostgreSQL |", "Ratio", "lower"),
)


def families_table(page: str) -> str:
    lines = ["| Ratios of | Rival | Cases | Median | Worst | The worst case | Better is |", "|---|---|--:|--:|--:|---|---|"]
    for family in FAMILIES:
        cases = _cases(page, family)
        median = statistics.median(case.ratio for case in cases)
        worst = max(cases) if family.better_is == "lower" else min(cases)
        cells = [family.title, family.rival, str(len(cases)), f"{median:.3g}", f"{worst.ratio:.3g}", worst.name, family.better_is]
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


def _cases(page: str, family: Family) -> list[_Case]:
    """Raises ValueError if the page lacks the table, or a row lacks its ratio."""
    lines = page[page.index(f"\n{family.header}") + 1 :].splitlines()
    titles, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in takewhile(bool, lines))
    column = titles.index(family.column)
    return [_Case(_ratio(row[column]), row[0]) for row in rows]


def _ratio(cell: str) -> float:
    found = _RATIO.match(cell)
    if found is None:
        raise ValueError(f"the cell {cell!r} has no ratio")
    return float(found[1].replace(",", ""))
