"""The statement that applies the staged changes of a transaction to its tables. It does no I/O.

PostgreSQL checks foreign keys at the end of a statement. One statement changes all tables, so they are checked only at the source's commit,
whatever their order and their cycles, and without any privilege.

A *stage* is a temporary table. Its rows have the number of their batch, whether they are deletes, their line in that batch, the problem
if the target has rejected them, and the columns c0, c1 and so on.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import compress
from typing import Final

from odradek.changes.rows import Table
from odradek.connect.connectors.jdbc.postgres_statements import NewRows, delete_statement, key_matches, update_statement, upsert_statement
from odradek.connect.connectors.targets.postgres_enums import EnumColumn
from odradek.connect.databases.postgres.text_format import quoted

# Two equal keys of these kinds can differ, as 1.0 and 1.00 do.
_KINDS_WITH_SPELLINGS: Final = ("decimal", "float", "interval", "json", "list")


@dataclass(slots=True)
class Stage:
    """`name` and `target` are quoted. `generated` has the columns that the target computes itself."""

    name: str
    target: str
    table: Table
    generated: frozenset[str]
    # Whether the target's owner has added columns.
    has_other_columns: bool
    enums: Sequence[EnumColumn]
    # The columns that are GENERATED ALWAYS AS IDENTITY, apart from the key. Only an insert can set them.
    identities: Sequence[str] = ()
    batch_count: int = 0
    row_count: int = 0
    has_deletes: bool = False
    # Whether its rows must not be deleted and inserted again.
    keeps_rows: bool = False
    # For each staged key with a NULL, which of its columns are NULL. No unique index finds such a row.
    null_patterns: set[tuple[bool, ...]] = field(default_factory=set)

    def rows(self, alias: str) -> NewRows:
        return NewRows(alias, {column.name: f"{alias}.c{position}" for position, column in enumerate(self.table.columns)})


def merge_statement(stages: Sequence[Stage], *, replaces_rows: bool) -> str:
    """With `replaces_rows`, each staged key is deleted first, so that two rows can swap a unique value."""
    parts = [part for number, stage in enumerate(stages) for part in _steps(f"step{number}", stage, replaces_rows and not stage.keeps_rows)]
    return f"WITH {', '.join(parts)} SELECT"


def _steps(prefix: str, stage: Stage, replaces_rows: bool) -> list[str]:
    table, latest = stage.table, f"{prefix}_latest"
    staged_key = ", ".join(f"c{position}" for position in table.key_positions)
    query = f"SELECT * FROM {stage.name} WHERE problem IS NULL"
    if stage.batch_count > 1:
        query = f"SELECT DISTINCT ON ({staged_key}) * FROM {stage.name} WHERE problem IS NULL ORDER BY {staged_key}, batch DESC"
    # A temporary table has no statistics, so only the limit shows the planner how few rows there are.
    steps = [f"{latest} AS ({query} LIMIT {stage.row_count})"]
    staged = stage.rows(latest)
    deleted, upserted = staged._replace(condition=f"{latest}.is_delete"), staged._replace(condition=f"NOT {latest}.is_delete")
    null_keys = [set(compress(table.key, nulls)) for nulls in sorted(stage.null_patterns)]
    # A row with a NULL in its key is replaced, unless that would lose the owner's columns.
    earlier = [delete_statement(stage.target, deleted if stage.has_other_columns else staged, table.key, nulls) for nulls in null_keys]
    if replaces_rows or stage.has_deletes:
        earlier.append(delete_statement(stage.target, staged if replaces_rows else deleted, table.key))
    if stage.identities and not replaces_rows:
        renumbered = upserted._replace(condition=f"{upserted.condition} AND {has_other_identity(stage, staged)}")
        earlier.append(delete_statement(stage.target, renumbered, table.key))
    condition = "NOT is_delete"
    for nulls in null_keys if stage.has_other_columns else ():
        condition += f" AND NOT EXISTS (SELECT FROM {stage.target} AS target WHERE {key_matches(staged, table.key, nulls)})"
        if updated := _updated_columns(stage):
            earlier.append(update_statement(stage.target, upserted, table.key, updated, nulls))
    for number, statement in enumerate(earlier):
        steps.append(f"{prefix}_{number} AS ({statement} RETURNING 1)")
        # Only reading its result orders a step before another one.
        condition += f" AND (SELECT count(*) FROM {prefix}_{number}) >= 0"
    return [*steps, f"{prefix}_upserts AS ({_upsert(stage, staged._replace(condition=condition))})"]


def has_other_identity(stage: Stage, rows: NewRows) -> str:
    """The condition that the row `target` differs from a new row in one of the stage's identity columns."""
    tests = [f"target.{quoted(name)} <> {rows.values[name]}" for name in stage.identities]
    return f"({' OR '.join(tests)})"


def move_statement(stage: Stage, unique_columns: Sequence[str]) -> str | None:
    """Gives each deleted row the key of the new row that has its unique values. None if no such pair can exist."""
    table, old, new = stage.table, stage.rows("deleted"), stage.rows("added")
    if set(unique_columns) >= set(table.key) or not new.values.keys() >= set(unique_columns):
        return None
    if not stage.generated.isdisjoint(table.key):
        return None
    staged_key = ", ".join(f"c{position}" for position in table.key_positions)
    latest = f"SELECT DISTINCT ON ({staged_key}) * FROM {stage.name} ORDER BY {staged_key}, batch DESC"
    is_deleted = key_matches(old._replace(condition="deleted.is_delete"), table.key, ())
    is_same_row = key_matches(new._replace(condition="NOT added.is_delete"), unique_columns, ())
    is_taken = f"EXISTS (SELECT FROM {stage.target} target WHERE {key_matches(new, table.key, ())})"
    changes = ", ".join(f"{quoted(name)} = {new.values[name]}" for name in table.key)
    return (
        f"WITH latest AS ({latest}) UPDATE {stage.target} target SET {changes} FROM latest deleted, latest added "
        f"WHERE {is_deleted} AND {is_same_row} AND NOT {is_taken}"
    )


def row_statement(stage: Stage, variable: str) -> str:
    """PL/pgSQL that applies the staged change in a record variable."""
    row = stage.rows(variable)._replace(source="(SELECT) AS single")
    return f"IF {variable}.is_delete THEN {delete_statement(stage.target, row, stage.table.key)}; ELSE {_upsert(stage, row)}; END IF;"


def _updated_columns(stage: Stage) -> list[str]:
    fixed = {column.name for column in stage.table.key_columns if column.type.kind not in _KINDS_WITH_SPELLINGS}
    fixed.update(stage.identities)
    return [column.name for column in stage.table.columns if column.name not in fixed and column.name not in stage.generated]


def _upsert(stage: Stage, rows: NewRows) -> str:
    written = {name: value for name, value in rows.values.items() if name not in stage.generated}
    return upsert_statement(stage.target, rows._replace(values=written), stage.table.key, _updated_columns(stage), overrides_identity=True)
