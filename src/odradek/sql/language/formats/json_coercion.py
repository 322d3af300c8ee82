"""Converts decoded JSON to a SQL type with ksqlDB's coercions. Fractions arrive as `Decimal`, so no digits are lost."""

from __future__ import annotations

import math
import re
from decimal import Decimal
from typing import Any, Final, NamedTuple

import msgspec

from odradek.sql.language.formats.scalars import INTEGER_RANGES, fit_decimal, in_range, text_parser
from odradek.sql.language.formats.standard_values import from_number
from odradek.sql.language.functions.standard import documents
from odradek.sql.language.types.sql_types import (
    BIGINT,
    DATE,
    DOUBLE,
    JSON,
    JSONB,
    STANDARD_TYPES,
    TIMESTAMP_TZ,
    TIMESTAMP_US,
    ArrayType,
    DecimalType,
    MapType,
    SqlType,
    StructType,
)
from odradek.sql.sqlstates import OUT_OF_RANGE
from odradek.values.conversion import Convert
from odradek.values.inference import FLOAT_NAMES
from odradek.values.json_schema import UNION_FIELD

# A JSON Schema union becomes a struct with one such field per alternative.
_UNION_FIELD_NAME: Final = re.compile(rf"(?:{UNION_FIELD}|io\.confluent\.connect\.json\.OneOf\.field\.)[0-9]+", re.IGNORECASE)
_JSON_KINDS: Final = {bool: "boolean", int: "number", Decimal: "number", str: "string", list: "array", dict: "object"}
DOUBLE_RANGE_PROBLEM: Final = "the number is out of range for DOUBLE; declare a NUMERIC"
# The default with which a view or a persistent query has `JsonRules.keeps_json`.
JSON_TEXT: Final = "json-text"
_TIME_WITH_OFFSET: Final = re.compile(r".*:\d\d(\.\d+)?(Z|[+-][\d:]+)")
_encode: Final = msgspec.json.Encoder(decimal_format="number").encode


class JsonRules(NamedTuple):
    # An integer type cuts off a fraction, as in ksqlDB.
    truncates: bool = False
    # An array in a text column is its JSON. ksqlDB removes the quotes of its strings.
    keeps_json: bool = False
    # No user has chosen the types. As in an ad hoc query, a string then does not fit a number, nor a number a time.
    # A key matches only in its own case, and a time has an offset only in a timestamptz.
    is_inferred: bool = False


NO_RULES: Final = JsonRules()


class CoercionError(ValueError):
    """A value does not fit its type. The message has the value's path but not its content, which may be sensitive."""

    def __init__(self, reason: str, path: str, sqlstate: str | None = None) -> None:
        super().__init__(f"{reason}, path: ${path}")
        self.reason = reason
        self.path = path
        self.sqlstate = sqlstate


def at_path(error: ValueError, step: str) -> CoercionError:
    if isinstance(error, CoercionError):
        return CoercionError(error.reason, step + error.path, error.sqlstate)
    return CoercionError(str(error), step)


def coercion(sql_type: SqlType, rules: JsonRules = NO_RULES) -> Convert:
    """Return the conversion of a JSON value other than null."""
    if isinstance(sql_type, ArrayType):
        return _array(sql_type, rules)
    if isinstance(sql_type, MapType):
        return _map(sql_type, rules)
    if isinstance(sql_type, StructType):
        is_union = sql_type.fields and all(_UNION_FIELD_NAME.fullmatch(field.name) for field in sql_type.fields)
        return _union(sql_type, rules) if is_union else _struct(sql_type, rules)
    if sql_type.base == "STRING":
        return _json_text if rules.keeps_json else _text
    if sql_type in (JSON, JSONB):
        return documents.encoded if sql_type == JSONB else lambda value: _encode(value).decode()
    parse, standard_number = text_parser(sql_type), from_number(sql_type)
    truncates, rejected_kinds = rules.truncates, _other_kinds(sql_type) if rules.is_inferred else ()
    checks_offset = rules.is_inferred and sql_type in (TIMESTAMP_US, TIMESTAMP_TZ)

    def convert(value: Any) -> Any:
        kind = type(value)
        if kind in rejected_kinds and not (sql_type == DOUBLE and value in FLOAT_NAMES):
            raise _mismatch(value, sql_type)
        if sql_type.base == "BOOLEAN":
            if kind is bool:
                return value
        elif kind is str:
            parsed = parse(value)
            if checks_offset and bool(_TIME_WITH_OFFSET.fullmatch(value)) != (sql_type == TIMESTAMP_TZ):
                raise ValueError("the field has times with and without an offset; declare it with CREATE STREAM, as timestamptz or as text")
            return _double(parsed, truncates) if sql_type.base == "DOUBLE" and "Infinity" not in value else parsed
        elif kind is int or kind is Decimal:
            if isinstance(sql_type, DecimalType):
                return fit_decimal(Decimal(value), sql_type)
            if sql_type.base == "DOUBLE":
                return _double(float(Decimal(value)), truncates)
            if sql_type.base in INTEGER_RANGES:
                # Clamping first keeps 1e999999999 from being expanded.
                whole = in_range(int(max(-(2**64), min(value, 2**64))), sql_type.base)
                if whole != value and not truncates and sql_type.base in ("INTEGER", "BIGINT"):
                    raise ValueError(f"{sql_type} cannot hold a fraction; declare a DOUBLE or DECIMAL, or set ksql.arithmetic=ksqldb")
                return whole
            if sql_type.base in STANDARD_TYPES:
                return standard_number(value)
        raise _mismatch(value, sql_type)

    return convert


def _other_kinds(inferred: SqlType) -> tuple[type, ...]:
    """The kinds of JSON values that only a declared column of this type would convert. Decimals can be strings."""
    if inferred in (DATE, TIMESTAMP_US, TIMESTAMP_TZ):
        return int, Decimal
    return (str,) if inferred in (BIGINT, DOUBLE) else ()


def _double(number: float, truncates: bool) -> float:
    """`number` was written as a finite one."""
    if math.isinf(number) and not truncates:
        raise CoercionError(f"{DOUBLE_RANGE_PROBLEM}, or set ksql.arithmetic=ksqldb", "", OUT_OF_RANGE)
    return number


def _mismatch(value: Any, sql_type: SqlType) -> ValueError:
    return ValueError(f"Can't convert type. sourceType: {_JSON_KINDS.get(type(value), 'null')}, requiredType: {sql_type}")


def _text(value: Any) -> str:
    if isinstance(value, str):
        return value
    if isinstance(value, list):
        return "[" + ", ".join(map(_text, value)) + "]"
    return _encode(value).decode()


def _json_text(value: Any) -> str:
    return value if isinstance(value, str) else _encode(value).decode()


def _array(sql_type: ArrayType, rules: JsonRules) -> Convert:
    convert_item = coercion(sql_type.item, rules)

    def convert(value: Any) -> list[Any]:
        if not isinstance(value, list):
            raise _mismatch(value, sql_type)
        items: list[Any] = []
        try:
            for item in value:
                items.append(None if item is None else convert_item(item))  # noqa: PERF401 - the length locates the error
        except ValueError as error:
            raise at_path(error, f"[{len(items)}]") from None
        return items

    return convert


def _map(sql_type: MapType, rules: JsonRules) -> Convert:
    convert_value = coercion(sql_type.value, rules)

    def convert(value: Any) -> dict[Any, Any]:
        if isinstance(value, list) and value and all(isinstance(entry, dict) and entry.keys() == {"key", "value"} for entry in value):
            # Connect's JSON Schema converter writes a map with optional keys as an array of entries.
            value = {None if entry["key"] is None else _text(entry["key"]): entry["value"] for entry in value}
        elif value == []:
            value = {}
        if not isinstance(value, dict):
            raise _mismatch(value, sql_type)
        try:
            return {key: None if item is None else convert_value(item) for key, item in value.items()}
        except ValueError as error:
            raise at_path(error, ".*") from None

    return convert


def _struct(sql_type: StructType, rules: JsonRules) -> Convert:
    fields = [(field.name, coercion(field.type, rules)) for field in sql_type.fields]
    folds_case = not (rules.is_inferred and sql_type.keeps_case)

    def convert(value: Any) -> dict[str, Any]:
        if not isinstance(value, dict):
            raise _mismatch(value, sql_type)
        # An exact match wins over one in another case.
        found = {key.upper(): item for key, item in value.items()} | value if folds_case else value
        result = {}
        for name, convert_field in fields:
            item = found.get(name)
            try:
                result[name] = None if item is None else convert_field(item)
            except ValueError as error:
                raise at_path(error, f".{name}") from None
        return result

    return convert


def _union(sql_type: StructType, rules: JsonRules) -> Convert:
    branches = [(field, coercion(field.type, rules)) for field in sql_type.fields]
    as_struct = _struct(sql_type, rules)

    def convert(value: Any) -> Any:
        if isinstance(value, dict) and value and all(map(_UNION_FIELD_NAME.fullmatch, value)):
            return as_struct(value)
        chosen, convert_branch = max(branches, key=lambda branch: _likeness(value, branch[0].type))
        if not _likeness(value, chosen.type):
            raise _mismatch(value, sql_type)
        return {field.name: convert_branch(value) if field is chosen else None for field in sql_type.fields}

    return convert


def _likeness(value: Any, sql_type: SqlType) -> int:
    """Rate how well a JSON value matches an alternative of a union. 0 means not at all."""
    if isinstance(value, dict) and isinstance(sql_type, StructType):
        return 1 + len({key.upper() for key in value} & {field.name.upper() for field in sql_type.fields})
    if type(value) is int and sql_type.base in INTEGER_RANGES:
        return 2
    bases = {
        "boolean": ("BOOLEAN",),
        "number": ("DOUBLE", "DECIMAL"),
        "string": ("STRING", "BYTES"),
        "array": ("ARRAY",),
        "object": ("MAP",),
    }
    return int(sql_type.base in bases[_JSON_KINDS[type(value)]])
