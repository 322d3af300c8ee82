"""Describes the indexes, keys and nullability of a table from what MySQL or MariaDB has reported. It does no I/O."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from odradek.changes.catalog import CatalogIndex, IndexColumn
from odradek.changes.structure import ColumnStructure, Constraint, ConstraintKind, Reference, Structure
from odradek.connect.cdc.common.capture import TableStructure
from odradek.connect.cdc.common.shown_columns import ShownColumns
from odradek.connect.cdc.mysql.cascades import DeclaredKey, declared_keys
from odradek.connect.data.database_table import Table

INDEX_PARTS: Final = """
    SELECT TABLE_SCHEMA, TABLE_NAME, INDEX_NAME, NON_UNIQUE = 0, INDEX_TYPE, COLUMN_NAME, COLLATION = 'D', SUB_PART
    FROM information_schema.STATISTICS WHERE TABLE_SCHEMA IN %s ORDER BY SEQ_IN_INDEX"""
_ACTION_LETTERS: Final = {"CASCADE": "c", "SET NULL": "n", "SET DEFAULT": "d", "RESTRICT": "r", "NO ACTION": "a"}


class IndexPart(NamedTuple):
    """A row of INDEX_PARTS, without its table. An expression has no `column`."""

    index_name: str
    is_unique: int
    method: str
    column: str | None
    is_descending: int | None
    prefix_length: int | None


def table_structure(
    table: Table, required: Collection[str], parts: Sequence[IndexPart], definition: str, shown: Mapping[Table, ShownColumns]
) -> TableStructure:
    """`required` has the columns that are NOT NULL. `definition` is the result of SHOW CREATE TABLE, if the table has foreign keys."""
    own = shown[table]
    indexes = tuple(_indexes(parts, own))
    constraints = [_key_constraint(index) for index in indexes if index.is_unique and not index.has_expressions]
    constraints += filter(None, (_foreign_key(key, own, shown) for key in declared_keys(table, definition)))
    columns = tuple(ColumnStructure(name, is_required=name in required) for name in sorted(own.listed))
    return TableStructure(indexes, Structure(columns, tuple(constraints)))


def _indexes(parts: Sequence[IndexPart], shown: ShownColumns) -> Iterator[CatalogIndex]:
    by_name = defaultdict(list)
    for part in parts:
        by_name[part.index_name].append(part)
    for name, own_parts in sorted(by_name.items()):
        # An expression may use any column.
        if not all(shown.is_complete if part.column is None else shown.may_use([part.column]) for part in own_parts):
            continue
        columns = tuple(
            # NULL is the lowest value.
            IndexColumn(part.column or "", bool(part.is_descending), not part.is_descending, prefix_length=part.prefix_length)
            for part in own_parts
        )
        yield CatalogIndex(name, columns, bool(own_parts[0].is_unique), name == "PRIMARY", own_parts[0].method.lower())


def _key_constraint(index: CatalogIndex) -> Constraint:
    kind = ConstraintKind.PRIMARY_KEY if index.is_primary else ConstraintKind.UNIQUE
    return Constraint(index.name, kind.value, tuple(column.name for column in index.columns))


def _foreign_key(key: DeclaredKey, own: ShownColumns, shown: Mapping[Table, ShownColumns]) -> Constraint | None:
    target = shown.get(key.parent)
    if target is None or not (own.may_use(key.columns) and target.may_use(key.referenced)):
        return None
    actions = dict(re.findall(f"ON (UPDATE|DELETE) ({'|'.join(_ACTION_LETTERS)})", key.actions))
    on_update, on_delete = (_ACTION_LETTERS[actions.get(event, "NO ACTION")] for event in ("UPDATE", "DELETE"))
    reference = Reference(key.parent.schema, key.parent.name, key.referenced, on_update=on_update, on_delete=on_delete)
    return Constraint(key.name, ConstraintKind.FOREIGN_KEY.value, key.columns, references=reference)
