"""Locates the parts of a declared type that a schema stores as a count of some time unit.

A path names a part: a dot and a backquoted name for each struct field, and `[]` for the items of an array or the values of a map.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from odradek.sql.language.formats.adaptation import TimeCount, matched_fields
from odradek.sql.language.types.sql_types import ArrayType, Field, MapType, SqlType, StructType, backquoted


def time_counts(written: SqlType, declared: SqlType, path: str = "") -> Iterator[tuple[str, TimeCount, SqlType]]:
    """Yield the path, the schema's type and the declared type of each such part."""
    match written, declared:
        case TimeCount() as count, _:
            yield path, count, declared
        case StructType() as source, StructType() as target:
            for new, old in matched_fields(source, target, is_writing=False)[0].items():
                yield from time_counts(old.type, new.type, f"{path}.{backquoted(new.name)}")
        case (ArrayType(item=before), ArrayType(item=after)) | (MapType(value=before), MapType(value=after)):
            yield from time_counts(before, after, f"{path}[]")


def with_parts(declared: SqlType, parts: Mapping[str, SqlType], path: str = "") -> SqlType:
    """Replace the types at some paths."""
    if isinstance(declared, StructType):
        return replace(
            declared, fields=tuple(Field(name, with_parts(one, parts, f"{path}.{backquoted(name)}")) for name, one in declared.fields)
        )
    if isinstance(declared, ArrayType):
        return ArrayType(with_parts(declared.item, parts, f"{path}[]"))
    if isinstance(declared, MapType):
        return MapType(declared.key, with_parts(declared.value, parts, f"{path}[]"))
    return parts.get(path, declared)
