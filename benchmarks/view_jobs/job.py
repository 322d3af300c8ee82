"""Describes a query and its deployment without naming an engine, so that both engines get the same work.

`Job("Totals", "SELECT page, COUNT(*) AS n FROM clicks GROUP BY page", "page STRING, n BIGINT", "page", [clicks])` with the prefix `a-`
reads the topic `a-clicks`, and writes one record per changed page to `a-result`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple


class Input(NamedTuple):
    """A table has the key `id BIGINT` before these columns. Any other input is append-only, and has no key."""

    name: str
    columns: str
    is_table: bool


class Job(NamedTuple):
    """`result_columns` and `result_key` declare the result for Flink."""

    title: str
    query: str
    result_columns: str
    result_key: str
    inputs: Sequence[Input]
    result_partition_count: int = 1
    # The number of SQL servers, and Flink's parallelism.
    server_count: int = 1
    # By default, both engines commit about once a second during a backlog.
    commit_interval_ms: int | None = None
    flink_batch_size: int = 50_000
    dialect: str = "ksqldb"
    # Set if Flink needs another text. Statements that precede the query end with a semicolon.
    flink_query: str | None = None
