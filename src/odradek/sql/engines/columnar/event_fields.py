"""Reads chosen fields of many Avro records with one schema into Arrow arrays, as they were written. It skips the other fields."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, TypeAlias

import pyarrow as pa

from odradek.schema.avro import nodes
from odradek.sql.engines.adhoc.avro_columns import Read, list_reader, union_reader
from odradek.sql.engines.adhoc.avro_cursor import AvroCursor, Irregular, Numbers
from odradek.sql.engines.columnar.arrays import arrow_of
from odradek.values.avro import branch_names
from odradek.values.model import Expansion

# All of a value, nothing, or some fields of a record.
Wanted: TypeAlias = "bool | Mapping[str, Wanted]"

_NUMBER_LAYOUTS: Final = {"boolean": "u1", "float": "<f4", "double": "<f8"}


def field_reader(node: nodes.Node, types: nodes.NamedTypes, wanted: Wanted) -> Read:
    """A map is a list of entries. Raises Irregular and TypeTooLarge for a schema that it cannot read."""
    expansion = Expansion()

    def reader(node: nodes.Node, wanted: Wanted, depth: int) -> Read:
        expansion.count(depth)
        match nodes.resolved(node, types):
            case nodes.RecordType(fields=fields):
                parts = {field.name: wanted.get(field.name, False) if isinstance(wanted, Mapping) else wanted for field in fields}
                return _record({field.name: reader(field.type, parts[field.name], depth + 1) for field in fields})
            case nodes.UnionType(branches) as union:
                present = [index for index, name in enumerate(branch_names(union)) if name]
                if len(present) == 1:
                    return union_reader(len(branches), {present[0]: reader(branches[present[0]], wanted, depth + 1)}, None)
            case nodes.ArrayType(items):
                return list_reader(reader(items, wanted, depth + 1))
            case nodes.MapType(values):
                return list_reader(_record({"key": _primitive("string", bool(wanted)), "value": reader(values, wanted, depth + 1)}))
            case nodes.Primitive(name) if name is not nodes.PrimitiveName.NULL:
                return _primitive(name.value, bool(wanted))
        raise Irregular

    return reader(node, wanted, 0)


def _record(fields: Mapping[str, Read]) -> Read:
    def read(cursor: AvroCursor, at: Numbers) -> tuple[pa.Array, Numbers]:
        arrays = {}
        for name, read_field in fields.items():
            array, at = read_field(cursor, at)
            if array is not None:
                arrays[name] = array
        return pa.StructArray.from_arrays(list(arrays.values()), list(arrays)) if arrays else None, at

    return read


def _primitive(name: str, is_wanted: bool) -> Read:
    def read(cursor: AvroCursor, at: Numbers) -> tuple[pa.Array, Numbers]:
        if not is_wanted and not len(at):
            return None, at
        if name in ("string", "bytes"):
            starts, ends = cursor.span(at, None)
            # The cast to a string validates UTF-8.
            return cursor.binary(starts, ends).cast(pa.string() if name == "string" else pa.binary()) if is_wanted else None, ends
        if name in _NUMBER_LAYOUTS:
            numbers, at = cursor.number(at, _NUMBER_LAYOUTS[name])
        else:
            numbers, at = cursor.long(at, is_wanted=is_wanted)
        return arrow_of(numbers != 0 if name == "boolean" else numbers) if is_wanted else None, at

    return read
