"""Connect schemas for keys, values and headers. A schemaless value is any JSON data.

The Python type for each schema type:

    boolean  bool      int8 int16 int32 int64  int      float32 float64  float      string  str      bytes  bytes
    array    list      map  dict                        struct  dict with a value, or None, for each field of the schema

Structs and maps are both dicts, so schema-unaware code can read either; only the schema distinguishes them. The four logical types are in
`logical_types.py`. Schemas are immutable and compare by value.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, Literal, TypeAlias, final

from odradek.connect.data.errors import DataError

TypeName: TypeAlias = Literal[
    "boolean", "int8", "int16", "int32", "int64", "float32", "float64", "string", "bytes", "array", "map", "struct"
]
Struct: TypeAlias = dict[str, Any]
INTEGER_BITS: Final[Mapping[str, int]] = {"int8": 8, "int16": 16, "int32": 32, "int64": 64}


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Schema:
    """`keys` describes a map's keys, `items` the values of a map or array, and `fields` a struct. `default` is None if unset."""

    type: TypeName
    is_optional: bool = False
    default: Any = None
    name: str | None = None
    version: int | None = None
    doc: str | None = None
    parameters: Mapping[str, str] = field(default_factory=dict)
    fields: tuple[Field, ...] = ()
    keys: Schema | None = None
    items: Schema | None = None
    by_name: Mapping[str, Schema] = field(init=False, repr=False, compare=False)
    # The hash is cached, because schemas are looked up for each record.
    _hash: int = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        """Raises DataError if an item or key schema is missing, or if two fields have the same name."""
        if self.type in ("array", "map") and self.items is None:
            raise DataError(f"the schema of {_with_article(self.type)} needs an item schema")
        if self.type == "map" and self.keys is None:
            raise DataError("the schema of a map needs a key schema")
        object.__setattr__(self, "by_name", {one.name: one.schema for one in self.fields})
        if len(self.by_name) != len(self.fields):
            raise DataError(f"two fields of {self.name or 'a struct'} have the same name")
        # The hash omits the default, which may be an unhashable list.
        known = hash((self.type, self.is_optional, self.name, self.version, self.fields, self.keys, self.items))
        object.__setattr__(self, "_hash", known)

    def __hash__(self) -> int:
        return self._hash

    def as_optional(self) -> Schema:
        """Return the optional variant of this schema."""
        return self if self.is_optional else replace_schema(self, is_optional=True)


@final
@dataclass(frozen=True, slots=True)
class Field:
    """A field of a struct. Its index is its position in `Schema.fields`."""

    name: str
    schema: Schema


def replace_schema(schema: Schema, **changes: Any) -> Schema:
    """A copy with some attributes changed."""
    return replace(schema, **changes)


BOOLEAN: Final = Schema(type="boolean")
INT8: Final = Schema(type="int8")
INT16: Final = Schema(type="int16")
INT32: Final = Schema(type="int32")
INT64: Final = Schema(type="int64")
FLOAT32: Final = Schema(type="float32")
FLOAT64: Final = Schema(type="float64")
STRING: Final = Schema(type="string")
BYTES: Final = Schema(type="bytes")
OPTIONAL_STRING: Final = STRING.as_optional()


def struct_of(fields: Mapping[str, Schema], *, name: str | None = None, version: int | None = None, is_optional: bool = False) -> Schema:
    """The schema of a struct, its fields in the order given."""
    return Schema(type="struct", fields=tuple(Field(*one) for one in fields.items()), name=name, version=version, is_optional=is_optional)


def array_of(items: Schema, *, is_optional: bool = False) -> Schema:
    """The schema of a list."""
    return Schema(type="array", items=items, is_optional=is_optional)


def map_of(keys: Schema, items: Schema, *, is_optional: bool = False) -> Schema:
    """The schema of a map."""
    return Schema(type="map", keys=keys, items=items, is_optional=is_optional)


def default_of(schema: Schema) -> Any:
    """Return the value to use when a value of this schema is missing.

    Raises:
        DataError: the schema is required and has no default.
    """
    if schema.default is not None or schema.is_optional:
        return schema.default
    raise DataError(
        f"a value is missing where the schema requires {_with_article(schema.name or schema.type)}; make it optional, or give a default"
    )


def struct_with_defaults(schema: Schema, given: Mapping[str, Any]) -> Struct:
    """Return a struct with every field of its schema, filling in defaults.

    Raises:
        DataError: a required field without a default is missing, or a given field is not in the schema.
    """
    if unknown := given.keys() - schema.by_name.keys():
        raise DataError(f"{schema.name or 'the struct'} has no field {', '.join(sorted(unknown))}; it has {names_of(schema.fields)}")
    try:
        return {one.name: default_of(one.schema) if given.get(one.name) is None else given[one.name] for one in schema.fields}
    except DataError as error:
        missing = next(
            one for one in schema.fields if given.get(one.name) is None and one.schema.default is None and not one.schema.is_optional
        )
        raise DataError(f"field {missing.name} of {schema.name or 'a struct'}: {error}") from None


def names_of(fields: Sequence[Field]) -> str:
    """List the field names for an error message."""
    return ", ".join(one.name for one in fields) or "none"


def _with_article(noun: str) -> str:
    return f"{'an' if noun[0] in 'aeiou' else 'a'} {noun}"
