"""Caches parsed schemas and the schema that each topic is written with. The Avro and JSON Schema serdes share it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final, Generic, Protocol, TypeVar, final

from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import RegistryRefused
from odradek.serde.registered_schema import RegisteredSchema, Schema
from odradek.serde.schema_choice import SchemaChoice
from odradek.serde.subject_names import TOPICS_MAX

# The number of cached parsed schemas. Many topics with several record types each need a few hundred.
PARSED_MAX: Final = 1_000


class Named(Protocol):
    """`name` is the record name that subject name strategies use."""

    @property
    def name(self) -> str | None: ...


Parsed = TypeVar("Parsed", bound=Named)


@final
class ParsedSchemas(Generic[Parsed]):
    """`own` is the serde's schema, if it has one. `preferred` is the same schema with more annotations.

    Keys are always written with `own`, because another schema id would change their bytes, and so their partitions.
    """

    def __init__(self, choice: SchemaChoice, parse: Callable[[Schema], Parsed]) -> None:
        """`parse` raises SerdeError for an invalid schema."""
        self.own: Schema | None = None
        self.preferred: Schema | None = None
        self._choice = choice
        self._parse = parse
        self._parsed: BoundedCache[Schema, Parsed] = BoundedCache(PARSED_MAX)
        # Used only for the serde's own schema, because a subject's latest version can change.
        self._by_topic: BoundedCache[tuple[str, bool], tuple[RegisteredSchema, Parsed]] = BoundedCache(TOPICS_MAX)

    def parsed(self, schema: Schema) -> Parsed:
        """Raises SerdeError if the schema is invalid."""
        return self._parsed.get(schema, lambda: self._parse(schema))

    def for_writing(self, topic: str, *, is_key: bool) -> tuple[RegisteredSchema, Parsed]:
        """Returns the schema to write to a topic with.

        Raises:
            RegistryError: the registry does not know the schema, or cannot be reached.
        """
        if self.own is None or self._choice.is_given_by_registry:
            return self._chosen(topic, is_key=is_key)
        return self._by_topic.get((topic, is_key), lambda: self._chosen(topic, is_key=is_key))

    def _chosen(self, topic: str, *, is_key: bool) -> tuple[RegisteredSchema, Parsed]:
        own = None if self.own is None else self.parsed(self.own)
        subject = self._choice.subject(topic, is_key, None if own is None else own.name)
        if own is not None and self.preferred is not None and not is_key and not self._choice.is_given_by_registry:
            # The subject may have only `own`, and the program may not be allowed to add a version.
            with suppress(RegistryRefused):
                return self._choice.for_writing(subject, self.preferred), own
        registered = self._choice.for_writing(subject, self.own)
        return registered, self.parsed(registered.schema) if self._choice.is_given_by_registry or own is None else own
