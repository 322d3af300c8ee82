"""One entry point for all schema formats. A format's module is imported on first use."""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module
from typing import Protocol, runtime_checkable

from odradek.schema.parsed_schema import InvalidSchema, ParsedSchema, SchemaFormat, SchemaType

_MODULES: Mapping[SchemaType, str] = {
    SchemaType.AVRO: "odradek.schema.avro",
    SchemaType.JSON: "odradek.schema.json_schema",
    SchemaType.PROTOBUF: "odradek.schema.protobuf",
}


@runtime_checkable
class _HasPolicies(Protocol):
    def lenient(self) -> ParsedSchema: ...


@runtime_checkable
class _HasLookupKey(Protocol):
    def lookup_key(self) -> str: ...


@runtime_checkable
class _HasFormerNormalForm(Protocol):
    def former_normal_text(self) -> str: ...


def parse(schema_type: str, text: str, references: Mapping[str, str], *, is_new: bool = True) -> ParsedSchema:
    """Parses a schema of the given `schemaType`. See `SchemaFormat` for the other arguments.

    Raises:
        InvalidSchema: the schema is invalid, or the format is unknown.
    """
    if schema_type not in _MODULES:
        raise InvalidSchema(f'Unknown schemaType "{schema_type}"; choose from {", ".join(_MODULES)}.')
    parse_format: SchemaFormat = import_module(_MODULES[SchemaType(schema_type)]).parse
    return parse_format(text, references, is_new=is_new)


def lookup_key(schema: ParsedSchema) -> str:
    """Equal for two schemas of one format if a lookup of one finds the other. Only Avro is more tolerant than its canonical text."""
    return schema.lookup_key() if isinstance(schema, _HasLookupKey) else schema.canonical_text


def former_normal_text(schema: ParsedSchema) -> str | None:
    """The normalized text that earlier Odradek releases stored for the schema; None if its format's normal form never changed."""
    return schema.former_normal_text() if isinstance(schema, _HasFormerNormalForm) else None


def under_policy(schema: ParsedSchema, policy: str | None) -> ParsedSchema:
    """Applies a subject's `compatibilityPolicy` to the schema. LENIENT affects only JSON Schema."""
    return schema.lenient() if policy == "LENIENT" and isinstance(schema, _HasPolicies) else schema
