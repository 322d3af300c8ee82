"""Removes the fields of a struct type that cannot be columns together with the others.

Iceberg identifies a nested column by its dotted path, so `{"a.b": 1}` and `{"a": {"b": 1}}` name the same column. Its data files use
escaped names, so `a-b` and `a_x2Db` collide as well. Trino and Spark ignore case, and cannot read a table that has both `id` and `ID`.
A value with a removed field does not fit the struct and is kept as bytes.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Final

import pyarrow as pa

from odradek.tables.json_limits import COLUMNS_MAX

_ELEMENT: Final = ".element"
# A name with a dot, or one that looks escaped.
_SUSPECT: Final = re.compile(r"\.|_x[0-9A-F]|^_\d")


def without_clashes(wanted: pa.DataType, existing: pa.DataType | None = None, *, ignores_case: bool = False) -> pa.DataType:
    """`wanted` without the fields that collide or exceed `COLUMNS_MAX`. It includes `existing`, whose fields all stay."""
    fold: Callable[[str], str] = str.lower if ignores_case else str
    return _pruned(wanted, existing, "", set() if existing is None else set(map(fold, _paths_below(existing, "", ""))), fold)


def _paths_below(column_type: pa.DataType, path: str, short_path: str) -> Iterator[str]:
    """Iceberg also finds a field of a list's structs by a short path, which omits `element`."""
    if pa.types.is_list(column_type):
        element = column_type.value_type
        yield from (path + _ELEMENT, short_path + _ELEMENT)
        yield from _paths_below(element, path + _ELEMENT, short_path if pa.types.is_struct(element) else short_path + _ELEMENT)
    elif pa.types.is_struct(column_type):
        for field in column_type:
            below = f"{path}.{field.name}", f"{short_path}.{field.name}"
            yield from below
            yield from _paths_below(field.type, *below)


def _pruned(wanted: pa.DataType, existing: pa.DataType | None, path: str, taken: set[str], fold: Callable[[str], str]) -> pa.DataType:
    """The type of the column at `path`; adds the paths below it to `taken`. If nothing is left of it, it is text, which holds any JSON."""
    if pa.types.is_list(wanted):
        if existing is None and path + _ELEMENT in taken:
            return pa.string()
        taken.add(path + _ELEMENT)
        return pa.list_(_pruned(wanted.value_type, None if existing is None else existing.value_type, path + _ELEMENT, taken, fold))
    if not pa.types.is_struct(wanted):
        return wanted
    known = {} if existing is None else {field.name: field.type for field in existing}
    siblings = {fold(_escaped(name)) for name in known}
    kept: dict[str, pa.DataType] = {}
    # Plain names go first, so that a single odd value cannot take their columns away.
    for field in sorted(wanted, key=lambda one: _SUSPECT.search(one.name) is not None):
        below, escaped = fold(f"{path}.{field.name}"), fold(_escaped(field.name))
        if field.name not in known:
            if len(taken) >= COLUMNS_MAX or below in taken or escaped in siblings:
                continue
            taken.add(below)
            siblings.add(escaped)
        kept[field.name] = _pruned(field.type, known.get(field.name), below, taken, fold)
        if pa.types.is_list(kept[field.name]):
            taken.update(map(fold, _paths_below(kept[field.name], below, below)))
    return pa.struct([field.with_type(kept[field.name]) for field in wanted if field.name in kept]) if kept else pa.string()


def _escaped(name: str) -> str:
    """The name in a data file, where Iceberg allows only what Avro allows."""
    text = "".join(one if one.isalnum() or one == "_" else f"_x{ord(one):X}" for one in name)
    return f"_{text}" if text[:1].isdigit() else text
