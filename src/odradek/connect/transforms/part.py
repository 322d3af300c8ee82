"""The base for transformations of a key or a value. One class serves both the `$Key` and the `$Value` variant."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, ClassVar, Final, NamedTuple, TypeVar

from odradek.base.cache_eviction import make_room
from odradek.connect.data.errors import DataError
from odradek.connect.data.nulls import keeps_nulls, null_replacement
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import Schema, names_of

# A topic usually has few schemas. Beyond this limit, the derived schemas are rebuilt.
SCHEMAS_MAX: Final = 100

Made = TypeVar("Made")


class Part(NamedTuple):
    """A key or value with its schema, which is None for schemaless data."""

    value: Any
    schema: Schema | None = None


class PartChange:
    """Transforms a key or value, with read-only access to the record. Its settings are an instance of `settings_class`."""

    settings_class: ClassVar[type]
    # The caller applies `with_defaults` with this argument before `change`.
    needs_defaults: bool | None = False

    def __init__(self, settings: Any) -> None:
        raise NotImplementedError

    def change(self, part: Part, record: ConnectRecord) -> Part:
        """Return the transformed part. Raises DataError if it cannot be transformed."""
        raise NotImplementedError


class BySchema(dict[Schema, Made]):
    """A bounded cache of values that are computed once per schema."""

    def __init__(self, make: Callable[[Schema], Made]) -> None:
        super().__init__()
        self._make = make

    def __missing__(self, schema: Schema) -> Made:
        make_room(self, SCHEMAS_MAX)
        made = self[schema] = self._make(schema)
        return made


def fields_in(part: Part, purpose: str) -> Mapping[str, Any]:
    """Return the fields of a struct or of a schemaless object.

    Raises:
        DataError: the part is anything else, including null.
    """
    if isinstance(part.value, dict) and (part.schema is None or part.schema.type == "struct"):
        return part.value
    kind = "null" if part.value is None else part.schema.type if part.schema is not None else type(part.value).__name__
    wanted = "a struct" if part.schema is not None else "an object"
    raise DataError(f"only {wanted} has fields, and {purpose} got {kind}{_hint(part)}")


def with_defaults(part: Part, replaces: bool | None) -> Part:
    """Replace the null fields of a struct with their default values, as `replace.null.with.default` specifies."""
    value, schema = part
    if schema is None or not isinstance(value, dict) or keeps_nulls(schema, replaces):
        return part
    defaults = {
        one.name: null_replacement(schema, one, replaces)
        for one in schema.fields
        if one.schema.default is not None and value.get(one.name) is None
    }
    return Part({**value, **defaults}, schema) if defaults else part


def _hint(part: Part) -> str:
    if part.value is None:
        return "; the RecordIsTombstone predicate with negate=true lets tombstones pass"
    return "; is a converter missing?" if isinstance(part.value, str | bytes) else ""


def schema_of_field(schema: Schema, name: str) -> Schema:
    """Raises DataError when a struct has no such field."""
    found = schema.by_name.get(name)
    if found is None:
        raise DataError(f"{schema.name or 'the struct'} has no field {name}; it has {names_of(schema.fields)}")
    return found
