"""`Flatten`, which flattens nested structs, and `ValueToKey`, which builds the key from fields of the value."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, final

from odradek.base.errors import SettingError
from odradek.connect.data.errors import DataError
from odradek.connect.data.nulls import REPLACE_NULL_DOC
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import Field, Schema, replace_schema, struct_of
from odradek.connect.plugin.settings import setting
from odradek.connect.transforms.part import BySchema, Part, PartChange, fields_in, schema_of_field, with_defaults


@dataclass(frozen=True, kw_only=True)
class FlattenSettings:
    """The names of nested fields are joined with the delimiter."""

    delimiter: str = setting("The separator between nested field names.", default=".")


@final
class Flatten(PartChange):
    """`org.apache.kafka.connect.transforms.Flatten`. Arrays are unchanged, and a map in a record with a schema is an error."""

    settings_class: ClassVar = FlattenSettings

    def __init__(self, settings: FlattenSettings) -> None:
        self._delimiter = settings.delimiter
        self._schemas = BySchema(self._flat_schema)

    def _flat_schema(self, schema: Schema) -> Schema:
        return replace_schema(
            schema, fields=tuple(self._flat_fields(schema, "", schema.default, is_optional=schema.is_optional)), default=None
        )

    def _flat_fields(self, schema: Schema, prefix: str, default: Any, *, is_optional: bool) -> Iterator[Field]:
        """The fields of an optional struct become optional, and a struct's default supplies the defaults of its fields."""
        for name, inner in ((one.name, one.schema) for one in schema.fields):
            own_default = (default or {}).get(name) if inner.default is None else inner.default
            if inner.type == "struct":
                yield from self._flat_fields(
                    inner, f"{prefix}{name}{self._delimiter}", own_default, is_optional=is_optional or inner.is_optional
                )
            elif inner.type == "map":
                raise DataError(f"Flatten: {prefix}{name} is a map, which has no fixed fields")
            else:
                yield Field(prefix + name, replace_schema(inner, is_optional=is_optional or inner.is_optional, default=own_default))

    def change(self, part: Part, record: ConnectRecord) -> Part:
        if part.value is None:
            return part
        fields = fields_in(part, "Flatten")
        if part.schema is None:
            return Part(dict(self._flat_values(fields, "")))
        return Part(dict(self._flat_struct(part.schema, fields, "")), self._schemas[part.schema])

    def _flat_values(self, fields: Mapping[str, Any], prefix: str) -> Iterator[tuple[str, Any]]:
        for name, value in fields.items():
            if isinstance(value, dict):
                yield from self._flat_values(value, f"{prefix}{name}{self._delimiter}")
            else:
                yield prefix + name, value

    def _flat_struct(self, schema: Schema, fields: Mapping[str, Any] | None, prefix: str) -> Iterator[tuple[str, Any]]:
        for name, inner in ((one.name, one.schema) for one in schema.fields):
            value = None if fields is None else fields.get(name)
            if inner.type == "struct":
                yield from self._flat_struct(inner, value, f"{prefix}{name}{self._delimiter}")
            else:
                yield prefix + name, value


@dataclass(frozen=True, kw_only=True)
class ValueToKeySettings:
    """The new key has these fields and no others."""

    fields: tuple[str, ...] = setting("The fields of the value that form the key.")
    replace_null_with_default: bool | None = setting(REPLACE_NULL_DOC, default=None)


@final
class ValueToKey:
    """`org.apache.kafka.connect.transforms.ValueToKey`; a tombstone is an error."""

    settings_class: ClassVar = ValueToKeySettings

    def __init__(self, settings: ValueToKeySettings) -> None:
        if not settings.fields:
            raise SettingError("fields must name at least one field, or all records would have the same key")
        self._names = settings.fields
        self._uses_defaults = settings.replace_null_with_default
        self._schemas = BySchema(lambda schema: struct_of({name: schema_of_field(schema, name) for name in self._names}))

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """The record with its new key."""
        part = Part(record.value, record.value_schema)
        fields = fields_in(with_defaults(part, self._uses_defaults), "ValueToKey")
        schema = None if record.value_schema is None else self._schemas[record.value_schema]
        return record.with_key({name: fields.get(name) for name in self._names}, schema)
