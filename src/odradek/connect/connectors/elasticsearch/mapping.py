"""Derives an explicit index mapping from a Connect schema, as an alternative to dynamic mapping."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from odradek.changes.column_types import DEBEZIUM_TIMES
from odradek.connect.data.debezium_types import BITS, ZONED_TIMESTAMP
from odradek.connect.data.logical_types import DATE_NAME, DECIMAL_NAME, TIME_NAME, TIMESTAMP_NAME
from odradek.connect.data.nulls import keeps_nulls
from odradek.connect.data.schema import Field, Schema, replace_schema
from odradek.connect.transforms.change_rows import KEPT_ENCODED, is_encoded, is_variable_decimal
from odradek.values.text import iso_text

KEYWORD_LENGTH_MAX: Final = 256
_LOGICAL: Final = {DECIMAL_NAME: "double", DATE_NAME: "date", TIME_NAME: "date", TIMESTAMP_NAME: "date"}
_TYPES: Final = {
    "boolean": "boolean",
    "int8": "byte",
    "int16": "short",
    "int32": "integer",
    "int64": "long",
    "float32": "float",
    "float64": "double",
    "bytes": "binary",
}
# PostgreSQL's infinities and distant years stay in the document, and are only not indexed.
DATE_FIELD: Final = {"type": "date", "ignore_malformed": True}
_DEBEZIUM: Final[Mapping[str | None, Mapping[str, Any]]] = {
    **{name: {"type": "keyword"} if meaning.kind == "time" else DATE_FIELD for name, meaning in DEBEZIUM_TIMES.items()},
    ZONED_TIMESTAMP.name: DATE_FIELD,
    BITS.name: {"type": "keyword"},
}
_ENCODED_TYPES: Final = frozenset({"integer", "long", "binary"})
TEXT_FIELD: Final = {"type": "text", "fields": {"keyword": {"type": "keyword", "ignore_above": KEYWORD_LENGTH_MAX}}}


def mapping_of(schema: Schema, *, has_compact_maps: bool) -> dict[str, Any]:
    """The mapping of an index, or of one field in it."""
    if schema.name in _DEBEZIUM:
        return dict(_DEBEZIUM[schema.name])
    if is_variable_decimal(schema):
        return {"type": "double"}
    if schema.name in _LOGICAL:
        return _with_null_value({"type": _LOGICAL[schema.name]}, schema)
    if schema.type == "struct":
        # A search for a column's default must not find the rows where it is null.
        fields = {name: replace_schema(one, default=None) if keeps_nulls(schema, None) else one for name, one in schema.by_name.items()}
        return {"properties": {name: mapping_of(one, has_compact_maps=has_compact_maps) for name, one in fields.items()}}
    if schema.type == "array":
        # A field may always have several values.
        assert schema.items is not None, "an array schema has an item schema"
        return mapping_of(schema.items, has_compact_maps=has_compact_maps)
    if schema.type == "map":
        assert schema.keys is not None, "a map schema has a key schema"
        assert schema.items is not None, "a map schema has a value schema"
        if has_compact_maps and schema.keys.type == "string":
            return {"type": "object"}
        parts = {"key": schema.keys, "value": schema.items}
        return {"properties": {name: mapping_of(part, has_compact_maps=has_compact_maps) for name, part in parts.items()}}
    if schema.type == "string":
        return dict(TEXT_FIELD)
    return _with_null_value({"type": _TYPES[schema.type]}, schema)


def with_kept_encodings(schema: Schema, mapping: Mapping[str, Any] | None) -> Schema:
    """Mark the fields that an existing mapping has in Debezium's encoding, because it would reject their values. None marks all."""
    if is_encoded(schema):
        return replace_schema(schema, name=KEPT_ENCODED) if mapping is None or _needs_encoding(mapping) else schema
    if schema.items is not None:
        return replace_schema(schema, items=with_kept_encodings(schema.items, mapping))
    properties = (mapping or {}).get("properties", {})
    fields = [
        Field(name, with_kept_encodings(part, None if mapping is None else properties.get(name, {})))
        for name, part in schema.by_name.items()
    ]
    return replace_schema(schema, fields=tuple(fields))


def _needs_encoding(field: Mapping[str, Any]) -> bool:
    takes_only_numbers = field.get("format", "").startswith("epoch_") and "||" not in field["format"]
    return field.get("type") in _ENCODED_TYPES or "properties" in field or takes_only_numbers


def _with_null_value(mapping: dict[str, Any], schema: Schema) -> dict[str, Any]:
    """Add the schema's default as `null_value`, which text and binary fields do not support."""
    if schema.default is None or mapping["type"] == "binary":
        return mapping
    default = iso_text(schema.default) if schema.name == TIMESTAMP_NAME else schema.default
    return {**mapping, "null_value": default if isinstance(default, bool | int | float | str) else str(default)}
