"""Converts a record to the JSON document that `JsonataTransformation` evaluates, and the result back to a record.

JSON has no decimals, bytes or dates, so the expression sees numbers, base64 and ISO 8601 strings. The original values are restored wherever
the expression copied these substitutes or left them in place.
"""

from __future__ import annotations

import base64
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, Final, final, get_args

from odradek.base.time_of_day import parse_time_of_day
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import DATE_NAME, DECIMAL_NAME, TIME_NAME, TIMESTAMP_NAME, as_logical, scale_of, unscaled_bytes
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import INTEGER_BITS, Field, Schema, TypeName, replace_schema
from odradek.connect.transforms.part import Part

_NOTHING: Final = Part(None)
_TEMPORAL: Final[dict[str | None, type[date] | type[time]]] = {DATE_NAME: date, TIME_NAME: time, TIMESTAMP_NAME: datetime}


class _Base64(str):
    """Has a unique identity, even if it is empty."""

    __slots__ = ()


@final
class RecordDocument:
    """The conversions for one record. `null` is the JSONata library's value for null."""

    def __init__(self, record: ConnectRecord, null: object) -> None:
        self._record = record
        self._null = null
        # The substitutes with their originals, by the substitute's id. Keeping the substitutes alive keeps their ids unique.
        self._originals: dict[int, tuple[object, object]] = {}
        # The decimals that their floats do not represent exactly.
        self._rounded: dict[float, set[Decimal]] = {}

    def document(self) -> dict[str, Any]:
        """The record as JSON. Null parts are omitted, except for the partition."""
        record = self._record
        headers = [_present(key=one.key, value=one.value, schema=_describe(one.schema)) for one in record.headers]
        parts = _present(
            keySchema=_describe(record.key_schema), key=record.key, valueSchema=_describe(record.value_schema), value=record.value,
            timestamp=record.timestamp, headers=headers,
        )  # fmt: skip
        document: dict[str, Any] = self._json({"topic": record.topic, "kafkaPartition": record.partition, **parts})
        return document

    def _json(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {str(_substitute(key)): self._json(item) for key, item in value.items()}
        if isinstance(value, list | tuple):
            return [self._json(item) for item in value]
        substitute = _substitute(value)
        if substitute is not value:
            self._originals[id(substitute)] = (substitute, value)
            if isinstance(value, Decimal) and Decimal(repr(substitute)) != value:
                self._rounded.setdefault(substitute, set()).add(value)
        return self._null if value is None else substitute

    def record_of(self, result: Any) -> ConnectRecord:
        """Convert a result whose nulls are None. Raises DataError if it is not a valid record."""
        if not isinstance(result, dict) or not isinstance(result.get("topic"), str):
            raise DataError("the JSONata expression must return a record with a topic, or null to drop the record")
        old = self._record
        new = old.with_topic(result["topic"])
        try:
            new.partition, new.timestamp = (
                None if result.get(one) is None else int(result[one]) for one in ("kafkaPartition", "timestamp")
            )
            new.key, new.key_schema = self._part(result.get("key"), result.get("keySchema"), Part(old.key, old.key_schema))
            new.value, new.value_schema = self._part(result.get("value"), result.get("valueSchema"), Part(old.value, old.value_schema))
            headers = result.get("headers") or []
            new.headers = [self._header(one, index) for index, one in enumerate([headers] if isinstance(headers, dict) else headers)]
        except (KeyError, TypeError, ValueError, AttributeError, ArithmeticError) as error:
            raise DataError(f"the JSONata expression returned an invalid record: {error!r}") from error
        return new

    def _header(self, node: Any, index: int) -> ConnectHeader:
        old = next((Part(one.value, one.schema) for one in self._record.headers[index : index + 1] if one.key == node["key"]), _NOTHING)
        return ConnectHeader(str(node["key"]), *self._part(node.get("value"), node.get("schema"), old))

    def _part(self, node: Any, description: Any, old: Part) -> Part:
        schema = self._schema(description, old.schema)
        return Part(None if node is None else self._value(node, schema, old), schema)

    def _schema(self, node: Any, old: Schema | None) -> Schema | None:
        if node is None:
            return None
        if node == _describe(old):
            return old
        kind: Any = node["type"].lower() if node.get("valueSchema") is None else "map" if node.get("keySchema") else "array"
        if kind not in get_args(TypeName):
            raise DataError(f"the JSONata expression returned a schema of the unknown type {node['type']}")
        fields = []
        for name, field in (node.get("fields") or {}).items():
            if (field_schema := self._schema(field.get("schema"), old and old.by_name.get(name))) is None:
                raise DataError(f"the JSONata expression returned no schema for the field {name}")
            fields.append(Field(name, field_schema))
        schema = Schema(
            type=kind, is_optional=bool(node.get("optional")), name=node.get("name"), version=node.get("version"), doc=node.get("doc"),
            parameters={name: str(text) for name, text in (node.get("parameters") or {}).items()}, fields=tuple(fields),
            keys=self._schema(node.get("keySchema"), old and old.keys), items=self._schema(node.get("valueSchema"), old and old.items),
        )  # fmt: skip
        if node.get("defaultValue") is None:
            return schema
        return replace_schema(schema, default=self._value(node["defaultValue"], schema, Part(old and old.default, old)))

    def _value(self, node: Any, schema: Schema | None, old: Part) -> Any:
        """`old` is what the record had at the same place."""
        if node is None:
            if schema is not None and not schema.is_optional and schema.default is None:
                raise DataError(f"the JSONata expression returned no value for a required {schema.type}; change the schema too")
            return None
        if isinstance(node, dict) and (schema is None or schema.type in ("struct", "map")):
            return self._object(node, schema, old)
        if isinstance(node, list) and (schema is None or schema.type == "array"):
            items = dict(enumerate(old.value)) if isinstance(old.value, list) else {}
            old_schema = old.schema and old.schema.items
            return [self._value(item, schema and schema.items, Part(items.get(index), old_schema)) for index, item in enumerate(node)]
        original = self._original(node, old)
        if schema is not None:
            return original if original is old.value and schema == old.schema else _typed(node, original, schema)
        if not isinstance(node, str | int | float):
            raise DataError("the JSONata expression returned a function instead of a value")
        return original

    def _object(self, node: dict[str, Any], schema: Schema | None, old: Part) -> dict[Any, Any]:
        members = old.value if isinstance(old.value, dict) else {}
        old_keys = {str(_substitute(key)): key for key in members}

        def before(name: str) -> Part:
            return Part(members.get(old_keys.get(name)), old.schema and (old.schema.items or old.schema.by_name.get(name)))

        if schema is not None and schema.type == "struct":
            return {one.name: self._value(node.get(one.name), one.schema, before(one.name)) for one in schema.fields}
        keys = schema and schema.keys
        converted = {}
        for name, item in node.items():
            key = old_keys.get(name, name)
            if keys is not None and not (name in old_keys and old.schema is not None and keys == old.schema.keys):
                key = int(name) if keys.type in INTEGER_BITS and keys.name is None else _typed(name, key, keys)
            converted[key] = self._value(item, schema and schema.items, before(name))
        return converted

    def _original(self, node: Any, old: Part) -> Any:
        if id(node) in self._originals:
            return self._originals[id(node)][1]
        # JSONata's transform operator copies the document as text, so the substitutes lose their identity.
        substitute = _substitute(old.value)
        if node == substitute and (type(node) is type(substitute) or isinstance(node, str)):
            return old.value
        if isinstance(node, float) and (decimals := self._rounded.get(node)):
            if len(decimals) > 1:
                raise DataError("the JSONata expression moved one of several decimals that differ only beyond the precision of a float")
            return next(iter(decimals))
        return node


def _substitute(value: Any) -> Any:
    if isinstance(value, Decimal):
        return float(value)
    if isinstance(value, bytes | bytearray | memoryview):
        return _Base64(base64.b64encode(value).decode())
    if isinstance(value, datetime | time):
        return value.isoformat(timespec="milliseconds").removesuffix("+00:00") + "Z" * (not value.utcoffset())
    return value.isoformat() if isinstance(value, date) else value


def _typed(node: Any, original: Any, schema: Schema) -> Any:
    """Convert a scalar that is new, or has a new place or schema."""
    is_number = type(node) in (int, float)
    if schema.name == DECIMAL_NAME and (is_number or isinstance(node, str)):
        return as_logical(schema, unscaled_bytes(original if isinstance(original, Decimal) else Decimal(str(node)), scale_of(schema)))
    if (kind := _TEMPORAL.get(schema.name)) and (is_number or isinstance(node, str)):
        if type(original) is kind:
            return original
        if is_number:
            return as_logical(schema, int(node))
        return parse_time_of_day(node.removesuffix("Z")) if kind is time else kind.fromisoformat(node)
    if is_number and (bits := INTEGER_BITS.get(schema.type)) and -(1 << bits - 1) <= int(original) < 1 << bits - 1:
        return int(original)
    if is_number and schema.type in ("float32", "float64"):
        return float(node)
    if isinstance(node, str) and schema.type in ("string", "bytes"):
        return str(node) if schema.type == "string" else base64.b64decode(node, validate=True)
    if isinstance(node, bool) and schema.type == "boolean":
        return node
    raise DataError(f"the JSONata expression returned a {type(node).__name__} that does not fit the schema {schema.name or schema.type}")


def _present(**members: Any) -> dict[str, Any]:
    return {name: value for name, value in members.items() if value is not None}


def _describe(schema: Schema | None) -> dict[str, Any] | None:
    if schema is None:
        return None
    fields = {one.name: {"name": one.name, "index": index, "schema": _describe(one.schema)} for index, one in enumerate(schema.fields)}
    return _present(
        type=schema.type.upper(), optional=schema.is_optional or None, defaultValue=schema.default, name=schema.name,
        version=schema.version, doc=schema.doc, parameters=dict(schema.parameters) or None, keySchema=_describe(schema.keys),
        valueSchema=_describe(schema.items), fields=fields if schema.type == "struct" else None,
    )  # fmt: skip
