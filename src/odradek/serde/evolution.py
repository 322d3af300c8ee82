"""Finds the reader's schema for a table or a stream, so that the records of all versions of a subject fill the same columns."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, Protocol, final

from odradek.base.cache_eviction import memoized
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import SerdeError, is_about_schema, refusal_error
from odradek.serde.formats.codec import Codec, Decoding, open_codec
from odradek.serde.formats.resolved import ResolvedCodec
from odradek.serde.projection import Columns, Projection, ProjectionResolver
from odradek.serde.registered_schema import Refusal, Schema
from odradek.serde.registry_client import RegistryClient, registry_path, schema_in_response
from odradek.serde.resolution import branches, closest_branch
from odradek.values.model import Type

log = logging.getLogger("odradek.serde")

# Only the newest versions are searched for the former names of a field.
VERSIONS_MAX: Final = 1_000
_SUBJECTS_MAX: Final = 1_000


class Subjects(Protocol):
    def versions(self, subject: str) -> Sequence[Schema]:
        """Return the versions, newest first. There are none if the subject does not exist."""

    def referenced(self, schema: Schema) -> Mapping[str, Schema]: ...


@final
class RegistrySubjects:
    """Implements `Subjects`. Each call checks the latest version, and loads the others if that has changed."""

    def __init__(self, registry: RegistryClient) -> None:
        self._registry, self.referenced = registry, registry.referenced
        self._versions: BoundedCache[tuple[str, Schema, int | None], Sequence[Schema]] = BoundedCache(_SUBJECTS_MAX)

    def versions(self, subject: str) -> Sequence[Schema]:
        if (response := self._get(subject, "latest")) is None:
            return ()
        latest = schema_in_response(response)

        def load() -> Sequence[Schema]:
            numbers = [] if latest.version == 1 else sorted(self._get(subject) or (), reverse=True)[:VERSIONS_MAX]
            responses = (response if number == latest.version else self._get(subject, str(number)) for number in numbers)
            return [schema_in_response(one).schema for one in responses if one is not None] or [latest.schema]

        return self._versions.get((subject, latest.schema, latest.version), load)

    def _get(self, subject: str, *version: str) -> Any:
        response = self._registry.ask("GET", registry_path("subjects", subject, "versions", *version))
        if not isinstance(response, Refusal):
            return response
        if response.status == 403:
            log.warning(
                "records are read without the other versions of their schema",
                extra={"subject": subject, "reason": str(response), "help": "permit this client to read the subject"},
            )
        elif not is_about_schema(response):
            raise refusal_error(f"the versions of {subject} cannot be read", response)
        return None


@final
class Evolution:
    """The reader's schema is `pinned`, or else the newest version with the writer's record type. JSON Schema has no resolution rules."""

    def __init__(
        self,
        subjects: Subjects,
        topic: str,
        *,
        is_key: bool,
        columns: Columns,
        pinned: Callable[[], Schema | None] = lambda: None,
    ) -> None:
        self._subjects, self._topic, self._part = subjects, topic, "key" if is_key else "value"
        self._columns, self._pinned = columns, pinned
        self._opened = memoized(partial(_opened, subjects), VERSIONS_MAX)

    def resolved(self, writer: Codec) -> Decoding:
        """Raises RegistryError."""
        if writer.schema.schema_type is SchemaType.JSON:
            return writer
        # The names that the three subject name strategies give.
        subjects = [f"{self._topic}-{self._part}", *((f"{self._topic}-{writer.name}", writer.name) if writer.name else ())]
        versions = next(filter(None, map(self._subjects.versions, subjects)), ())
        schemas = list(dict.fromkeys(filter(None, (self._pinned(), *versions, writer.schema))))

        def codecs() -> Iterator[Codec]:
            for schema in schemas:
                if schema.schema_type is writer.schema.schema_type and (codec := self._opened(schema, writer.name)):
                    yield codec

        if len(schemas) == 1 and '"aliases"' not in writer.schema.text:
            return writer
        reader = next((one for one in codecs() if _reads(one.type, writer.type) or _reads(writer.type, one.type)), writer)
        is_newer = reader.schema in versions and writer.schema in versions[: versions.index(reader.schema)]
        projection = Projection(lambda: [one.type for one in codecs()], self._columns, is_writer_newer=is_newer)
        return ResolvedCodec(writer, reader, projection.type_of(writer.type, reader.type, self._columns.outline), ProjectionResolver())


def _opened(subjects: Subjects, schema: Schema, message: str | None) -> Codec | None:
    """Return None for a version that is invalid or lacks the Protobuf message."""
    referenced = subjects.referenced(schema)
    with suppress(SerdeError):
        return open_codec(schema, referenced, message)
    return None


def _reads(wanted: Type, written: Type) -> bool:
    return any(closest_branch(one.type, wanted) for one in branches(written))
