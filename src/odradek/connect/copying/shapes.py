"""The columns of a copy together with their origin in the records, and the migration between two such shapes. This module is pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

import msgspec
from msgspec.structs import replace

from odradek.changes.rows import Column, RowType, Table, TableChange

_INTEGER_DIGITS: Final = {8: 3, 16: 5, 32: 10, 64: 19}


class Origin(msgspec.Struct, frozen=True, omit_defaults=True):
    """Where a column's values are in the records. `identity` and `missing_value` are those of the source's catalog."""

    field: str
    identity: str = ""
    missing_value: str = ""
    # Its field before the last rename.
    former_field: str = ""


class Shape(msgspec.Struct, frozen=True, omit_defaults=True):
    """There is an origin for each column. A record belongs to the table's present key only if its key schema has this `key_signature`."""

    table: Table
    origins: tuple[Origin, ...]
    identity: str = ""
    key_signature: str = ""


class Migration(NamedTuple):
    """`shape` is the copy's new one. It keeps what the relation does not know, such as the columns that were once nullable."""

    shape: Shape
    change: TableChange
    # Whether the target's rows cannot be kept by renaming, adding, dropping or widening columns.
    needs_rebuild: bool
    # Whether the records that were applied have another meaning now, and whether that can leave rows that the relation lacks.
    needs_replay: bool
    has_new_keys: bool


def plan_migration(old: Shape, new: Shape, missing_values: Mapping[str, Any]) -> Migration:
    """`missing_values` has the decoded ones of `new`, by column."""
    former = _former_positions(old, new)
    columns, origins = list(new.table.columns), list(new.origins)
    renamed, added, retyped = {}, [], []
    needs_replay = False
    for position, column in enumerate(new.table.columns):
        if position not in former:
            added.append(column)
            continue
        old_column, old_origin, origin = old.table.columns[former[position]], old.origins[former[position]], origins[position]
        if column.name not in new.table.key:
            columns[position] = replace(column, is_nullable=column.is_nullable or old_column.is_nullable)
        former_field = old_origin.former_field if old_origin.field == origin.field else old_origin.field
        origins[position] = replace(origin, former_field=former_field)
        needs_replay |= origin.missing_value not in ("", old_origin.missing_value)
        if old_column.name != column.name:
            renamed[old_column.name] = column.name
        if replace(old_column, name=column.name) != columns[position]:
            retyped.append((old_column, columns[position]))
    table = replace(new.table, columns=tuple(columns))
    kept = set(former.values())
    dropped = [column for position, column in enumerate(old.table.columns) if position not in kept]
    defaults = {column.name: missing_values[column.name] for column in added if missing_values.get(column.name) is not None}
    change = TableChange(old.table, table, renamed, dropped, added, retyped, defaults)
    has_same_key = tuple(former.get(position) for position in table.key_positions) == old.table.key_positions
    needs_rebuild = not has_same_key or not all(_is_widened(before, after) for before, after in retyped)
    shape = replace(new, table=table, origins=tuple(origins))
    return Migration(shape, change, needs_rebuild, needs_replay, has_new_keys=old.key_signature != new.key_signature)


def _former_positions(old: Shape, new: Shape) -> dict[int, int]:
    """By the position of a column, the one that it had. The columns of a table that was replaced are matched by name."""
    has_identities = bool(old.identity) and old.identity == new.identity

    def labels(shape: Shape) -> list[tuple[str, str]]:
        pairs = zip(shape.table.columns, shape.origins, strict=True)
        return [("id", origin.identity) if has_identities and origin.identity else ("name", column.name) for column, origin in pairs]

    old_positions = {label: position for position, label in enumerate(labels(old))}
    return {position: old_positions[label] for position, label in enumerate(labels(new)) if label in old_positions}


def _is_widened(old: Column, new: Column) -> bool:
    return holds_all(new.type, old.type)


def holds_all(wide: RowType, narrow: RowType) -> bool:
    """Whether each value of one type is also a value of the other."""
    if wide.item is not None and narrow.item is not None:
        return wide.kind == narrow.kind and holds_all(wide.item, narrow.item)
    if wide.kind == narrow.kind == "int":
        return wide.bits >= narrow.bits
    if wide.kind != "decimal" or narrow.kind not in ("int", "decimal"):
        return wide == narrow
    if wide.precision is None or wide.scale is None:
        return True
    if narrow.kind == "int":
        return wide.precision - wide.scale >= _INTEGER_DIGITS[narrow.bits]
    if narrow.precision is None or narrow.scale is None:
        return False
    return wide.scale >= narrow.scale and wide.precision - wide.scale >= narrow.precision - narrow.scale
