"""The table: all rows in the order in which they are measured.

The order matters. What starts brokers of its own comes before there are others, a node is idle before it has worked, memory after load
comes after load, and what leaves thousands of topics behind comes last.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from benchmarks import partitions, recovery
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.rows import clients as rows_clients
from benchmarks.rows import commits as rows_commits
from benchmarks.rows import connections as rows_connections
from benchmarks.rows import fetch as rows_fetch
from benchmarks.rows import groups as rows_groups
from benchmarks.rows import node as rows_node
from benchmarks.rows import produce as rows_produce
from benchmarks.rows import requests as rows_requests
from benchmarks.rows import transactions as rows_transactions
from benchmarks.rows.row import Row

ROWS: Final[Sequence[Row]] = (
    replace(recovery.row(5, 1_000_000, 4), name="killed-5gb"),
    partitions.row(10_000, 10),
    partitions.killed_row(10_000, 10),
    *rows_node.ROWS,
    *rows_produce.ROWS,
    *rows_fetch.ROWS,
    *rows_requests.ROWS,
    *rows_groups.ROWS,
    *rows_commits.ROWS,
    *rows_transactions.ROWS,
    *rows_connections.ROWS,
    *rows_clients.ROWS,
    *rows_node.LAST_ROWS,
    *rows_requests.LAST_ROWS,
)


def chosen_rows(names: str | None, rows: Sequence[Row] = ROWS) -> Sequence[Row]:
    """The rows of a list with commas, in the order of the table; all of them for None. `produce-*` is every row that begins so.

    Raises:
        NotMeasurable: a name is no row.
    """
    if names is None:
        return rows
    wanted = [name.strip() for name in names.split(",") if name.strip()]
    unknown = [name for name in wanted if not any(_is_meant(name, row) for row in rows)]
    if unknown:
        raise NotMeasurable(f"there is no row {', '.join(unknown)}; the rows are {', '.join(row.name for row in rows)}")
    return [row for row in rows if any(_is_meant(name, row) for name in wanted)]


def _is_meant(name: str, row: Row) -> bool:
    return row.name.startswith(name[:-1]) if name.endswith("*") else row.name == name
