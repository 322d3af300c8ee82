"""Loads the versions and settings of a subject, and parses schemas with their references."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from odradek.schema.compatibility import EarlierSchema
from odradek.schema.formats import parse, under_policy
from odradek.schema.parsed_schema import InvalidSchema, ParsedSchema
from odradek.serde.errors import SubjectError
from odradek.serde.registered_schema import Refusal, Schema
from odradek.serde.registry_client import RegistryClient, registry_path

NOT_FOUND: Final = 404
# The placeholder version of an unversioned reference, until the registry resolves it.
LATEST: Final = -1


def with_versions(registry: RegistryClient, schema: Schema) -> Schema:
    """Return the schema with each unversioned reference pinned to the latest version."""
    references = [replace(one, version=_latest(registry, one.subject)) if one.version == LATEST else one for one in schema.references]
    return replace(schema, references=tuple(references))


def _latest(registry: RegistryClient, subject: str) -> int:
    there = versions_of(registry, subject)
    if not there:
        raise SubjectError(f"the referenced subject {subject} does not exist", remedy="register it first")
    return there[-1]


def parsed(registry: RegistryClient, schema: Schema, name: str, *, is_new: bool = True) -> ParsedSchema:
    """Parse a schema. The registry is queried only to resolve references.

    Raises:
        SubjectError: the schema is invalid. `name` identifies its source in the message.
    """
    others = registry.referenced(with_versions(registry, schema))
    try:
        return parse(schema.schema_type, schema.text, {name: one.text for name, one in others.items()}, is_new=is_new)
    except InvalidSchema as error:
        remedy = (
            "if it is Avro, use the extension .avsc or --type AVRO" if schema.schema_type == "JSON" and '"record"' in schema.text else None
        )
        raise SubjectError(f"{name} is not a valid {schema.schema_type} schema: {error}", remedy=remedy) from error


def versions_of(registry: RegistryClient, subject: str) -> list[int]:
    """Return a subject's undeleted versions, oldest first, or an empty list if the subject does not exist."""
    answer = registry.ask("GET", registry_path("subjects", subject, "versions"))
    if isinstance(answer, Refusal):
        if answer.status == NOT_FOUND:
            return []
        raise SubjectError(f"the versions of {subject} cannot be read: {answer}")
    return sorted(answer)


def earlier_schemas(registry: RegistryClient, subject: str, policy: str | None = None) -> list[EarlierSchema]:
    """Return every version of a subject, oldest first, prepared for comparison under the subject's policy."""
    found = []
    for version in versions_of(registry, subject):
        schema = parsed(registry, registry.version(subject, version).schema, f"version {version} of {subject}", is_new=False)
        found.append(EarlierSchema(version=version, schema=under_policy(schema, policy)))
    return found


def settings_of_subject(registry: RegistryClient, subject: str) -> tuple[str, str | None]:
    """Return a subject's effective compatibility level and its compatibility policy, if any."""
    answer = registry.ask("GET", registry_path("config", subject) + "?defaultToGlobal=true")
    if isinstance(answer, Refusal):
        raise SubjectError(f"the compatibility level of {subject} cannot be read: {answer}")
    return str(answer["compatibilityLevel"]), answer.get("compatibilityPolicy")
