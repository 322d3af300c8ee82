"""Finds the worst ratio in the comparisons of the performance page, so that the README cannot omit it."""

from __future__ import annotations

import re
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


class Loss(NamedTuple):
    """Odradek is `factor` times worse than the rival in one case of a family."""

    factor: float
    case: str
    family: Family


FAMILIES: Final = (
    Family("Python client, CPU per record", "confluent-kafka", "| Call |", "÷ confluent-kafka", "lower"),
    Family("Streams, records per CPU second", "Kafka Streams", "| Job | Streams |", "Streams", "higher"),
    Family("Views of topics, records per CPU second", "Flink SQL", "| Load | View, records", "Ratio", "higher"),
    Family("Reads of a view, CPU", "PostgreSQL", "| Read | Statement |", "Odradek ÷ PostgreSQL", "lower"),
    Family("Following a database", "PostgreSQL's logical replication", "| Phase | Odradek | Peer |", "Ratio", "lower"),
    Family("Small reads of a followed database, CPU", "PostgreSQL", "| Statement | Simple |", "Prepared", "lower"),
    Family("A Django site, CPU", "PostgreSQL", "| CPU time of the SQL server ÷", "Ratio", "lower"),
    Family("30 views of a database", "PostgreSQL's `REFRESH`", "| Phase | Odradek | PostgreSQL |", "Ratio", "lower"),
)


def worst_loss(page: str) -> Loss:
    return max(loss for family in FAMILIES for loss in _losses(page, family))


def _losses(page: str, family: Family) -> list[Loss]:
    """Raises ValueError if the page lacks the table, or a row lacks its ratio."""
    lines = page[page.index(f"\n{family.header}") + 1 :].splitlines()
    titles, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in takewhile(bool, lines))
    column = titles.index(family.column)
    exponent = 1 if family.better_is == "lower" else -1
    return [Loss(_ratio(row[column]) ** exponent, row[0], family) for row in rows]


def _ratio(cell: str) -> float:
    found = _RATIO.match(cell)
    if found is None:
        raise ValueError(f"the cell {cell!r} has no ratio")
    return float(found[1].replace(",", ""))
