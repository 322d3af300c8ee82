"""Adds the labels that a source's enum has gained to the target's enum of the same name. Every call blocks.

After `ALTER TYPE channel ADD VALUE 'phone'` in the source, a row arrives with that label. A transaction cannot use a label that it has
added, so another connection adds it before the row is staged. An enum that restricts a text column of the source stays as it is.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from odradek.changes.rows import Row, Table

_LABEL_BYTES_MAX: Final = 63
# The user must own an enum to alter it.
_ENUM_COLUMNS: Final = """
    SELECT attname, e.oid::regtype::text, e.typname, ARRAY(SELECT enumlabel::text FROM pg_enum WHERE enumtypid = e.oid)
    FROM pg_attribute JOIN pg_type t ON t.oid = atttypid JOIN pg_type e ON e.oid IN (t.oid, t.typelem) AND e.typtype = 'e'
    WHERE attrelid = %s::regclass AND NOT attisdropped AND pg_has_role(e.typowner, 'USAGE')"""


class EnumColumn(NamedTuple):
    position: int
    type: str
    labels: set[str]


def enum_columns(run: Callable[..., list[Any]], target: str, table: Table) -> list[EnumColumn]:
    positions = {column.name: position for position, column in enumerate(table.columns)}
    found = []
    for name, sql_type, type_name, labels in run(_ENUM_COLUMNS, (target,)):
        if name in positions:
            declared_name = table.columns[positions[name]].declaration.removesuffix("[]").rpartition(".")[2].strip('"')
            if declared_name == type_name:
                found.append(EnumColumn(positions[name], sql_type, set(labels)))
    return found


def label_statements(columns: Sequence[EnumColumn], rows: Sequence[Row]) -> list[str]:
    """The statements that add the rows' new labels. The columns know those labels afterwards."""
    statements = []
    for column in columns:
        for row in rows:
            value = row[column.position]
            for label in value if isinstance(value, list) else (value,):
                if isinstance(label, str) and label not in column.labels and len(label.encode()) <= _LABEL_BYTES_MAX:
                    column.labels.add(label)
                    escaped = label.replace("\\", "\\\\").replace("'", "''")
                    statements.append(f"ALTER TYPE {column.type} ADD VALUE IF NOT EXISTS E'{escaped}'")
    return statements
