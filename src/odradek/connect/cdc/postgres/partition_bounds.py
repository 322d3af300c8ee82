"""Turns the bounds of a partition into a `RowRange`, so that a repair can be limited to that partition. It does no I/O."""

from __future__ import annotations

import re
from typing import Final

from odradek.connect.cdc.common.row_ranges import RowRange, ValueKind, rows_between, time_us
from odradek.connect.databases.postgres.text_format import quoted

# The partitions of tables that are partitioned by one column, with its usual comparison. With the OID 0, pg_get_expr locks no table.
BOUNDS: Final = """
    SELECT i.inhrelid::bigint, a.attname::text, a.atttypid::regtype::text, pg_get_expr(c.relpartbound, 0)
    FROM pg_partitioned_table p JOIN pg_inherits i ON i.inhparent = p.partrelid JOIN pg_class c ON c.oid = i.inhrelid
    JOIN pg_attribute a ON a.attrelid = p.partrelid AND a.attnum = p.partattrs[0] JOIN pg_opclass o ON o.oid = p.partclass[0]
    WHERE p.partrelid = ANY (CAST(%s AS oid[])) AND p.partnatts = 1 AND o.opcdefault AND NOT EXISTS (
        SELECT FROM pg_collation l WHERE l.oid IN (a.attcollation, p.partcollation[0]) AND NOT l.collisdeterministic)"""
_KINDS: Final = {
    **dict.fromkeys(("smallint", "integer", "bigint"), ValueKind.INTEGER),
    **dict.fromkeys(("date", "timestamp without time zone", "timestamp with time zone"), ValueKind.TIME),
    **dict.fromkeys(("text", "character varying", "uuid"), ValueKind.TEXT),
}
# The meaning of a backslash depends on a setting.
_LITERAL: Final = r"\d+|'(?:[^'\\]|'')*'"
_LIST: Final = re.compile(rf"FOR VALUES IN \(((?:{_LITERAL})(?:, (?:{_LITERAL}))*)\)")
_RANGE: Final = re.compile(rf"FOR VALUES FROM \((?:({_LITERAL})|MINVALUE)\) TO \((?:({_LITERAL})|MAXVALUE)\)")


def row_range(column: str, type_name: str, bounds: str | None) -> RowRange | None:
    """None for a default or hash partition, and for bounds that only the database can compare."""
    kind = _KINDS.get(type_name)
    if kind is None or bounds is None:
        return None
    name = f"t.{quoted(column)}"
    listed, ranged = _LIST.fullmatch(bounds), _RANGE.fullmatch(bounds)
    try:
        if listed is not None:
            literals = re.findall(_LITERAL, listed[1])
            values = frozenset(_text(literal) if kind is ValueKind.TEXT else _number(literal, kind) for literal in literals)
            return RowRange(column, kind, f"{name} IN ({listed[1]})", values, terms=(name, "", ""))
        if ranged is not None and kind is not ValueKind.TEXT:
            low, high = (None if literal is None else _number(literal, kind) for literal in ranged.groups())
            return rows_between(column, kind, low, high, (name, ranged[1] or "", ranged[2] or ""))
    except ValueError:
        pass  # such as infinity
    return None


def _text(literal: str) -> str:
    return literal[1:-1].replace("''", "'") if literal.startswith("'") else literal


def _number(literal: str, kind: ValueKind) -> int:
    return int(_text(literal)) if kind is ValueKind.INTEGER else time_us(_text(literal))
