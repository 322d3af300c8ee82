"""Records what decoding has read from the schema registry.

A query uses a cached column only if its user gets the same results from those lookups. That covers new versions, reused ids and ACLs.
"""

from __future__ import annotations

import copy
import hashlib
from collections.abc import Hashable, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias, cast, final
from uuid import UUID

import msgspec

from odradek.schema.parsed_schema import SchemaType
from odradek.serde.errors import RegistryError
from odradek.serde.registered_schema import RegisteredSchema, Schema
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import SchemaRegistry

# A scan that needs more lookups stops caching.
LOOKUPS_MAX: Final = 1000


class Lookup(NamedTuple):
    """A call of a `SchemaRegistry` method."""

    method: str
    argument: Hashable


# The fingerprint of each lookup's result.
LookupResults: TypeAlias = Mapping[Lookup, bytes]


def fingerprint(*values: object) -> bytes:
    """Hash all attributes. `==` and `repr` ignore some that affect decoding, such as a format's reader schema."""
    return hashlib.sha256(msgspec.msgpack.encode(values)).digest()


@final
class SchemaLookups:
    """The lookups of one query in one source. The source must decode with `formats`, which can only read."""

    def __init__(self, formats: Formats) -> None:
        # None after a lookup has failed or changed its result. Cached columns share the mapping, so it is never modified.
        self.results: LookupResults | None = {}
        self.formats = copy.copy(formats)
        self._registry = formats.registry
        if formats.registry is not None:
            self.formats.registry = cast("SchemaRegistry", self)

    def confirms(self, expected: LookupResults) -> bool:
        """Return whether the lookups of an earlier query have the same results for this one."""
        for lookup, result in expected.items():
            if self.results is not None and lookup not in self.results:
                try:
                    self._call(lookup)
                except RegistryError:
                    return False
            if self.results is None or self.results[lookup] != result:
                return False
        return True

    def schema(self, schema_id: int | UUID) -> Schema | None:
        return cast("Schema | None", self._call(Lookup("schema", schema_id)))

    def latest(self, subject: str) -> RegisteredSchema | None:
        return cast("RegisteredSchema | None", self._call(Lookup("latest", subject)))

    def versions(self, subject: str) -> Sequence[Schema]:
        return cast("Sequence[Schema]", self._call(Lookup("versions", subject)))

    def schema_types(self, subject: str) -> Mapping[int, SchemaType]:
        return cast("Mapping[int, SchemaType]", self._call(Lookup("schema_types", subject)))

    def referenced(self, schema: Schema) -> Mapping[str, Schema]:
        return cast("Mapping[str, Schema]", self._call(Lookup("referenced", schema)))

    def _call(self, lookup: Lookup) -> Any:
        try:
            found = getattr(self._registry, lookup.method)(lookup.argument)
        except Exception:
            self.results = None
            raise
        if self.results is not None:
            result = fingerprint(found)
            if lookup not in self.results and len(self.results) < LOOKUPS_MAX:
                self.results = {**self.results, lookup: result}
            elif self.results.get(lookup) != result:
                self.results = None
        return found
