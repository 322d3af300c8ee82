"""Registry schemas and their JSON form in the REST API.

Unknown fields are ignored, because registries add fields with each release.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any
from uuid import UUID

from odradek.schema.parsed_schema import SchemaType


@dataclass(frozen=True, slots=True)
class SchemaReference:
    """Another schema that a text refers to by `name`."""

    name: str
    subject: str
    version: int


@dataclass(frozen=True, slots=True)
class Schema:
    """A schema's text, type and references."""

    text: str
    schema_type: SchemaType = SchemaType.AVRO
    references: tuple[SchemaReference, ...] = ()

    def as_json(self) -> dict[str, object]:
        """The body of a request that registers it or looks it up."""
        body: dict[str, object] = {"schema": self.text, "schemaType": self.schema_type.value}
        if self.references:
            body["references"] = [{"name": one.name, "subject": one.subject, "version": one.version} for one in self.references]
        return body


@dataclass(frozen=True, slots=True)
class RegisteredSchema:
    """A schema with its id and version. Responses may omit some of them; registries before release 8 have no GUID."""

    schema: Schema
    id: int | None = None
    guid: UUID | None = None
    subject: str | None = None
    version: int | None = None
    # The `ruleSet` as the registry returns it. `serde.rules` reads it.
    rule_set: Mapping[str, Any] | None = field(default=None, hash=False)


@dataclass(frozen=True, slots=True)
class Refusal:
    """An error response of the registry: the HTTP status, `error_code` and message."""

    status: int
    code: int
    message: str

    def __str__(self) -> str:
        return f"{self.message or 'no reason given'} [{self.code}]"


def registered_schema_of(answer: Mapping[str, Any], asked: Schema | None = None) -> RegisteredSchema:
    """Parses a response. `asked` supplies missing fields, because before release 8 a response may hold only the id.

    Raises:
        ValueError: the response has no schema.
    """
    text = answer.get("schema", asked.text if asked else None)
    if not isinstance(text, str):
        raise ValueError("it has no schema")
    references = tuple(SchemaReference(one["name"], one["subject"], one["version"]) for one in answer.get("references") or ())
    kind = SchemaType(answer.get("schemaType") or (asked.schema_type if asked else SchemaType.AVRO))
    guid = answer.get("guid")
    return RegisteredSchema(
        Schema(text, kind, references or (asked.references if asked else ())),
        answer.get("id"),
        UUID(guid) if guid else None,
        answer.get("subject"),
        answer.get("version"),
        answer.get("ruleSet"),
    )
