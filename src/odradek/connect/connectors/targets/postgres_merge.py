"""The statement that applies the staged changes of a transaction to its tables. It does no I/O.

PostgreSQL checks foreign keys at the end of a statement. One statement changes all tables, so they are checked only at the source's commit,
whatever their order and their cycles, and without any privilege.

A *stage* is a temporary table. Its rows have the number of their batch, whether they are deletes, and the columns c0, c1 and so on.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import compress
from typing import Final

from odradek.changes.rows import Table
from odradek.connect.connectors.jdbc.postgres_statements import NewRows, delete_statement, upsert_statement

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
    values = {column.name: f"{latest}.c{position}" for position, column in enumerate(table.columns)}
    staged = NewRows(latest, values)
    deletes = [delete_statement(stage.target, staged, table.key, set(compress(table.key, nulls))) for nulls in sorted(stage.null_patterns)]
    if replaces_rows:
        deletes.append(delete_statement(stage.target, staged, table.key))
    elif stage.has_deletes:
        deletes.append(delete_statement(stage.target, staged._replace(condition=f"{latest}.is_delete"), table.key))
    condition = "NOT is_delete"
    for number, statement in enumerate(deletes):
        steps.append(f"{prefix}_{number} AS ({statement} RETURNING 1)")
        # Only reading its result orders a step before another one.
        condition += f" AND (SELECT count(*) FROM {prefix}_{number}) >= 0"
    written = {name: value for name, value in values.items() if name not in stage.generated}
    fixed = {column.name for column in table.key_columns if column.type.kind not in _KINDS_WITH_SPELLINGS}
    updated = [name for name in written if name not in fixed]
    upserts = upsert_statement(stage.target, NewRows(latest, written, condition), table.key, updated, overrides_identity=True)
    return [*steps, f"{prefix}_upserts AS ({upserts})"]
