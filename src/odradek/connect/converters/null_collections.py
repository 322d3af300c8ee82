"""Finds the null arrays and maps of a value, which Protobuf would write as empty ones."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeAlias

from odradek.connect.data.deletes import DELETED
from odradek.connect.data.errors import DataError
from odradek.connect.data.schema import Field, Schema

# Raises DataError.
NullCheck: TypeAlias = Callable[[Any], None]


def null_collection_check(schema: Schema) -> NullCheck | None:
    """The check for a value that is not null itself, or None if no field of the schema can fail it."""
    if schema.items is not None:
        return _items_check(schema.items, is_map=schema.type == "map")
    name = schema.name or ""
    # In Debezium's own records, such as the BEGIN of a transaction, a null array means an empty one.
    if name.startswith("io.debezium."):
        return None
    # The `before` of a delete has null for each column that the database has not logged, and so has an unwrapped delete.
    fields = [field for field in schema.fields if not (name.endswith(".Envelope") and field.name == "before")]
    checks = [check for check in map(_field_check, fields) if check is not None]

    def check_struct(struct: dict[str, Any]) -> None:
        if struct.get(DELETED) != "true":
            for check in checks:
                check(struct)

    return check_struct if checks else None


def _items_check(item_schema: Schema, *, is_map: bool) -> NullCheck | None:
    check_item = null_collection_check(item_schema)
    if check_item is None:
        return None

    def check_items(collection: Any) -> None:
        for item in collection.values() if is_map else collection:
            if item is not None:
                check_item(item)

    return check_items


def _field_check(field: Field) -> NullCheck | None:
    is_nullable_collection = field.schema.is_optional and field.schema.items is not None
    check_content = null_collection_check(field.schema)
    if not is_nullable_collection and check_content is None:
        return None

    def check_field(struct: dict[str, Any]) -> None:
        value = struct.get(field.name)
        if value is not None:
            if check_content is not None:
                check_content(value)
        elif is_nullable_collection and field.name in struct:
            raise DataError(
                f"the field {field.name} is null, and Protobuf would write it as an empty {field.schema.type}. "
                "Use AvroConverter, or accept that with the converter's setting lossy.writes.enabled=true"
            )

    return check_field
