"""Reserved field names, which a schema lists in its `confluent:reserved` metadata property to prevent their reuse.

They are enforced for subjects with `validateFields`. A later version must keep the list and must not have a top-level field on it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.registry.core.contracts import Metadata
from odradek.registry.core.refusal import invalid_schema
from odradek.schema.parsed_schema import Difference, ParsedSchema, SchemaType

RESERVED_PROPERTY: Final = "confluent:reserved"
# Serializers reserve JSON Schema property names with this prefix.
_OF_SERIALIZERS: Final = "$$"


def reserved_differences(schema: ParsedSchema, metadata: Metadata | None, before: Metadata | None) -> Iterator[Difference]:
    """Yield fields that use a reserved name, and names removed from the list. `before` is the previous version's metadata."""
    is_json = schema.schema_type is SchemaType.JSON
    removed, taken = (
        ("RESERVED_PROPERTY_REMOVED", "RESERVED_PROPERTY_CONFLICTS_WITH_PROPERTY")
        if is_json
        else ("RESERVED_FIELD_REMOVED", "FIELD_CONFLICTS_WITH_RESERVED_FIELD")
    )
    names, place = _reserved(metadata), "#/properties/" if is_json else "/"
    for name in _reserved(before):
        if name not in names:
            yield Difference(removed, place + name, f"The new schema has the reserved field {name} removed from its metadata")
    for name in names:
        if name in schema.field_names:
            yield Difference(taken, place + name, f"The new schema has a field that conflicts with the reserved field {name}")


def check_field_names(schema: ParsedSchema) -> None:
    """Raises Refusal if a property name is reserved for serializers."""
    if schema.schema_type is SchemaType.JSON:
        for name in schema.field_names:
            if name.startswith(_OF_SERIALIZERS):
                raise invalid_schema(f'the property "{name}" starts with {_OF_SERIALIZERS}, which is reserved for serializers')


def _reserved(metadata: Metadata | None) -> list[str]:
    listed = "" if metadata is None else metadata.properties.get(RESERVED_PROPERTY, "")
    return [name.strip() for name in listed.split(",") if name.strip()]
