"""What `information_schema.columns` derives from a column's type and its modifier."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.changes.structure import ColumnStructure, DataType
from odradek.sql.runtime.ddl.column_origins import HEADER_SIZE

_BINARY_PRECISIONS: Final = {"int2": 16, "int4": 32, "int8": 64, "float4": 24, "float8": 53}
_FULL_TIME_PRECISION: Final = 6
_NO_INTERVAL_PRECISION: Final = 0xFFFF


def type_facts(column: ColumnStructure, types: Mapping[int, DataType]) -> dict[str, object]:
    declared = base = types[column.type_oid]
    modifier = column.modifier
    facts: dict[str, object] = {"is_nullable": "NO" if column.is_required or declared.is_required else "YES"}
    if declared.kind == "d":
        base, modifier = types[declared.inner_oid], declared.modifier
        facts |= {"domain_schema": declared.schema, "domain_name": declared.name}
    if column.collation is not None:
        facts |= {"collation_schema": column.collation[0], "collation_name": column.collation[1]}
    facts |= {"udt_schema": base.schema, "udt_name": base.name}
    if base.is_array:
        return facts | {"data_type": "ARRAY"}
    if base.schema != "pg_catalog":
        return facts | {"data_type": "USER-DEFINED"}
    return facts | {"data_type": base.sql_name} | _sizes(base.name, modifier)


def declaration(sql_name: str, modifier: int) -> str:
    """Add a modifier to the name of a type, as `format_type` does."""
    name = sql_name.removesuffix("[]")
    first_word, _, zone = name.partition(" ")
    if modifier < 0:
        return sql_name
    if name == "numeric":
        precision, scale = divmod(modifier - HEADER_SIZE, 1 << 16)
        name = f"numeric({precision},{scale})"
    elif first_word == "character":
        name = f"{name}({modifier - HEADER_SIZE})"
    elif first_word in ("time", "timestamp", "interval") and modifier & _NO_INTERVAL_PRECISION != _NO_INTERVAL_PRECISION:
        name = f"{first_word}({modifier & _NO_INTERVAL_PRECISION}) {zone}".rstrip()
    return name + "[]" * sql_name.endswith("[]")


def _sizes(type_name: str, modifier: int) -> dict[str, object]:
    match type_name:
        case "varchar" | "bpchar" if modifier >= 0:
            return {"character_maximum_length": modifier - HEADER_SIZE}
        case "bit" | "varbit" if modifier >= 0:
            return {"character_maximum_length": modifier}
        case "int2" | "int4" | "int8" | "float4" | "float8":
            scale = 0 if type_name.startswith("int") else None
            return {"numeric_precision": _BINARY_PRECISIONS[type_name], "numeric_precision_radix": 2, "numeric_scale": scale}
        case "numeric" if modifier >= 0:
            precision, scale = divmod(modifier - HEADER_SIZE, 1 << 16)
            return {"numeric_precision": precision, "numeric_precision_radix": 10, "numeric_scale": scale}
        case "numeric":
            return {"numeric_precision_radix": 10}
        case "date":
            return {"datetime_precision": 0}
        case "time" | "timetz" | "timestamp" | "timestamptz" | "interval":
            digits = modifier & _NO_INTERVAL_PRECISION
            return {"datetime_precision": _FULL_TIME_PRECISION if digits == _NO_INTERVAL_PRECISION else digits}
    return {}
