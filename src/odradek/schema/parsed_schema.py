"""The interface that all schema formats implement."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from enum import StrEnum
from typing import Protocol

from odradek.base.quick_dataclass import dataclass


class SchemaType(StrEnum):
    """The values of `schemaType` in the REST API."""

    AVRO = "AVRO"
    JSON = "JSON"
    PROTOBUF = "PROTOBUF"


class InvalidSchema(Exception):
    """The text is not a valid schema, or has an unresolved reference. The message gives the reason and location."""


@dataclass(frozen=True, slots=True)
class Difference:
    """One reason why data written with the old schema cannot be read with the new one.

    `kind` and `path` match Confluent's registry (`READER_FIELD_MISSING_DEFAULT_VALUE`, `/fields/1`), because programs depend on them.
    `explanation` is a human-readable sentence that names both sides.
    """

    kind: str
    path: str
    explanation: str


class ParsedSchema(Protocol):
    """An immutable parsed schema, with its references."""

    @property
    def schema_type(self) -> SchemaType: ...

    @property
    def canonical_text(self) -> str:
        """The stored text. Two schemas are the same if their canonical texts are equal."""
        ...

    @property
    def name(self) -> str | None:
        """The full name of the record or message, or the title; None where it has none."""
        ...

    @property
    def field_names(self) -> Collection[str]:
        """The top-level field names of the record, object or first message. Empty for other schemas."""
        ...

    def normalized(self) -> ParsedSchema:
        """The normalized schema, for `normalize=true`."""
        ...

    def formatted(self, form: str) -> str:
        """The text for `format=...` (`resolved`, `serialized`, `ignore_extensions`); the canonical text for any other form."""
        ...

    def differences_from(self, old: ParsedSchema) -> Sequence[Difference]:
        """Why this schema cannot read what was written with `old`; empty where it can. `old` has the same format."""
        ...


class SchemaFormat(Protocol):
    """`parse` of one format: `odradek.schema.avro`, `odradek.schema.json_schema`, `odradek.schema.protobuf`."""

    def __call__(self, text: str, references: Mapping[str, str], *, is_new: bool = True) -> ParsedSchema:
        """Parses a schema.

        `references` maps reference names to the texts of all transitive references, dependencies first. If `is_new` is false, the schema is
        already stored, and is accepted even if it fails today's checks, such as those of defaults.

        Raises:
            InvalidSchema: the schema is invalid.
        """
        ...
