"""The SQL type of each value type, and the conversions of values in both directions. These are ksqlDB's rules.

SQL's times have milliseconds. Avro's other time types are therefore BIGINT in their own unit, and Protobuf's are truncated with a warning.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final

from odradek.changes.column_types import DEBEZIUM_TIMES
from odradek.serde.formats.codec import Codec, Decoding
from odradek.serde.formats.json_schema import JsonSchemaCodec
from odradek.sql.errors import LimitExceeded
from odradek.sql.language.formats.adaptation import MICROSECOND_TIMES, UNSUPPORTED, OpenDecimalType, TimeCount, UnsignedType, adapter
from odradek.sql.language.formats.json_format import encode_json, with_java_doubles
from odradek.sql.language.formats.marked_text import MarkedText, marked_sql_type
from odradek.sql.language.formats.scalars import fit_decimal, in_range
from odradek.sql.language.types import sql_types as t
from odradek.values.conversion import Convert, chained, conversion, entries_to_map, map_to_entries
from odradek.values.model import DEFAULT_PRECISION, PER_SECOND, TIME_KINDS, Expansion, Field, Kind, Type, TypeTooLarge
from odradek.values.typed_text import marked_type

log = logging.getLogger("odradek.sql")

_SCALARS: Final = {"boolean": t.BOOLEAN, "float": t.DOUBLE, "string": t.STRING, "bytes": t.BYTES, "date": t.DATE}
_KINDS: Final[Mapping[str, Kind]] = {
    "BOOLEAN": "boolean",
    "INTEGER": "int",
    "BIGINT": "int",
    "DOUBLE": "float",
    "DECIMAL": "decimal",
    "STRING": "string",
    "BYTES": "bytes",
    "DATE": "date",
    "TIME": "time",
    "TIMESTAMP": "timestamp",
}
_DEBEZIUM_TYPES: Final = {
    "io.debezium.time.ZonedTimestamp": t.TIMESTAMP_TZ,
    "io.debezium.time.Interval": t.INTERVAL,
    "io.debezium.time.MicroDuration": t.INTERVAL,
    "io.debezium.data.Json": t.JSONB,
    "io.debezium.data.VariableScaleDecimal": t.NUMERIC,
}
_NANOS_PER_MS: Final = 10**6


def sql_type_of(codec: Decoding) -> t.SqlType:
    """Field names keep their case. Raises LimitExceeded."""
    return _sql_type(codec.type)


def ksql_type_of(codec: Decoding) -> t.SqlType:
    """Like `sql_type_of`, with the decimals that the JSON Schema of a class marks."""
    return _sql_type(codec.type, partial(marked_sql_type, is_standard=False))


def standard_type_of(codec: Decoding, *, is_debezium: bool) -> t.SqlType:
    """Like `sql_type_of`, with the types that the standard dialect infers."""

    def special(type_: Type) -> t.SqlType | None:
        if (marked := marked_sql_type(type_, is_standard=True)) is not None:
            return marked
        name = str(type_.properties.get("connect.name") or type_.properties.get("title"))
        time = DEBEZIUM_TIMES.get(name, type_)
        if time.kind in TIME_KINDS:
            return (
                t.DATE if time.kind == "date" else t.TIME_US if time.kind == "time" else t.TIMESTAMP_US if time.is_local else t.TIMESTAMP_TZ
            )
        if type_.kind == "decimal" and type_.scale is None:
            return t.NUMERIC
        return _DEBEZIUM_TYPES.get(name) if is_debezium or (type_.kind == "string" and not isinstance(codec, JsonSchemaCodec)) else None

    return _sql_type(codec.type, special)


def _nanoseconds(type_: Type) -> t.SqlType | None:
    """Protobuf's times, for a record that has a column of the standard dialect. They then reach `adapter` with all their digits."""
    return _time_count("BIGINT", Type(type_.kind, unit="ns")) if type_.kind in ("time", "timestamp") and type_.name else None


def _sql_type(root: Type, special: Callable[[Type], t.SqlType | None] = lambda type_: None) -> t.SqlType:
    expansion = Expansion()

    def struct(fields: Iterable[Field], enclosing: tuple[int, ...]) -> tuple[t.Field, ...]:
        return tuple(t.Field(one.name, of(one.type, enclosing)) for one in fields)

    def of(type_: Type, enclosing: tuple[int, ...]) -> t.SqlType:
        expansion.count(len(enclosing))
        if type_.fields and id(type_.fields) in enclosing:
            return UNSUPPORTED
        if (found := special(type_)) is not None:
            return found
        inside = (*enclosing, id(type_.fields))
        match type_.kind:
            case "struct" | "union":
                groups = (t.Field(name, t.StructType(struct(fields, inside))) for name, fields in _oneofs(type_).items())
                return t.StructType((*groups, *struct((one for one in type_.fields if one.oneof is None), inside)))
            case "list":
                item = of(type_.item, inside)
                parts = dict(item.fields) if type_.is_entries and isinstance(item, t.StructType) else {}
                return t.MapType(parts["key"], parts["value"]) if parts else t.ArrayType(item)
            case "map" if type_.properties.get("type") != "array":
                return t.MapType(of(type_.key, inside), of(type_.item, inside))
        return _scalar(type_)

    try:
        return of(root, ())
    except TypeTooLarge as error:
        raise LimitExceeded(str(error)) from None


def outline_of(declared: t.SqlType) -> Type:
    """Return the kinds and field names of a declared type."""
    if isinstance(declared, t.StructType):
        return Type("struct", fields=[Field(one.name, outline_of(one.type)) for one in declared.fields])
    if isinstance(declared, t.ArrayType):
        return Type("list", parts=(outline_of(declared.item),))
    if isinstance(declared, t.MapType):
        return Type("map", parts=(outline_of(declared.key), outline_of(declared.value)))
    return MICROSECOND_TIMES.get(declared.base) or Type(_KINDS.get(declared.base, "any"))


def _scalar(type_: Type) -> t.SqlType:
    match type_.kind:
        case "int" if type_.is_unsigned:
            return t.BIGINT if type_.bits < 64 else UnsignedType("BIGINT")
        case "int" if time := DEBEZIUM_TIMES.get(str(type_.properties.get("connect.name") or type_.properties.get("title"))):
            return _time_count("INTEGER" if type_.bits < 64 else "BIGINT", time)
        case "int":
            return t.INTEGER if type_.bits < 64 else t.BIGINT
        case "decimal":
            return _decimal(type_)
        case "uuid":
            return t.STRING if type_.size is None else t.BYTES
        case "time" | "timestamp":
            return (
                t.PRIMITIVES[type_.kind.upper()]
                if type_.name or (type_.unit == "ms" and not type_.is_local)
                else _time_count("BIGINT", type_)
            )
    return _SCALARS.get(type_.kind, UNSUPPORTED)


def _time_count(base: str, time: Type) -> TimeCount:
    return TimeCount(base, time, units_per_ms=PER_SECOND[time.unit] // 1_000)


def _decimal(type_: Type) -> t.DecimalType:
    return (OpenDecimalType if type_.scale is None else t.DecimalType)(type_.precision or DEFAULT_PRECISION, type_.scale or 0)


def _oneofs(struct: Type) -> dict[str, list[Field]]:
    """Each oneof becomes a struct, whose name ends with its index."""
    names = dict.fromkeys(one.oneof for one in struct.fields if one.oneof)
    return {f"{name}_{index}": [one for one in struct.fields if one.oneof == name] for index, name in enumerate(names)}


def decoder_of(codec: Decoding, declared: t.SqlType) -> Convert:
    """Return the function from a payload to a value of the declared type."""
    read = chained(codec.decoder(), value_reader(codec.type, declared, codec.name))
    assert read is not None
    return read


def value_reader(written: Type, declared: t.SqlType, schema_name: str | None = None) -> Convert | None:
    """Return the conversion of exact values other than null to the declared type."""
    if t.is_standard_only(declared):
        read = conversion(written, lambda one: None if _nanoseconds(one) else _read_rule(schema_name, one))
        return chained(read, adapter(_sql_type(written, _nanoseconds), declared))
    adapt = adapter(_sql_type(written), declared)
    return chained(conversion(written, partial(_read_rule, schema_name)), adapt)


def encoder_of(codec: Codec, declared: t.SqlType) -> Convert:
    """Return the function from a non-null value of the declared type to a payload."""
    adapt = adapter(declared, _sql_type(codec.type, _marked_text), is_writing=True)
    write = chained(adapt, conversion(codec.type, _write_rule, is_writing=True))
    encode = codec.encoder(lambda data: encode_json(with_java_doubles(data))) if isinstance(codec, JsonSchemaCodec) else codec.encoder()
    return encode if write is None else lambda value: encode(write(value))


def _marked_text(type_: Type) -> t.SqlType | None:
    return None if marked_type(type_) is None else MarkedText("STRING", _sql_type(type_))


def _read_rule(schema_name: str | None, type_: Type) -> Convert | None:
    match type_.kind:
        case "union":
            nulls = dict.fromkeys(one.name for one in type_.fields)
            return lambda branch: nulls | branch
        case "struct" if oneofs := _oneofs(type_):
            return partial(_grouped, oneofs)
        case "decimal" if type_.name and type_.scale is not None:
            # A Protobuf value has its own scale.
            return _fitter(_decimal(type_))
        case "time" | "timestamp" if type_.name:
            return _to_milliseconds(type_.kind.upper(), schema_name)
    return entries_to_map if type_.is_entries else None


def _fitter(sql_type: t.DecimalType) -> Convert:
    return lambda value: fit_decimal(value, sql_type)


def _grouped(oneofs: dict[str, list[Field]], struct: dict[str, Any]) -> dict[str, Any]:
    groups = {name: {one.name: struct.pop(one.name) for one in fields} for name, fields in oneofs.items()}
    return {name: group if any(one is not None for one in group.values()) else None for name, group in groups.items()} | struct


def _to_milliseconds(base: str, schema_name: str | None) -> Convert:
    has_warned = False

    def convert(nanos: int) -> int:
        nonlocal has_warned
        if not has_warned and nanos % _NANOS_PER_MS:
            has_warned = True
            log.warning("times are truncated to milliseconds", extra={"schema": schema_name})
        return in_range(nanos // _NANOS_PER_MS, base)

    return convert


def _write_rule(type_: Type) -> Convert | None:
    match type_.kind:
        case "union":
            return lambda struct: _chosen(struct) or None
        case "struct" if oneofs := _oneofs(type_):
            return partial(_flattened, oneofs)
        case "decimal" if "title" not in type_.properties:
            # Only JSON, which marks a decimal with a title, needs no fixed scale.
            return _fitter(_decimal(type_))
        case "time" | "timestamp" if type_.name:
            return lambda milliseconds: milliseconds * _NANOS_PER_MS
    return map_to_entries if type_.is_entries else None


def _flattened(oneofs: Iterable[str], struct: dict[str, Any]) -> dict[str, Any]:
    result = dict(struct)
    for name in oneofs:
        result |= _chosen(result.pop(name, None) or {})
    return result


def _chosen(alternatives: dict[str, Any]) -> dict[str, Any]:
    chosen = {name: value for name, value in alternatives.items() if value is not None}
    if len(chosen) > 1:
        raise ValueError(f"only one of the fields {', '.join(chosen)} may be set, because they belong to one union or oneof")
    return chosen
