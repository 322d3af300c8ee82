"""Computes the generated columns of a change, which the WAL lacks. Every call blocks.

A generation expression is immutable, so the server returns the stored value when it evaluates the expression on the change's values.
Only expressions of built-in functions and types are evaluated, because a table's owner must not run code as the connector's user.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.connect.cdc.common.envelope import UNCHANGED, Unchanged
from odradek.connect.cdc.postgres.pgoutput import Values
from odradek.connect.databases.postgres.text_format import identifier, oid_array, without_placeholders

if TYPE_CHECKING:
    from sqlalchemy import Connection

# Built-in objects have no rows in pg_depend. Before PostgreSQL 15, the column has the dependencies of its expression.
_GENERATED: Final = """
    SELECT g.attrelid::bigint, g.attname, format_type(g.atttypid, g.atttypmod),
        CASE WHEN %s THEN pg_get_expr(d.adbin, d.adrelid) ELSE '' END, coalesce(i.inputs, '{}'),
        g.atttypid < 16384 AND i.are_plain IS NOT FALSE AND strpos(d.adbin::text, ':varattno -') = 0 AND NOT EXISTS (
            SELECT FROM pg_depend WHERE refclassid <> 'pg_class'::regclass AND refobjid >= 16384 AND (classid, objid, objsubid)
                IN (('pg_attrdef'::regclass, d.oid, 0), ('pg_class'::regclass, g.attrelid, g.attnum))),
        g.attgenerated = 'v'
    FROM pg_attribute g JOIN pg_attrdef d ON d.adrelid = g.attrelid AND d.adnum = g.attnum
    CROSS JOIN LATERAL (
        SELECT json_object_agg(a.attname, format_type(a.atttypid, a.atttypmod)) AS inputs,
            bool_and(a.atttypid < 16384 AND a.attcollation IN (0, 100)) AS are_plain
        FROM pg_attribute a WHERE a.attrelid = g.attrelid AND a.attnum > 0 AND strpos(d.adbin::text, ':varattno ' || a.attnum || ' ') > 0) i
    WHERE g.attrelid = ANY (CAST(%s AS oid[])) AND g.attgenerated <> '' AND NOT g.attisdropped ORDER BY g.attnum"""


class GeneratedColumn(NamedTuple):
    """`inputs` has the declaration of each column that the expression uses."""

    table_id: int
    name: str
    declaration: str
    expression: str
    inputs: Mapping[str, str]
    is_computable: bool
    is_virtual: bool


def generated_columns(connection: Connection, table_ids: Iterable[int], *, with_expressions: bool) -> list[GeneratedColumn]:
    """Reading an expression waits for a migration of its table."""
    return [GeneratedColumn(*row) for row in connection.exec_driver_sql(_GENERATED, (with_expressions, oid_array(table_ids)))]


def generated_values(
    connection: Connection, columns: Sequence[GeneratedColumn], positions: Mapping[str, int], row: Values
) -> Sequence[str | Unchanged | None]:
    """The values as text. That of a column is UNCHANGED if the WAL lacks one of its inputs."""
    known = [column for column in columns if all(row[positions[name]] is not UNCHANGED for name in column.inputs)]
    values = iter(_evaluate(connection, known, positions, row) if known else ())
    return [next(values) if column in known else UNCHANGED for column in columns]


def _evaluate(connection: Connection, columns: Sequence[GeneratedColumn], positions: Mapping[str, int], row: Values) -> Values:
    inputs = {name: declaration for column in columns for name, declaration in column.inputs.items()}
    values = tuple(row[positions[name]] for name in inputs)
    given = ", ".join(f"CAST(CAST(%s AS text) AS {declaration}) AS {identifier(name)}" for name, declaration in inputs.items())
    results = [without_placeholders(f"CAST(({column.expression}) AS {column.declaration})") for column in columns]
    texts = ", ".join(f"CASE WHEN num_nulls({result}) = 0 THEN concat({result}) END" for result in results)
    return tuple(connection.exec_driver_sql(f"SELECT {texts} FROM (SELECT {given}) t", values).one())
