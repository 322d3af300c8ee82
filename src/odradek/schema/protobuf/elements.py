"""The syntax tree of a `.proto` file, without comments, layout, or the order between different kinds of elements.

Equal trees are the same schema. The canonical text is printed from the tree, and parsing it gives the same tree. Type names are kept as
written, and `names.py` resolves them. An `offset` is a position in the text for error messages; elements from a descriptor have none.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final, TypeAlias

NO_OFFSET: Final = -1
# These are written like options, but are not options in a descriptor. They come last in the canonical text.
FIELD_PROPERTIES: Final = ("default", "json_name")
IMPORT_KINDS: Final = ("", "public", "weak")
# The largest field number and enum constant.
FIELD_NUMBER_MAX: Final = (1 << 29) - 1
CONSTANT_NUMBER_MAX: Final = (1 << 31) - 1

SCALARS: Final = frozenset(
    "double float int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64 bool string bytes".split()  # noqa: SIM905
)


@dataclass(frozen=True, slots=True)
class Text:
    """A string. Bytes that are not valid UTF-8 are kept as surrogate escapes."""

    value: str


@dataclass(frozen=True, slots=True)
class Word:
    """A number, `true`, or the name of a constant, as written."""

    value: str


@dataclass(frozen=True, slots=True)
class Values:
    """Several values of one repeated field."""

    values: tuple[Value, ...]


@dataclass(frozen=True, slots=True)
class Aggregate:
    """A message as the value of an option. A name occurs once, with `Values` where it was repeated."""

    fields: tuple[tuple[str, Value], ...]


Value: TypeAlias = Text | Word | Values | Aggregate


def listed(value: Value) -> tuple[Value, ...]:
    """The values of a single or repeated field."""
    return value.values if isinstance(value, Values) else (value,)


@dataclass(frozen=True, slots=True)
class Option:
    """`path` is `("(shop.limits)", "upper")` for `(shop.limits).upper`: parts in parentheses are names of extensions."""

    path: tuple[str, ...]
    value: Value

    @property
    def name(self) -> str:
        return ".".join(self.path)


IS_MAP_ENTRY: Final = Option(("map_entry",), Word("true"))


@dataclass(frozen=True, slots=True)
class Range:
    """An inclusive range of reserved or extension numbers."""

    first: int
    last: int


@dataclass(frozen=True, slots=True)
class Reserved:
    """One `reserved` statement. Names are identifiers in editions, and strings in proto2 and proto3."""

    values: tuple[Range | Text | Word, ...]


@dataclass(frozen=True, slots=True)
class Extensions:
    """One `extensions` statement."""

    ranges: tuple[Range, ...]
    options: tuple[Option, ...] = ()


@dataclass(frozen=True, slots=True)
class Field:
    """A field of a message, a oneof or an extension.

    `label` is empty where none was written. A map has a `map_key`, and `type` is that of its values. A group has its `body`, a message with
    the name of its type.
    """

    label: str
    type: str
    name: str
    number: int
    options: tuple[Option, ...] = ()
    map_key: str = ""
    body: Message | None = None
    offset: int = field(default=NO_OFFSET, compare=False)


@dataclass(frozen=True, slots=True)
class Oneof:
    name: str
    options: tuple[Option, ...] = ()
    fields: tuple[Field, ...] = ()
    groups: tuple[Field, ...] = ()
    offset: int = field(default=NO_OFFSET, compare=False)


@dataclass(frozen=True, slots=True)
class Constant:
    name: str
    number: int
    options: tuple[Option, ...] = ()
    offset: int = field(default=NO_OFFSET, compare=False)


@dataclass(frozen=True, slots=True)
class Enum:
    name: str
    reserved: tuple[Reserved, ...] = ()
    options: tuple[Option, ...] = ()
    constants: tuple[Constant, ...] = ()
    offset: int = field(default=NO_OFFSET, compare=False)


@dataclass(frozen=True, slots=True)
class Extend:
    """An `extend` block, which adds fields to another message."""

    type: str
    fields: tuple[Field, ...] = ()
    groups: tuple[Field, ...] = ()
    offset: int = field(default=NO_OFFSET, compare=False)


@dataclass(frozen=True, slots=True)
class Message:
    name: str
    reserved: tuple[Reserved, ...] = ()
    options: tuple[Option, ...] = ()
    fields: tuple[Field, ...] = ()
    oneofs: tuple[Oneof, ...] = ()
    groups: tuple[Field, ...] = ()
    extensions: tuple[Extensions, ...] = ()
    extends: tuple[Extend, ...] = ()
    messages: tuple[Message, ...] = ()
    enums: tuple[Enum, ...] = ()
    offset: int = field(default=NO_OFFSET, compare=False)

    @property
    def is_map_entry(self) -> bool:
        """Descriptors represent `map<k, v>` as a separate entry message, which may also appear in the text."""
        return IS_MAP_ENTRY in self.options

    def all_fields(self) -> Iterator[tuple[Field, Oneof | None]]:
        """Every field in the order of the canonical text, and the oneof that it is in."""
        for each in self.fields:
            yield each, None
        for oneof in self.oneofs:
            for each in (*oneof.fields, *oneof.groups):
                yield each, oneof
        for each in self.groups:
            yield each, None


@dataclass(frozen=True, slots=True)
class Procedure:
    """An `rpc` of a service."""

    name: str
    request: str
    response: str
    is_request_streamed: bool = False
    is_response_streamed: bool = False
    options: tuple[Option, ...] = ()
    offset: int = field(default=NO_OFFSET, compare=False)


@dataclass(frozen=True, slots=True)
class Service:
    name: str
    options: tuple[Option, ...] = ()
    procedures: tuple[Procedure, ...] = ()
    offset: int = field(default=NO_OFFSET, compare=False)


@dataclass(frozen=True, slots=True)
class Import:
    path: str
    # one of IMPORT_KINDS
    kind: str = ""
    offset: int = field(default=NO_OFFSET, compare=False)


@dataclass(frozen=True, slots=True)
class File:
    """`syntax` is `proto2`, `proto3`, an edition number, or empty if it is unspecified, which means `proto2`."""

    syntax: str = ""
    package: str = ""
    imports: tuple[Import, ...] = ()
    options: tuple[Option, ...] = ()
    messages: tuple[Message, ...] = ()
    enums: tuple[Enum, ...] = ()
    extends: tuple[Extend, ...] = ()
    services: tuple[Service, ...] = ()

    @property
    def is_edition(self) -> bool:
        return self.syntax.isdigit()


def ordered_imports(imports: Iterable[Import]) -> tuple[Import, ...]:
    """Sorts imports by kind, keeping their order otherwise, as in the canonical text and in `File`."""
    return tuple(sorted(imports, key=lambda each: IMPORT_KINDS.index(each.kind)))


def ordered_field_options(options: Iterable[Option]) -> tuple[Option, ...]:
    """Sorts the options of a `Field` into canonical order."""
    return tuple(sorted(options, key=lambda option: FIELD_PROPERTIES.index(option.name) + 1 if option.name in FIELD_PROPERTIES else 0))
