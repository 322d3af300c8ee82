"""Names the PostgreSQL types whose events do not determine how their values compare or print."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from odradek.changes.source_types import DATABASE_COLLATION, GEOMETRIES, UNKNOWN_ORDER, SourceType, declared_collation, sorts_by_code_point
from odradek.connect.data.debezium_types import DOCUMENTED_DECIMAL
from odradek.connect.data.schema import Schema
from odradek.connect.databases.postgres.column_types import ColumnType, TableColumn

# A setting has turned these into text.
_ENCODED: Final = frozenset({"bytea", "numeric"})
_STANDARD_COLLATION: Final = re.compile(r"C\.utf-?8", re.IGNORECASE)
_COMPLETE_IN_EVENTS: Final = frozenset({"jsonb", "timestamptz", "interval"})


def database_collation_of(columns: Iterable[TableColumn]) -> dict[str, str]:
    """The entry for the database's default collation among a table's types, if it needs one."""
    collation = next((column.database_collation for column in columns), "")
    return {DATABASE_COLLATION: collation} if collation and not _STANDARD_COLLATION.fullmatch(collation) else {}


def source_type_of(kind: ColumnType, schema: Schema, column: TableColumn | None, money_scale: int | None) -> str:
    """Empty for any other type. `column` is None if the column has been dropped, and `money_scale` unless `money` is printed text."""
    column = column or TableColumn("", 0, -1, 0, True, False, "record", None)
    if kind.element is None or schema.items is None:
        found = _scalar_type(kind, schema, column, money_scale)
    else:
        element = _scalar_type(kind.element, schema.items, column, money_scale)
        found = element and element._replace(is_array=True)
    return "" if found is None else str(found)


def _scalar_type(kind: ColumnType, schema: Schema, column: TableColumn, money_scale: int | None) -> SourceType | None:
    is_printed = schema.type == "string" and not schema.name
    collation = column.collation
    if column.has_declared_collation:
        collation = declared_collation(collation, column.database_collation)
    # Without a collation, text sorts by code point and changes its case as the database's other text does.
    is_plain = collation == column.database_collation and sorts_by_code_point(collation)
    match kind.name:
        case "bpchar" | "citext" if not column.is_deterministic:
            # A reader would apply the collation without the padding or the lower case.
            return SourceType("nondeterministic text", collation=f"{UNKNOWN_ORDER}/{collation}")
        case "text" | "varchar" | "name" if not column.is_deterministic:
            return SourceType("nondeterministic text", collation=collation)
        case "text" | "varchar" | "name":
            return None if is_plain or not collation else SourceType("text", collation=collation)
        case "bpchar":
            return SourceType("char", kind.length_max, collation="" if is_plain else collation)
        case "citext":
            return SourceType("citext", collation=collation)
        case "enum":
            return SourceType("enum", labels=kind.labels)
        case "float4":
            return SourceType("real")
        case "numeric" if schema.doc == DOCUMENTED_DECIMAL.doc:
            return SourceType("numeric")
        case "interval" if schema.type == "int64":
            return SourceType("interval")
        case "bit" | "varbit" if schema.type == "bytes":
            return SourceType(kind.name, kind.modifier if kind.name == "bit" and kind.modifier > 0 else None)
        case "bit" | "varbit":
            return SourceType("bit text" if is_printed else "bit boolean")
        case "money" if money_scale is not None:
            return SourceType("money text", money_scale)
        case "hstore" if schema.type == "map":
            return SourceType("hstore map")
        case "money" | "oid":
            return SourceType(kind.name)
        case name if name in GEOMETRIES or name == "timetz":
            return SourceType(f"{name} text" if is_printed else name)
        case "other" | "array":
            return SourceType(_declared_name(column.declaration))
    if schema.type != "string" or kind.name in _ENCODED | _COMPLETE_IN_EVENTS:
        return None
    return SourceType(kind.name)


def _declared_name(declaration: str) -> str:
    """A user's type gets a prefix, because it may have the name of a type that SQL knows."""
    if declaration.endswith("[]"):
        return "nested array"
    name = re.sub(r"[^\w.]", "", declaration)
    return name if name.endswith("range") else f"record {name}"
