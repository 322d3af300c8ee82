"""The statement that applies the staged changes of a transaction to its tables. It does no I/O.

PostgreSQL checks foreign keys at the end of a statement. One statement changes all tables, so they are checked only at the source's commit,
whatever their order and their cycles, and without any privilege.

A *stage* is a temporary table. Its rows have the number of their batch, whether they are deletes, and the columns c0, c1 and so on.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from odradek.changes.rows import Table
from odradek.connect.connectors.jdbc.postgres_writer import conflict_clause
from odradek.connect.connectors.postgres.text_format import quoted

# Two equal keys of these kinds can differ, as 1.0 and 1.00 do.
_KINDS_WITH_SPELLINGS: Final = ("decimal", "float", "interval", "json", "list")


@dataclass(slots=True)
class Stage:
    """`name` and `target` are quoted. `generated` has the columns that the target computes itself."""

    name: str
    target: str
    table: Table
    generated: frozenset[str]
    batch_count: int = 0
    row_count: int = 0
    has_deletes: bool = False
    # Whether its rows must not be deleted and inserted again.
    keeps_rows: bool = False
    # For each staged key with a NULL, which of its columns are NULL. No unique index finds such a row.
    null_patterns: set[tuple[bool, ...]] = field(default_factory=set)


def merge_statement(stages: Sequence[Stage], *, replaces_rows: bool) -> str:
    """With `replaces_rows`, each staged key is deleted first, so that two rows can swap a unique value."""
    parts = [part for number, stage in enumerate(stages) for part in _steps(f"step{number}", stage, replaces_rows and not stage.keeps_rows)]
    return f"WITH {', '.join(parts)} SELECT"


def _steps(prefix: str, stage: Stage, replaces_rows: bool) -> list[str]:
    table, latest = stage.table, f"{prefix}_latest"
    staged_key = ", ".join(f"c{position}" for position in table.key_positions)
    query = f"SELECT * FROM {stage.name}"
    if stage.batch_count > 1:
        query = f"SELECT DISTINCT ON ({staged_key}) * FROM {stage.name} ORDER BY {staged_key}, batch DESC"
    # A temporary table has no statistics, so only the limit shows the planner how few rows there are.
    steps = [f"{latest} AS ({query} LIMIT {stage.row_count})"]
    conditions = [_matches(table, pattern) for pattern in sorted(stage.null_patterns)]
    if stage.has_deletes or replaces_rows:
        conditions.append(_matches(table, (False,) * len(table.key)) + ("" if replaces_rows else " AND staged.is_delete"))
    after_deletes = ""
    for number, condition in enumerate(conditions):
        steps.append(f"{prefix}_{number} AS (DELETE FROM {stage.target} AS copy USING {latest} AS staged WHERE {condition} RETURNING 1)")
        after_deletes += f" AND (SELECT count(*) FROM {prefix}_{number}) >= 0"
    written = {column.name: f"c{position}" for position, column in enumerate(table.columns) if column.name not in stage.generated}
    insert = (
        f"INSERT INTO {stage.target} ({', '.join(map(quoted, written))}) OVERRIDING SYSTEM VALUE "
        f"SELECT {', '.join(written.values())} FROM {latest} WHERE NOT is_delete{after_deletes}"
    )
    fixed = {column.name for column in table.key_columns if column.type.kind not in _KINDS_WITH_SPELLINGS}
    others = [name for name in written if name not in fixed]
    return [*steps, f"{prefix}_upserts AS ({insert}{conflict_clause(table.key, others)})"]


def _matches(table: Table, null_pattern: tuple[bool, ...]) -> str:
    tests = []
    for name, position, is_null in zip(table.key, table.key_positions, null_pattern, strict=True):
        stored, staged = f"copy.{quoted(name)}", f"staged.c{position}"
        tests.append(f"{stored} IS NULL AND {staged} IS NULL" if is_null else f"{stored} = {staged}")
    return " AND ".join(tests)
