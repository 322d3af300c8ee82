"""Converts the cells of a CSV row to the JSON types of a Protobuf message's or JSON Schema's fields.

An invalid cell is left unchanged, so that the serializer reports it.
"""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Any, Final

from odradek.base import long_numbers
from odradek.values.model import Type

_BOOLEANS: Final = {"true": True, "false": False}
_NUMBER: Final = re.compile(r"[+-]?(?:\d{1,100}(?:\.\d{0,100})?|\.\d{1,100})(?:e[+-]?\d{1,3})?", re.ASCII)
_NUMERIC_KINDS: Final = frozenset({"int", "float", "decimal", "date", "time", "timestamp"})


def typed_row(root: Type, row: Any) -> Any:
    """A field that accepts any text keeps its cell. In other fields, an empty cell is null or absent where the schema allows it."""
    if not isinstance(row, dict):
        return _typed_cell(root, row)
    result = dict(row)
    for field in root.fields if root.kind == "struct" else ():
        if row.get(field.name) == "" and not (field.is_required or field.type.is_nullable or _accepts_text(field.type)):
            del result[field.name]
        elif field.name in row:
            result[field.name] = _typed_cell(field.type, row[field.name])
    return result


def _branches(type_: Type) -> list[Type]:
    return [one.type for one in type_.fields] if type_.kind == "union" else [type_]


def _accepts_text(type_: Type) -> bool:
    return any(one.kind in ("string", "bytes", "any") and one.symbols is None for one in _branches(type_))


def _typed_cell(type_: Type, cell: Any) -> Any:
    if not isinstance(cell, str) or _accepts_text(type_):
        return cell
    text, kinds = cell.strip().lower(), {one.kind for one in _branches(type_)}
    if not cell and type_.is_nullable:
        return None
    if kinds & _NUMERIC_KINDS and _NUMBER.fullmatch(text):
        number = Decimal(text)
        return int(number) if "int" in kinds and number == int(number) else long_numbers.loads(str(number))
    return _BOOLEANS.get(text, cell) if "boolean" in kinds else cell
