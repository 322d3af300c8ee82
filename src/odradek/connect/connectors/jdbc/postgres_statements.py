"""The statements that change many rows of a PostgreSQL table, for the JDBC sinks and for the copies of `CREATE SINK`. It does no I/O.

The new rows are a relation: a JSON parameter for a sink's batch, or a temporary table for a copy's transaction. Table names are quoted.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from odradek.connect.databases.postgres.text_format import quoted


class NewRows(NamedTuple):
    """`source` is an item of FROM. `values` has the expression for each column, and `condition` selects the rows to apply."""

    source: str
    values: Mapping[str, str]
    condition: str = "true"


def insert_statement(table: str, rows: NewRows, *, overrides_identity: bool = False) -> str:
    overriding = " OVERRIDING SYSTEM VALUE" if overrides_identity else ""
    query = f"SELECT {', '.join(rows.values.values())} FROM {rows.source} WHERE {rows.condition}"
    return f"INSERT INTO {table} ({', '.join(map(quoted, rows.values))}){overriding} {query}"


def upsert_statement(table: str, rows: NewRows, key: Sequence[str], updated: Sequence[str], *, overrides_identity: bool = False) -> str:
    changes = ", ".join(f"{quoted(column)} = EXCLUDED.{quoted(column)}" for column in updated)
    action = f"UPDATE SET {changes}" if updated else "NOTHING"
    return f"{insert_statement(table, rows, overrides_identity=overrides_identity)} ON CONFLICT ({', '.join(map(quoted, key))}) DO {action}"


def update_statement(table: str, rows: NewRows, key: Sequence[str], updated: Sequence[str], null_columns: Collection[str] = ()) -> str:
    changes = ", ".join(f"{quoted(column)} = {rows.values[column]}" for column in updated)
    return f"UPDATE {table} AS target SET {changes} FROM {rows.source} WHERE {key_matches(rows, key, null_columns)}"


def delete_statement(table: str, rows: NewRows, key: Sequence[str], null_columns: Collection[str] = ()) -> str:
    """It deletes the rows whose key has NULL in exactly the `null_columns`. IS NOT DISTINCT FROM could not use an index."""
    return f"DELETE FROM {table} AS target USING {rows.source} WHERE {key_matches(rows, key, null_columns)}"


def key_matches(rows: NewRows, key: Sequence[str], null_columns: Collection[str]) -> str:
    """The condition that the row `target` has the key of a new row."""
    tests = [rows.condition]
    for column in key:
        stored, new = f"target.{quoted(column)}", rows.values[column]
        tests.append(f"{stored} IS NULL AND {new} IS NULL" if column in null_columns else f"{stored} = {new}")
    return " AND ".join(tests)
