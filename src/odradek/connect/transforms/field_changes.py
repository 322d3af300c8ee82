"""Transformations that insert, drop, rename, mask, extract and wrap fields, or set schema metadata.

They are `InsertField`, `ReplaceField`, `MaskField`, `ExtractField`, `HoistField` and `SetSchemaMetadata`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from decimal import Decimal, InvalidOperation
from typing import Any, ClassVar, Final, NamedTuple, final

from odradek.base.errors import SettingError
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import LOGICAL_NAMES, TIMESTAMP, timestamp_of
from odradek.connect.data.nulls import REPLACE_NULL_DOC, null_replacement
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import INT32, INT64, INTEGER_BITS, STRING, Field, Schema, replace_schema, struct_of
from odradek.connect.plugin.settings import setting
from odradek.connect.transforms.field_path import path_of
from odradek.connect.transforms.java_numbers import to_double, to_integer
from odradek.connect.transforms.part import BySchema, Part, PartChange, fields_in, schema_of_field


@dataclass(frozen=True, kw_only=True)
class InsertFieldSettings:
    """A field name may end with `!` for a required field, or with `?` for an optional one."""

    topic_field: str | None = setting("The field for the topic.", default=None)
    partition_field: str | None = setting("The field for the partition.", default=None)
    offset_field: str | None = setting("The field for the offset; only for sinks.", default=None)
    timestamp_field: str | None = setting("The field for the record timestamp.", default=None)
    static_field: str | None = setting("The field for static.value.", default=None)
    static_value: str | None = setting("The value of static.field.", default=None)
    replace_null_with_default: bool | None = setting(REPLACE_NULL_DOC, default=None)


class _Insertion(NamedTuple):
    name: str
    schema: Schema
    source: str


@final
class InsertField(PartChange):
    """`org.apache.kafka.connect.transforms.InsertField`. Null values pass through unchanged."""

    settings_class: ClassVar = InsertFieldSettings

    def __init__(self, settings: InsertFieldSettings) -> None:
        self.needs_defaults = settings.replace_null_with_default
        named = (
            (settings.topic_field, STRING, "topic"),
            (settings.partition_field, INT32, "partition"),
            (settings.offset_field, INT64, "offset"),
            (settings.timestamp_field, TIMESTAMP, "timestamp"),
            (settings.static_field, STRING, "static"),
        )
        self._insertions = [
            _Insertion(name.rstrip("!?"), schema if name.endswith("!") else schema.as_optional(), source)
            for name, schema, source in named
            if name
        ]
        if not self._insertions:
            raise SettingError("No field insertion configured: set topic.field, timestamp.field or another one")
        if settings.static_field and settings.static_value is None:
            raise SettingError("static.field needs static.value")
        self._static_value = settings.static_value
        self._schemas = BySchema(self._with_fields)

    def _with_fields(self, schema: Schema) -> Schema:
        added = {one.name: Field(one.name, one.schema) for one in self._insertions}
        return replace_schema(schema, fields=(*(one for one in schema.fields if one.name not in added), *added.values()), default=None)

    def change(self, part: Part, record: ConnectRecord) -> Part:
        if part.value is None:
            return part
        changed = dict(fields_in(part, "InsertField"))
        for name, _, source in self._insertions:
            found: Any = self._static_value if source == "static" else getattr(record, source)
            if source == "offset" and found is None:
                raise DataError("offset.field: only sink records have an offset")
            if found is None and part.schema is None:
                continue
            changed[name] = timestamp_of(found) if source == "timestamp" and part.schema is not None and found is not None else found
        return Part(changed, None if part.schema is None else self._schemas[part.schema])


@dataclass(frozen=True, kw_only=True)
class ReplaceFieldSettings:
    """`exclude` takes precedence over `include`."""

    include: tuple[str, ...] = setting("Fields to keep; all, if empty.", default=())
    exclude: tuple[str, ...] = setting("Fields to remove.", default=())
    renames: tuple[str, ...] = setting("New names, as old:new.", default=())
    whitelist: tuple[str, ...] = setting("The name of include before Kafka 4.", default=())
    blacklist: tuple[str, ...] = setting("The name of exclude before Kafka 4.", default=())
    replace_null_with_default: bool | None = setting(REPLACE_NULL_DOC, default=None)


@final
class ReplaceField(PartChange):
    """`org.apache.kafka.connect.transforms.ReplaceField`. Null values pass through unchanged."""

    settings_class: ClassVar = ReplaceFieldSettings

    def __init__(self, settings: ReplaceFieldSettings) -> None:
        self.needs_defaults = settings.replace_null_with_default
        self._included = frozenset(settings.include or settings.whitelist)
        self._excluded = frozenset(settings.exclude or settings.blacklist)
        self._renamed = pairs_of("renames", settings.renames)
        self._schemas = BySchema(self._renamed_schema)

    def _is_kept(self, name: str) -> bool:
        return name not in self._excluded and (not self._included or name in self._included)

    def _renamed_schema(self, schema: Schema) -> Schema:
        fields = tuple(Field(self._renamed.get(one.name, one.name), one.schema) for one in schema.fields if self._is_kept(one.name))
        return replace_schema(schema, fields=fields, default=None)

    def change(self, part: Part, record: ConnectRecord) -> Part:
        if part.value is None:
            return part
        fields = fields_in(part, "ReplaceField")
        changed = {self._renamed.get(name, name): value for name, value in fields.items() if self._is_kept(name)}
        return Part(changed, None if part.schema is None else self._schemas[part.schema])


def pairs_of(name: str, texts: tuple[str, ...]) -> dict[str, str]:
    """Parse `a:b,c:d` into a mapping. Raises SettingError."""
    pairs = [[one.strip() for one in text.split(":")] for text in texts]
    if any(len(pair) != 2 or not all(pair) for pair in pairs):
        raise SettingError(f"{name}={','.join(texts)} must have the form old:new,old:new")
    return dict(pairs)


@dataclass(frozen=True, kw_only=True)
class MaskFieldSettings:
    """Null is never masked."""

    fields: tuple[str, ...] = setting("Fields to mask.")
    replacement: str | None = setting("The mask value; if unset, the type's empty value, such as 0 or an empty string.", default=None)
    replace_null_with_default: bool | None = setting(REPLACE_NULL_DOC, default=None)


# The order matters, because bool is a subclass of int and datetime is a subclass of date.
_EMPTY: Final[tuple[tuple[type, Any], ...]] = (
    (bool, False),
    (int, 0),
    (float, 0.0),
    (str, ""),
    (Decimal, Decimal(0)),
    (datetime, datetime(1970, 1, 1, tzinfo=UTC)),
    (date, date(1970, 1, 1)),
    (time, time()),
    (list, []),
)
_REPLACED: Final = (int, float, str, Decimal)


@final
class MaskField(PartChange):
    """`org.apache.kafka.connect.transforms.MaskField`; a tombstone is an error."""

    settings_class: ClassVar = MaskFieldSettings

    def __init__(self, settings: MaskFieldSettings) -> None:
        if not settings.fields:
            raise SettingError("fields must name at least one field to mask")
        self.needs_defaults = settings.replace_null_with_default
        self._masked = frozenset(settings.fields)
        self._replacement = settings.replacement

    def change(self, part: Part, record: ConnectRecord) -> Part:
        fields = fields_in(part, "MaskField")
        if part.schema is None:
            fields = {**fields, **{name: None for name in sorted(self._masked) if name not in fields}}
        return Part({name: self._mask(part, name, value) if name in self._masked else value for name, value in fields.items()}, part.schema)

    def _mask(self, part: Part, name: str, value: Any) -> Any:
        if value is None:
            return None
        if isinstance(value, dict) and self._replacement is None and (part.schema is None or part.schema.by_name[name].type == "map"):
            return {}
        for kind, empty in _EMPTY:
            if isinstance(value, kind):
                if self._replacement is None:
                    return empty if kind is not list else []
                if kind in _REPLACED:
                    return self._replaced(name, kind, part.schema and part.schema.by_name[name])
                break
        raise DataError(f"field {name} of type {type(value).__name__} cannot be masked{' with a replacement' * bool(self._replacement)}")

    def _replaced(self, name: str, kind: type, schema: Schema | None) -> Any:
        text = self._replacement or ""
        if kind is str:
            return text
        try:
            to_double(text)
            number = Decimal(text)
            if not number.is_finite():
                raise ValueError(text)
            return to_integer(INTEGER_BITS[schema.type] if schema else 64, number) if kind is int else kind(number)
        except ValueError, InvalidOperation, OverflowError:
            raise DataError(f"replacement={self._replacement} is not a number that fits the field {name}") from None


@dataclass(frozen=True, kw_only=True)
class ExtractFieldSettings:
    """With `field.syntax.version=V2`, the field may be a nested path."""

    field: str = setting("The field to extract.")
    field_syntax_version: str = setting(
        "V2 reads a.b as a nested path, with backticks around names that contain dots.", default="V1", one_of=("V1", "V2")
    )
    replace_null_with_default: bool | None = setting(REPLACE_NULL_DOC, default=None)


@final
class ExtractField(PartChange):
    """`org.apache.kafka.connect.transforms.ExtractField`. A missing field is an error with a schema, and null without one."""

    settings_class: ClassVar = ExtractFieldSettings

    def __init__(self, settings: ExtractFieldSettings) -> None:
        self._uses_defaults = settings.replace_null_with_default
        self._path = path_of(settings.field, settings.field_syntax_version)
        self._schemas = BySchema(self._found_schema)

    def _found_schema(self, schema: Schema) -> Schema:
        for name in self._path:
            schema = schema_of_field(schema, name)
        return schema

    def change(self, part: Part, record: ConnectRecord) -> Part:
        schema = None if part.schema is None else self._schemas[part.schema]
        found: Any = part.value if part.value is None else fields_in(part, "ExtractField")
        current = part.schema
        for name in self._path:
            parent, current = current, current and current.by_name[name]
            if found is None:
                return Part(None, schema)
            if not isinstance(found, dict):
                raise DataError(f"ExtractField cannot read the field {name} of a value of type {type(found).__name__}")
            found = found.get(name)
            if found is None and parent is not None and current is not None:
                found = null_replacement(parent, Field(name, current), self._uses_defaults)
        return Part(found, schema)


@dataclass(frozen=True, kw_only=True)
class HoistFieldSettings:
    """The settings of `HoistField`."""

    field: str = setting("The field in which to wrap the key or value.")


@final
class HoistField(PartChange):
    """`org.apache.kafka.connect.transforms.HoistField`. A tombstone becomes a struct with a null field."""

    settings_class: ClassVar = HoistFieldSettings

    def __init__(self, settings: HoistFieldSettings) -> None:
        self._name = settings.field
        self._schemas = BySchema(lambda schema: struct_of({self._name: schema}))

    def change(self, part: Part, record: ConnectRecord) -> Part:
        return Part({self._name: part.value}, None if part.schema is None else self._schemas[part.schema])


@dataclass(frozen=True, kw_only=True)
class SchemaMetadataSettings:
    """An unset setting leaves that schema attribute unchanged."""

    schema_name: str | None = setting("The schema name to set.", default=None)
    schema_version: int | None = setting("The schema version to set.", default=None)
    replace_null_with_default: bool | None = setting(REPLACE_NULL_DOC, default=None)


@final
class SetSchemaMetadata(PartChange):
    """`org.apache.kafka.connect.transforms.SetSchemaMetadata`. A schemaless value is an error, unless it is null."""

    settings_class: ClassVar = SchemaMetadataSettings

    def __init__(self, settings: SchemaMetadataSettings) -> None:
        self.needs_defaults = settings.replace_null_with_default
        given = {"name": settings.schema_name, "version": settings.schema_version}
        changes: Mapping[str, Any] = {name: value for name, value in given.items() if value is not None}
        self._schemas = BySchema(lambda schema: replace_schema(schema, **changes))

    def change(self, part: Part, record: ConnectRecord) -> Part:
        if part.schema is None:
            if part.value is None:
                return part
            raise DataError("SetSchemaMetadata needs a record with a schema, but this one is schemaless")
        schema = self._schemas[part.schema]
        if (part.value, schema.default) != (None, None) and schema.name != part.schema.name and part.schema.name in LOGICAL_NAMES:
            raise DataError(f"SetSchemaMetadata cannot rename the logical type {part.schema.name}")
        return Part(part.value, schema)
