"""Drops and renames nested fields for Confluent's `ReplaceField`. Every path uses the names from before the renames."""

from __future__ import annotations

from typing import Any, final

from odradek.connect.data.errors import DataError
from odradek.connect.data.schema import Field, Schema, replace_schema
from odradek.connect.transforms.field_changes import ReplaceFieldSettings, pairs_of
from odradek.connect.transforms.part import BySchema, Part, fields_in, with_defaults


def _parents(path: str) -> list[str]:
    return [path[:index] for index, character in enumerate(path) if character == "."]


@final
class NestedReplacement:
    """Including a field also includes its members, and the fields that lead to it."""

    def __init__(self, settings: ReplaceFieldSettings) -> None:
        self._uses_defaults = settings.replace_null_with_default
        self._included = frozenset(settings.include or settings.whitelist)
        self._excluded = frozenset(settings.exclude or settings.blacklist)
        self._renamed = pairs_of("renames", settings.renames)
        self._included_parents = {parent for path in self._included for parent in _parents(path)}
        self._parents = {parent for path in (*self._included, *self._excluded, *self._renamed) for parent in _parents(path)}
        self._schemas = BySchema(lambda schema: self._schema(schema, "", is_included=not self._included))

    def change(self, part: Part) -> Part:
        """Raises DataError if the part has no fields, a path leads into an array, or two fields get the same name."""
        if part.value is None:
            return part
        if part.schema is None or part.schema.type != "map":
            fields_in(part, "ReplaceField")
        return Part(self._value(part, "", is_included=not self._included), part.schema and self._schemas[part.schema])

    def _is_kept(self, path: str, *, is_included: bool, has_members: bool) -> bool:
        return path not in self._excluded and (is_included or (has_members and path in self._included_parents))

    def _value(self, part: Part, prefix: str, *, is_included: bool) -> dict[Any, Any]:
        value, schema = with_defaults(part, self._uses_defaults)
        if isinstance(value, list):
            raise DataError(f"ReplaceField cannot change fields inside the array {prefix[:-1]}")
        changed: dict[Any, Any] = {}
        for name, member in value.items():
            path, member_schema = f"{prefix}{name}", schema and (schema.items or schema.by_name.get(name))
            is_member_included = is_included or path in self._included
            has_members = isinstance(member, dict | list) if member_schema is None else _has_members(member_schema)
            if not self._is_kept(path, is_included=is_member_included, has_members=has_members):
                continue
            if (new_name := self._renamed.get(path, name)) in changed:
                raise DataError(f"ReplaceField would give two fields the name {new_name}")
            changed[new_name] = member
            if has_members and member is not None and path in self._parents:
                if schema is not None and schema.type == "map":
                    raise DataError(f"ReplaceField cannot change fields inside {path}, because all values of a map share one schema")
                changed[new_name] = self._value(Part(member, member_schema), f"{path}.", is_included=is_member_included)
        return changed

    def _schema(self, schema: Schema, prefix: str, *, is_included: bool) -> Schema:
        fields = []
        for field in schema.fields:
            path = prefix + field.name
            is_member_included = is_included or path in self._included
            if self._is_kept(path, is_included=is_member_included, has_members=_has_members(field.schema)):
                member = self._schema(field.schema, f"{path}.", is_included=is_member_included) if path in self._parents else field.schema
                fields.append(Field(self._renamed.get(path, field.name), member))
        default = schema.default
        if isinstance(default, dict):
            default = self._value(Part(default, schema), prefix, is_included=is_included)
        return replace_schema(schema, fields=tuple(fields), default=default)


def _has_members(schema: Schema) -> bool:
    return schema.type in ("struct", "map", "array")
