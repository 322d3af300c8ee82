"""Reads Avro data with the writer's schema and resolves it to the reader's, as Java's Avro does.

fastavro only decodes. Its own resolution takes the first union branch that a value can be promoted to, so a long loses digits in
`["double", "long"]`, and it returns defaults without their logical types.

For each pair of schemas we derive a decoding schema that has the writer's binary layout, and a function that converts what was decoded.
Where a union branch needs converting, the decoding schema wraps it in a record, which adds no bytes and identifies the branch.
"""

from __future__ import annotations

import io
from collections.abc import Callable, Mapping
from copy import deepcopy
from itertools import count
from operator import itemgetter
from typing import Any, Final, NamedTuple, final

import fastavro

from odradek.schema.avro.nodes import (
    ArrayType,
    Attributes,
    EnumType,
    FixedType,
    FullName,
    MapType,
    NamedType,
    Node,
    Primitive,
    RecordType,
    ResolvedType,
    UnionType,
    resolved,
)
from odradek.serde.avro_defaults import Defaults, is_named
from odradek.serde.avro_parsing import ParsedAvro
from odradek.values.avro import is_invalid_decimal

Convert = Callable[[Any], Any]


def _to_float(value: Any) -> Any:
    return float(value) if isinstance(value, int) else value


# Values that the writer's logical type has converted are left as they are.
_PROMOTIONS: Final[Mapping[tuple[str, str], Convert | None]] = {
    ("int", "long"): None,
    ("float", "double"): None,
    **{(whole, fraction): _to_float for whole in ("int", "long") for fraction in ("float", "double")},
    ("string", "bytes"): lambda value: value.encode() if isinstance(value, str) else value,
    ("bytes", "string"): lambda value: value.decode() if isinstance(value, bytes) else value,
}


@final
class SchemaMismatch(Exception):
    """The reader's schema cannot represent a value that was written."""


class _Part(NamedTuple):
    """A part of the decoding schema. `convert` is None if the decoded value is already the result."""

    schema: Any
    convert: Convert | None = None


def avro_reader(writer: ParsedAvro, reader: ParsedAvro, *, names_records: bool) -> Callable[[bytes], Any]:
    """A function that reads one value. It raises SchemaMismatch, or fastavro's errors for damaged data.

    With `names_records`, a record is returned as `(full name, record)` if its union has another record or a map.
    """
    schema, convert = _Resolver(writer, reader, names_records).root()
    parsed = fastavro.parse_schema(schema)
    if convert is None:
        return lambda payload: fastavro.schemaless_reader(io.BytesIO(payload), parsed, None)
    return lambda payload: convert(fastavro.schemaless_reader(io.BytesIO(payload), parsed, None))


@final
class _Resolver:
    def __init__(self, writer: ParsedAvro, reader: ParsedAvro, names_records: bool) -> None:
        self._writer = writer
        self._reader = reader
        self._names_records = names_records
        self._needs_conversion = names_records or writer.text != reader.text
        self._defaults = Defaults(reader.types, is_logical=True, names_records=names_records)
        self._numbers = count()
        self._records: dict[tuple[FullName, FullName | None], _Part] = {}

    def root(self) -> _Part:
        schema, convert = part = self._part(self._writer.root, self._reader.root)
        if isinstance(schema, dict) and schema["type"] == "record":
            return part
        # fastavro parses anything but a record again on each use.
        return _Part(self._wrapped("value", schema), itemgetter("value") if convert is None else lambda one: convert(one["value"]))

    def _part(self, writer: Node, reader: Node | None) -> _Part:
        """Without a reader the value is skipped, so its logical types are not decoded."""
        written = resolved(writer, self._writer.types)
        if isinstance(written, UnionType):
            return self._union(written, reader)
        if reader is None:
            return self._matched(written, None)
        branches = [resolved(one, self._reader.types) for one in (reader.branches if isinstance(reader, UnionType) else (reader,))]
        wanted = max(branches, key=lambda one: _closeness(written, one), default=None)
        if wanted is None or not _closeness(written, wanted):
            reason = f"{_name(written)} was written, and the reader expects {' or '.join(map(_name, branches))}"
            return _Part(self._matched(written, None).schema, _failing(reason))
        schema, convert = part = self._matched(written, wanted)
        if self._names_records and isinstance(wanted, RecordType) and is_named(branches):
            name = str(wanted.name)
            return _Part(schema, lambda value: (name, value if convert is None else convert(value)))
        return part

    def _matched(self, written: ResolvedType, wanted: Any) -> _Part:
        """`wanted` is None or a type that `written` resolves to."""
        assert not isinstance(written, UnionType), "unions are not nested"
        attributes = {} if wanted is None else _logical_attributes(written)
        match written:
            case Primitive():
                name = written.name.value
                promote = None if wanted is None else _PROMOTIONS.get((name, wanted.name.value))
                return _Part({**attributes, "type": name} if attributes else name, promote)
            case ArrayType():
                items, item = self._part(written.items, wanted and wanted.items)
                return _Part({**attributes, "type": "array", "items": items}, item and (lambda values: [item(one) for one in values]))
            case MapType():
                values, each = self._part(written.values, wanted and wanted.values)
                convert = each and (lambda found: {key: each(one) for key, one in found.items()})
                return _Part({**attributes, "type": "map", "values": values}, convert)
            case FixedType():
                return _Part({**attributes, "type": "fixed", "name": self._new_name(), "size": written.size})
            case EnumType():
                schema = {**attributes, "type": "enum", "name": self._new_name(), "symbols": list(written.symbols)}
                return _Part(schema, None if wanted is None or set(written.symbols) <= set(wanted.symbols) else _symbol_of(wanted))
            case RecordType():
                return self._record(written, wanted, attributes)

    def _union(self, written: UnionType, reader: Node | None) -> _Part:
        parts = [self._part(one, reader) for one in written.branches]
        converts = [one.convert for one in parts]
        if not any(converts):
            return _Part([one.schema for one in parts])
        by_field = {f"branch{index}": convert for index, convert in enumerate(converts)}

        def convert(wrapper: dict[str, Any]) -> Any:
            field, value = wrapper.popitem()
            inner = by_field[field]
            return value if inner is None else inner(value)

        return _Part([self._wrapped(field, one.schema) for field, one in zip(by_field, parts, strict=True)], convert)

    def _record(self, written: RecordType, wanted: RecordType | None, attributes: Attributes) -> _Part:
        key = written.name, None if wanted is None else wanted.name
        if key in self._records:
            return self._records[key]
        name = self._new_name()
        # A record can contain itself, so other uses look up the finished part when they convert a value.
        is_converted = wanted is not None and self._needs_conversion
        self._records[key] = _Part(name, (lambda value: (self._records[key].convert or dict)(value)) if is_converted else None)
        missing = {} if wanted is None else {one.name: one for one in wanted.fields}
        written_names = {one.name for one in written.fields}
        renamed = {alias: one.name for one in missing.values() if one.name not in written_names for alias in one.aliases}
        fields, skipped, converts = [], [], []
        for field in written.fields:
            match = missing.pop(field.name if field.name in missing else renamed.get(field.name, ""), None)
            part = self._part(field.type, None if match is None else match.type)
            fields.append({"name": field.name if match is None else match.name, "type": part.schema})
            if match is None:
                skipped.append(field.name)
            elif part.convert is not None:
                converts.append((match.name, part.convert))
        convert = None
        if wanted is not None and (required := [one.name for one in missing.values() if not one.has_default]):
            convert = _failing(f"No default value for field {required[0]} in {wanted.name}")
        elif wanted is not None and (skipped or converts or missing):
            convert = _record_conversion(skipped, converts, {one: self._defaults.of_field(str(wanted.name), one) for one in missing})
        self._records[key] = _Part(name, convert)
        return _Part({**attributes, "type": "record", "name": name, "fields": fields}, convert)

    def _wrapped(self, field: str, schema: Any) -> dict[str, Any]:
        return {"type": "record", "name": self._new_name(), "fields": [{"name": field, "type": schema}]}

    def _new_name(self) -> str:
        return f"Type{next(self._numbers)}"


def _closeness(written: ResolvedType, wanted: ResolvedType) -> int:
    """2 for the same type, 1 for one that the written type also resolves to, and 0 for any other."""
    if isinstance(written, Primitive) and isinstance(wanted, Primitive):
        return 2 if written.name == wanted.name else int((written.name.value, wanted.name.value) in _PROMOTIONS)
    if type(written) is not type(wanted):
        return 0
    if isinstance(written, FixedType) and isinstance(wanted, FixedType) and written.size != wanted.size:
        return 0
    if isinstance(written, NamedType) and isinstance(wanted, NamedType):
        names = (wanted.name, *wanted.aliases)
        return 2 if written.name == wanted.name else int(any(written.name.simple == one.simple for one in names))
    return 2


def _name(kind: ResolvedType) -> str:
    return str(kind.name) if isinstance(kind, Primitive | NamedType) else "an array" if isinstance(kind, ArrayType) else "a map"


def _logical_attributes(written: Primitive | ArrayType | MapType | NamedType) -> Attributes:
    size = written.size if isinstance(written, FixedType) else None
    return written.attributes if "logicalType" in written.attributes and not is_invalid_decimal(written.attributes, size) else {}


def _record_conversion(skipped: list[str], converts: list[tuple[str, Convert]], defaults: dict[str, Any]) -> Convert:
    mutable = [name for name, one in defaults.items() if isinstance(one, list | dict | tuple)]

    def convert(record: dict[str, Any]) -> dict[str, Any]:
        for name in skipped:
            del record[name]
        for name, inner in converts:
            record[name] = inner(record[name])
        record.update(defaults)
        for name in mutable:
            record[name] = deepcopy(defaults[name])
        return record

    return convert


def _symbol_of(wanted: EnumType) -> Convert:
    known = frozenset(wanted.symbols)

    def convert(symbol: str) -> str:
        if symbol in known:
            return symbol
        if wanted.default is None:
            raise SchemaMismatch(f"{wanted.name} has no symbol {symbol} and no default")
        return wanted.default

    return convert


def _failing(reason: str) -> Convert:
    """A mismatch is an error only for values that have the mismatched part."""

    def fail(_: Any) -> Any:
        raise SchemaMismatch(reason)

    return fail
