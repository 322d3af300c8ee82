"""Decodes the Avro records of one schema into Arrow columns, one field of all records at a time.

The shared reader defines the results. This module handles only the schemas and records that it would read without an error, so it also
validates the fields that the query does not use.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TypeAlias, final

import numpy as np
import pyarrow as pa

from odradek.schema.avro import nodes
from odradek.schema.protobuf.message_indexes import FIRST_MESSAGE
from odradek.serde.avro_parsing import parse_avro
from odradek.serde.errors import SerdeError
from odradek.serde.formats.codec import Codec, Decoding, open_codec
from odradek.serde.projection import ProjectionResolver
from odradek.serde.registered_schema import Schema
from odradek.sql.engines.adhoc.avro_cursor import AvroCursor, Irregular, Numbers, within
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.errors import SqlError
from odradek.sql.language.formats.adaptation import MICROSECOND_TIMES, UNSUPPORTED, TimeCount, matched_fields
from odradek.sql.language.formats.scalars import INTEGER_RANGES
from odradek.sql.language.formats.schema_types import outline_of, sql_type_of
from odradek.sql.language.types.sql_types import (
    BIGINT,
    INTEGER,
    STANDARD_TYPES,
    STRING,
    TIME,
    TIMESTAMP,
    ArrayType,
    DecimalType,
    Field,
    MapType,
    Primitive,
    SqlType,
    StructType,
)
from odradek.values.avro import branch_names
from odradek.values.model import DEFAULT_PRECISION, Type
from odradek.values.scalars import decimal_from_bytes

# Returns the values at these positions, or None if they are not wanted, and the positions after them.
Read: TypeAlias = Callable[[AvroCursor, Numbers], tuple[pa.Array, Numbers]]


class _Unsupported(Exception):
    """The schema is recursive, or its values need a conversion that can fail."""


def column_reader(
    schema: Schema,
    referenced: Mapping[str, Schema],
    row: StructType,
    used: Collection[str],
    resolve: Callable[[Codec], Decoding],
    *,
    checks_unused: bool,
) -> Read | None:
    """Return the reader of a struct with the `used` fields of `row`, or None. It raises Irregular, ArrowInvalid and SqlError.

    With `checks_unused`, there is no reader if schema resolution could fail for an unused field.
    """
    try:
        parsed = parse_avro(schema.text, {name: one.text for name, one in referenced.items()}, is_strict=False)
        codec = open_codec(schema, referenced, FIRST_MESSAGE)
        source = sql_type_of(codec)
        resolved = resolve(codec).type
        checked = [field.name for field in resolved.fields] if checks_unused else used
        if not _is_unchanged(codec.type, resolved, checked):
            return None
        if isinstance(root := nodes.resolved(parsed.root, parsed.types), nodes.RecordType):
            return _Builder(parsed.types).record(root, source, row, used)
    except _Unsupported, SerdeError, SqlError, RecursionError:
        pass
    return None


def _is_unchanged(written: Type, resolved: Type, used: Collection[str]) -> bool:
    """Whether schema resolution leaves the used fields as they were written."""
    if written is resolved:
        return True
    types, resolver = {one.name: one.type for one in written.fields}, ProjectionResolver()
    fields = (one for one in resolved.fields if one.name in used or one.name.upper() in used)
    return written.kind == resolved.kind and all(
        one.aliases == (one.name,) and resolver.resolution(types[one.name], one.type) is None for one in fields
    )


@final
class _Builder:
    """`source` is the SQL type of a schema's node, and `target` that of its column."""

    def __init__(self, definitions: nodes.NamedTypes) -> None:
        self._definitions = definitions

    def record(self, node: nodes.RecordType, source: SqlType, target: SqlType, used: Collection[str]) -> Read:
        reads, assemble = self._fields([one.type for one in node.fields], source, target, used)
        return _sequence(reads, assemble)

    def _fields(
        self, parts: Sequence[nodes.Node], source: SqlType, target: SqlType, used: Collection[str]
    ) -> tuple[list[Read], Callable[[Sequence[pa.Array], int], pa.Array]]:
        """Return the reader of each part, and the function that makes a struct from their results."""
        if not (isinstance(source, StructType) and isinstance(target, StructType) and target.fields):
            raise _Unsupported
        matches, _ = matched_fields(source, target, is_writing=False)
        targets = {old.name: new for new, old in matches.items()}
        reads = [
            self._value(part, old.type, targets.get(old.name, old).type, old.name in targets and targets[old.name].name in used)
            for part, old in zip(parts, source.fields, strict=True)
        ]
        wanted = [(source.fields.index(matches[one]) if one in matches else None, one.type) for one in target.fields if one.name in used]

        def assemble(arrays: Sequence[pa.Array], count: int) -> pa.Array:
            return _struct([pa.nulls(count, storage_of(kind).arrow) if index is None else arrays[index] for index, kind in wanted])

        return reads, assemble

    def _value(self, node: nodes.Node, source: SqlType, target: SqlType, is_wanted: bool) -> Read:
        found = nodes.resolved(node, self._definitions)
        used = [one.name for one in target.fields] if is_wanted and isinstance(target, StructType) else []
        if source == UNSUPPORTED:
            raise _Unsupported
        if isinstance(found, nodes.RecordType):
            return self.record(found, source, target, used)
        if isinstance(found, nodes.UnionType):
            indexes = [index for index, name in enumerate(branch_names(found)) if name]
            if len(indexes) == 1:
                return union_reader(
                    len(found.branches), {indexes[0]: self._value(found.branches[indexes[0]], source, target, is_wanted)}, None
                )
            reads, assemble = self._fields([found.branches[index] for index in indexes], source, target, used)
            return union_reader(len(found.branches), dict(zip(indexes, reads, strict=True)), assemble)
        if isinstance(found, nodes.ArrayType | nodes.MapType):
            return self._collection(found, source, target, is_wanted)
        if target.base in STANDARD_TYPES and not is_wanted:
            target = source
        elif target.base in MICROSECOND_TIMES and source in (TIME, TIMESTAMP) and target.base.startswith(f"{source.base}_"):
            return _in_microseconds(_scalar(found, source, is_wanted))
        elif isinstance(source, TimeCount) and (outline_of(target).kind, outline_of(target).unit) == (source.time.kind, source.time.unit):
            target = source
        source, target = (Primitive(one.base) if isinstance(one, TimeCount) else one for one in (source, target))
        if source != target and (source, target) != (INTEGER, BIGINT):
            raise _Unsupported
        return _scalar(found, source, is_wanted)

    def _collection(self, node: nodes.ArrayType | nodes.MapType, source: SqlType, target: SqlType, is_wanted: bool) -> Read:
        if isinstance(node, nodes.ArrayType) and isinstance(source, ArrayType) and isinstance(target, ArrayType):
            return list_reader(self._value(node.items, source.item, target.item, is_wanted))
        if not (isinstance(source, MapType) and isinstance(target, MapType) and source.key == STRING):
            raise _Unsupported
        if isinstance(node, nodes.ArrayType):
            old, new = (StructType((Field("key", one.key), Field("value", one.value))) for one in (source, target))
            entries = list_reader(self._value(node.items, old, new, is_wanted))
        else:
            parts = [_bytes(None, STRING, is_wanted), self._value(node.values, source.value, target.value, is_wanted)]
            entries = list_reader(_sequence(parts, lambda arrays, _: _struct(arrays if is_wanted else [])))
        storage = storage_of(target)

        def without_repeated_keys(cursor: AvroCursor, at: Numbers) -> tuple[pa.Array, Numbers]:
            array, at = entries(cursor, at)
            return storage.array(storage.values(array)), at

        return without_repeated_keys if is_wanted else entries


def _in_microseconds(milliseconds: Read) -> Read:
    def read(cursor: AvroCursor, at: Numbers) -> tuple[pa.Array, Numbers]:
        array, at = milliseconds(cursor, at)
        return array.cast(pa.duration("ms")).cast(pa.duration("us")).cast(pa.int64()), at

    return read


def _struct(arrays: Sequence[pa.Array]) -> pa.Array:
    return pa.StructArray.from_arrays(arrays, [f"f{index}" for index in range(len(arrays))]) if arrays else None


def _sequence(reads: Sequence[Read], assemble: Callable[[Sequence[pa.Array], int], pa.Array]) -> Read:
    def read(cursor: AvroCursor, at: Numbers) -> tuple[pa.Array, Numbers]:
        arrays = []
        for one in reads:
            array, at = one(cursor, at)
            arrays.append(array)
        return assemble(arrays, len(at)), at

    return read


def union_reader(count: int, branches: Mapping[int, Read], assemble: Callable[[Sequence[pa.Array], int], pa.Array] | None) -> Read:
    """`branches` omits null. Several branches become a struct."""

    def read(cursor: AvroCursor, at: Numbers) -> tuple[pa.Array, Numbers]:
        chosen, at = cursor.index(at, count)
        arrays = []
        for index, branch in branches.items():
            if (is_chosen := chosen == index).all():
                array, at = branch(cursor, at)
            else:
                array, at[is_chosen] = branch(cursor, at[is_chosen])
                array = None if array is None else array.take(pa.array(is_chosen.cumsum() - 1, mask=~is_chosen))
            arrays.append(array)
        if assemble is None or (struct := assemble(arrays, len(at))) is None:
            return arrays[0], at
        return struct.take(pa.array(np.arange(len(at)), mask=~np.isin(chosen, list(branches)))), at

    return read


def list_reader(item: Read) -> Read:
    """Each round reads the next item of all lists that have one."""

    def read(cursor: AvroCursor, at: Numbers) -> tuple[pa.Array, Numbers]:
        at, rows, left = at.copy(), np.arange(len(at)), np.zeros(len(at), np.int64)
        arrays, owners, item_count = [], list[Numbers](), 0
        while len(rows) or not owners:
            starting = rows[left[rows] == 0]
            counts, at[starting] = cursor.long(at[starting])
            # The block's size in bytes follows a negative count.
            if len(sized := starting[counts < 0]):
                _, at[sized] = cursor.long(at[sized])
            left[starting] = abs(counts)
            rows = rows[left[rows] != 0]
            if (item_count := item_count + len(rows)) > cursor.size:
                raise Irregular
            array, at[rows] = item(cursor, at[rows])
            left[rows] -= 1
            arrays.append(array)
            owners.append(rows)
        if arrays[0] is None:
            return None, at
        owner = np.concatenate(owners)
        offsets = np.bincount(owner + 1, minlength=len(at) + 1).cumsum().astype(np.int32)
        return pa.ListArray.from_arrays(offsets, pa.concat_arrays(arrays).take(owner.argsort(kind="stable"))), at

    return read


def _scalar(node: nodes.Primitive | nodes.EnumType | nodes.FixedType, sql_type: SqlType, is_wanted: bool) -> Read:
    if isinstance(node, nodes.FixedType):
        return _bytes(node.size, sql_type, is_wanted)
    name = "enum" if isinstance(node, nodes.EnumType) else node.name.value
    if name in ("string", "bytes"):
        return _bytes(None, sql_type, is_wanted)
    symbols = pa.array(node.symbols if isinstance(node, nodes.EnumType) else [], pa.string())
    stored = storage_of(sql_type).arrow

    def read(cursor: AvroCursor, at: Numbers) -> tuple[pa.Array, Numbers]:
        if name == "enum":
            numbers, at = cursor.index(at, len(symbols))
            return symbols.take(numbers) if is_wanted else None, at
        if name in ("int", "long"):
            numbers, at = cursor.long(at, is_wanted=is_wanted)
        else:
            numbers, at = cursor.number(at, {"boolean": "u1", "float": "<f4", "double": "<f8"}[name])
        if not is_wanted:
            return None, at
        array = pa.array(numbers)
        # The reader of rows judges an invalid `int` or a time outside its day.
        if name == "int":
            array = array.cast(pa.int32())
        if sql_type == TIME:
            array = within(*INTEGER_RANGES["TIME"], array)
        return array.cast(stored), at

    return read


def _bytes(size: int | None, sql_type: SqlType, is_wanted: bool) -> Read:
    storage = storage_of(sql_type)
    if isinstance(sql_type, DecimalType) and not 0 <= sql_type.scale <= DEFAULT_PRECISION:
        raise _Unsupported

    def read(cursor: AvroCursor, at: Numbers) -> tuple[pa.Array, Numbers]:
        starts, ends = cursor.span(at, size)
        if not isinstance(sql_type, DecimalType):
            # The cast to a string validates UTF-8.
            array = cursor.binary(starts, ends).cast(storage.arrow)
            return array if is_wanted else None, ends
        numbers = cursor.int128(starts, ends)
        if not is_wanted:
            return None, ends
        if not storage.is_plain:
            return storage.array([decimal_from_bytes(one, sql_type.scale) for one in cursor.binary(starts, ends).to_pylist()]), ends
        array = pa.Array.from_buffers(storage.arrow, len(at), [None, numbers])
        array.validate(full=True)
        return array, ends

    return read
