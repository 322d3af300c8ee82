"""Builds the readers and writers for JsonConverter payloads. They are built once per schema, because they run for every field.

A writer that would change nothing is None, so a struct of strings and integers is serialized directly.
"""

from __future__ import annotations

import base64
import math
from binascii import b2a_base64
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from functools import partial
from typing import Any, Final, NamedTuple, NoReturn

from odradek.base.java.numbers import shortest_float32
from odradek.base.long_numbers import LongNumber
from odradek.connect.converters.json_text import number_of, with_quoted_floats
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import DECIMAL_NAME, LOGICAL_NAMES, as_base, as_logical, scale_of, unscaled_bytes
from odradek.connect.data.nulls import is_source_block, keeps_nulls, null_replacement
from odradek.connect.data.schema import INTEGER_BITS, Field, Schema, default_of

Change = Callable[[Any], Any]


@dataclass(frozen=True, slots=True)
class PayloadRules:
    """The JsonConverter settings that affect payloads."""

    replaces_null_with_default: bool | None = None
    has_numeric_decimals: bool = False


class WideFloat(float):
    """A float32 that is written with all the digits of a double, for keys whose bytes must not change."""


class _Part(NamedTuple):
    """A field's name, its reader, and the suppliers of its value when it is absent and when it is null."""

    name: str
    change: Change
    if_missing: Callable[[], Any]
    if_null: Callable[[], Any]


def reader_of(schema: Schema, rules: PayloadRules) -> Change:
    """Build a function from JSON data to a Connect value. Null becomes the default or None. A DataError includes the field's path."""
    read, if_missing = _present_reader(schema, rules), _if_missing(schema, rules)
    return lambda value: if_missing() if value is None else read(value)


def _if_missing(schema: Schema, rules: PayloadRules) -> Callable[[], Any]:
    if schema.is_optional and rules.replaces_null_with_default is False:
        return lambda: None
    return lambda: default_of(schema)


def _if_null(struct: Schema, field: Field, rules: PayloadRules) -> Callable[[], Any]:
    if field.schema.default is None:
        return partial(default_of, field.schema)
    return partial(null_replacement, struct, field, rules.replaces_null_with_default)


def _present_reader(schema: Schema, rules: PayloadRules) -> Change:
    if schema.name in LOGICAL_NAMES:
        return _logical_reader(schema)
    match schema.type:
        case "struct":
            return _struct_reader(schema, rules)
        case "array":
            assert schema.items is not None, "an array schema has an item schema"
            return _array_reader(reader_of(schema.items, rules))
        case "map":
            assert schema.keys is not None, "a map schema has a key schema"
            assert schema.items is not None, "a map schema has a value schema"
            return _map_reader(reader_of(schema.keys, rules), reader_of(schema.items, rules))
        case "bytes":
            return _bytes_in
        case "float32" | "float64":
            return _float_in
        case "string":
            return lambda value: value if type(value) is str else _refuse(value, "a string")
        case "boolean":
            return lambda value: value if type(value) is bool else _refuse(value, "true or false")
    return _integer_reader(INTEGER_BITS[schema.type])


def _integer_reader(bits: int) -> Change:
    limit = 1 << (bits - 1)
    return lambda value: value if type(value) is int and -limit <= value < limit else _refuse(value, f"an integer of {bits} bits")


def _struct_reader(schema: Schema, rules: PayloadRules) -> Change:
    parts = [
        _Part(one.name, _present_reader(one.schema, rules), _if_missing(one.schema, rules), _if_null(schema, one, rules))
        for one in schema.fields
    ]

    def read(value: Any) -> dict[str, Any]:
        if type(value) is not dict:
            _refuse(value, "an object")
        found = {}
        name = ""
        try:
            for name, change, if_missing, if_null in parts:
                content = value.get(name)
                found[name] = change(content) if content is not None else if_null() if name in value else if_missing()
        except DataError as error:
            raise DataError(f"{name}: {error}") from None
        return found

    return read


def _array_reader(read_item: Change) -> Change:
    return lambda value: [read_item(one) for one in value] if type(value) is list else _refuse(value, "a list")


def _map_reader(read_key: Change, read_item: Change) -> Change:
    def read(value: Any) -> dict[Any, Any]:
        if type(value) is dict:
            return {key: read_item(one) for key, one in value.items()}
        if type(value) is list and all(type(pair) is list and len(pair) == 2 for pair in value):
            return {read_key(key): read_item(one) for key, one in value}
        _refuse(value, "an object, or a list of pairs")

    return read


def _logical_reader(schema: Schema) -> Change:
    if schema.name == DECIMAL_NAME:

        def read_decimal(value: Any) -> Decimal:
            if type(value) is int or isinstance(value, Decimal):
                return Decimal(value)
            if isinstance(value, float) and math.isfinite(value):
                return Decimal(str(value))
            found: Decimal = as_logical(schema, _bytes_in(value))
            return found

        return read_decimal
    return lambda value: as_logical(schema, value) if type(value) is int else _refuse(value, f"the integer of {schema.name}")


def _bytes_in(value: Any) -> bytes:
    try:
        return base64.b64decode(value, validate=True)
    except ValueError, TypeError:
        _refuse(value, "base64")


def _float_in(value: Any) -> float:
    is_number = type(value) in (float, int, Decimal, LongNumber) or value in ("NaN", "Infinity", "-Infinity")
    return float(value) if is_number else _refuse(value, "a number")


def _float_out(value: float) -> object:
    """JSON has no NaN or infinity. Kafka's JsonConverter writes them as strings."""
    return value if math.isfinite(value) else with_quoted_floats(value)


def _refuse(value: Any, wanted: str) -> NoReturn:
    shown = repr(value)
    raise DataError(f"{shown[:60]}{'...' if len(shown) > 60 else ''} is not {wanted}, which the schema requires")


def writer_of(schema: Schema, rules: PayloadRules) -> Change | None:
    """Build a function from a Connect value to JSON data, or return None if no conversion is needed."""
    write = _present_writer(schema, rules)
    has_default = schema.default is not None and rules.replaces_null_with_default is not False
    if not has_default and (write is None or schema.type == "struct"):
        return write
    present: Final = write or _same
    missing = None if not has_default else present(schema.default)
    return lambda value: missing if value is None else present(value)


def _same(value: Any) -> Any:
    return value


def _present_writer(schema: Schema, rules: PayloadRules) -> Change | None:
    if schema.name == DECIMAL_NAME:
        return _decimal_writer(schema, rules)
    if schema.name in LOGICAL_NAMES:
        return lambda value: as_base(schema, value)
    match schema.type:
        case "float32":
            return lambda value: _float_out(shortest_float32(value) if type(value) is float else value)
        case "float64":
            return _float_out
        case "bytes":
            return lambda value: base64.b64encode(value).decode()
        case "struct":
            return _struct_writer(schema, rules)
        case "array":
            assert schema.items is not None, "an array schema has an item schema"
            write = writer_of(schema.items, rules)
            return None if write is None else lambda value: [write(one) for one in value]
        case "map":
            assert schema.keys is not None, "a map schema has a key schema"
            assert schema.items is not None, "a map schema has a value schema"
            return _map_writer(schema.keys, writer_of(schema.keys, rules), writer_of(schema.items, rules))
    return None


def _decimal_writer(schema: Schema, rules: PayloadRules) -> Change:
    if rules.has_numeric_decimals:
        return number_of
    scale = scale_of(schema)
    return lambda value: b2a_base64(
        unscaled_bytes(value, scale) if type(value) is Decimal else as_base(schema, value), newline=False
    ).decode()


def _struct_writer(schema: Schema, rules: PayloadRules) -> Change | None:
    replaces = rules.replaces_null_with_default
    changes = [(one.name, change) for one in schema.fields if (change := _present_writer(one.schema, rules))]
    if replaces is False and is_source_block(schema) and schema.by_name["snapshot"].default == "false":
        changes.append(("snapshot", lambda phase: None if phase == "false" else phase))  # Debezium leaves it unset
    is_keeping = keeps_nulls(schema, replaces)
    with_default = [one for one in schema.fields if one.schema.default is not None and not (is_keeping and one.schema.is_optional)]
    if not changes and not with_default:
        return None

    def write(value: Any) -> Any:
        if value is None:
            return None
        # Preserve the field order, so that equal structs serialize to equal bytes.
        for field in with_default:
            if value.get(field.name) is None:
                value = {**value, field.name: null_replacement(schema, field, replaces)}
        if changes:
            value = {**value}
            for name, change in changes:
                value[name] = None if (one := value.get(name)) is None else change(one)
        return value

    return write


def _map_writer(keys: Schema, write_key: Change | None, write_item: Change | None) -> Change | None:
    change_item = write_item or _same
    if keys.type == "string" and keys.name not in LOGICAL_NAMES:
        return None if write_item is None else lambda value: {key: change_item(one) for key, one in value.items()}
    change_key = write_key or _same
    return lambda value: [[change_key(key), change_item(one)] for key, one in value.items()]
