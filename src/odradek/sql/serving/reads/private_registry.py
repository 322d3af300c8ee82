"""A view of the schema registry that keeps new schemas to itself.

A push query serializes keys for its stores and repartitions, but nothing else reads them. Registering their schemas would leave subjects
behind, need the permission to write, and make the schemas of different queries conflict.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final
from uuid import UUID

from odradek.schema.parsed_schema import SchemaType
from odradek.serde.registered_schema import RegisteredSchema, Schema
from odradek.sql.language.formats.registry import SchemaRegistry

# Private ids count down from the largest id, and a registry counts up from 1.
_FIRST_ID: Final = (1 << 31) - 1


class PrivateRegistry:
    """Implements `SchemaRegistry`. Equal schemas get the same id, so the keys on both sides of a join have the same bytes."""

    def __init__(self, shared: SchemaRegistry) -> None:
        self._shared = shared
        self._schemas: list[Schema] = []

    def schema(self, schema_id: int | UUID) -> Schema | None:
        index = _FIRST_ID - schema_id if isinstance(schema_id, int) else -1
        return self._schemas[index] if 0 <= index < len(self._schemas) else self._shared.schema(schema_id)

    def latest(self, subject: str) -> RegisteredSchema | None:
        return self._shared.latest(subject)

    def versions(self, subject: str) -> Sequence[Schema]:
        return self._shared.versions(subject)

    def schema_types(self, subject: str) -> Mapping[int, SchemaType]:
        return self._shared.schema_types(subject)

    def referenced(self, schema: Schema) -> Mapping[str, Schema]:
        return self._shared.referenced(schema)

    def check(self, subject: str, schema: Schema) -> None:
        """Private schemas have no subject to conflict with."""

    def may_register(self, subject: str) -> bool:
        return self._shared.may_register(subject)

    def register(self, subject: str, schema: Schema) -> int:
        if schema not in self._schemas:
            self._schemas.append(schema)
        return _FIRST_ID - self._schemas.index(schema)

    def delete_subject(self, subject: str) -> None:
        """Private schemas have no subject to delete."""
