"""Avro's schema resolution rules, applied to one pair of reader and writer types at a time.

`rules` does not descend into nested types. It returns them as parts, which must all be compatible, and choices, of which one must be;
`resolution` follows them. Logical types are ignored, because readers may ignore them. The kinds, and the text in parentheses at the end of
an explanation, come from Java's Avro, because programs match on them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from odradek.schema.avro.descriptions import description, type_name
from odradek.schema.avro.nodes import (
    ArrayType,
    EnumType,
    Field,
    FixedType,
    MapType,
    NamedType,
    NamedTypes,
    Node,
    Primitive,
    RecordType,
    ResolvedType,
    UnionType,
    resolved,
)

# For each reader type, the writer types that are promoted to it.
_PROMOTED: Mapping[str, frozenset[str]] = {
    "long": frozenset({"int"}),
    "float": frozenset({"int", "long"}),
    "double": frozenset({"int", "long", "float"}),
    "string": frozenset({"bytes"}),
    "bytes": frozenset({"string"}),
}


@dataclass(frozen=True, slots=True)
class Pair:
    reader: ResolvedType
    writer: ResolvedType


@dataclass(frozen=True, slots=True)
class Mismatch:
    """An incompatibility of two types. `step` is its path from the pair, and is empty for the pair itself."""

    kind: str
    step: str
    explanation: str


@dataclass(frozen=True, slots=True)
class Part:
    """A nested pair that must also be compatible. `place` describes it, with `{}` as a placeholder for its parent."""

    step: str
    place: str
    pair: Pair


@dataclass(frozen=True, slots=True)
class Choice:
    """The branches of the reader's union that might read the writer's type. One of the pairs must be compatible."""

    reader: UnionType
    writer: ResolvedType
    step: str
    pairs: tuple[Pair, ...]

    def mismatch(self) -> Mismatch:
        """The error if no branch is compatible. It is built lazily, because most choices succeed."""
        return Mismatch(
            "MISSING_UNION_BRANCH",
            self.step,
            f"the reader expects {description(self.reader)}, and none of these reads {description(self.writer)}, which the writer may have "
            f"written (reader union lacking writer type: {type_name(self.writer).upper()})",
        )


Rule = Mismatch | Part | Choice


@dataclass(frozen=True, slots=True)
class Sides:
    """The named types of the reader's schema and of the writer's."""

    reader_types: NamedTypes
    writer_types: NamedTypes

    def pair(self, reader: Node, writer: Node) -> Pair:
        return Pair(resolved(reader, self.reader_types), resolved(writer, self.writer_types))


def rules(pair: Pair, sides: Sides) -> Iterator[Rule]:
    """Yields the conditions under which the reader's type can read the writer's."""
    reader, writer = pair.reader, pair.writer
    if isinstance(writer, UnionType):
        yield from _written_union(reader, writer, sides)
    elif isinstance(reader, UnionType):
        yield _branch_of_reader(reader, _Branches(reader, sides), writer, "")
    elif isinstance(reader, ArrayType) and isinstance(writer, ArrayType):
        yield Part("items", "the items of {}", sides.pair(reader.items, writer.items))
    elif isinstance(reader, MapType) and isinstance(writer, MapType):
        yield Part("values", "the values of {}", sides.pair(reader.values, writer.values))
    elif isinstance(reader, RecordType) and isinstance(writer, RecordType):
        yield from _names(reader, writer)
        yield from _record(reader, writer, sides)
    elif isinstance(reader, EnumType) and isinstance(writer, EnumType):
        yield from _names(reader, writer)
        yield from _enum(reader, writer)
    elif isinstance(reader, FixedType) and isinstance(writer, FixedType):
        yield from _names(reader, writer)
        yield from _fixed(reader, writer)
    elif not _is_promoted(reader, writer):
        yield Mismatch(
            "TYPE_MISMATCH",
            "",
            f"the reader expects {description(reader)}, but the writer wrote {description(writer)} "
            f"(reader type: {type_name(reader).upper()} not compatible with writer type: {type_name(writer).upper()})",
        )


def _is_promoted(reader: ResolvedType, writer: ResolvedType) -> bool:
    if not isinstance(reader, Primitive) or not isinstance(writer, Primitive):
        return False
    return reader.name == writer.name or writer.name in _PROMOTED.get(reader.name, ())


def _is_same_name(reader: NamedType, writer: NamedType) -> bool:
    """Namespaces are ignored: the same record often comes from packages that were moved."""
    return reader.name.simple == writer.name.simple or writer.name in reader.aliases


def _names(reader: NamedType, writer: NamedType) -> Iterator[Mismatch]:
    if not _is_same_name(reader, writer):
        yield Mismatch(
            "NAME_MISMATCH",
            "name",
            f"the reader has {description(reader)}, but the writer wrote {description(writer)}; "
            f'the alias "{writer.name}" in the reader\'s type would make them the same (expected: {writer.name})',
        )


def _record(reader: RecordType, writer: RecordType, sides: Sides) -> Iterator[Rule]:
    written = {field.name: field for field in writer.fields}
    for index, field in enumerate(reader.fields):
        step = f"fields/{index}"
        matches = [written[name] for name in dict.fromkeys((field.name, *field.aliases)) if name in written]
        if len(matches) == 1:
            yield Part(f"{step}/type", f'the field "{field.name}" of {reader.name}', sides.pair(field.type, matches[0].type))
        elif matches:
            yield _two_fields(reader, field, writer, matches, step)
        elif not field.has_default:
            yield Mismatch(
                "READER_FIELD_MISSING_DEFAULT_VALUE",
                step,
                f"the reader's {reader.name} has the field \"{field.name}\" without a default, but the writer's {writer.name} "
                f"has no such field; give it a default, or the alias under which the writer knows it ({field.name})",
            )


def _two_fields(reader: RecordType, field: Field, writer: RecordType, matches: list[Field], step: str) -> Mismatch:
    """Readers apply aliases to the writer's fields before reading, which would give two fields the same name."""
    names = " and ".join(f'"{match.name}"' for match in matches)
    return Mismatch(
        "READER_FIELD_MATCHES_SEVERAL",
        step,
        f"the field \"{field.name}\" of the reader's {reader.name} is both {names} of the writer's {writer.name}, by its name and its "
        f"aliases; remove the aliases that name other fields ({field.name})",
    )


def _enum(reader: EnumType, writer: EnumType) -> Iterator[Mismatch]:
    known = frozenset(reader.symbols)
    missing = sorted(frozenset(writer.symbols) - known)
    if missing and reader.default not in known:
        yield Mismatch(
            "MISSING_ENUM_SYMBOLS",
            "symbols",
            f"the writer's {writer.name} has symbols that the reader's {reader.name} lacks; "
            f'add them, or a "default" to the reader\'s enum ([{", ".join(missing)}])',
        )


def _fixed(reader: FixedType, writer: FixedType) -> Iterator[Mismatch]:
    if reader.size != writer.size:
        yield Mismatch(
            "FIXED_SIZE_MISMATCH",
            "size",
            f"the reader's {reader.name} has {reader.size} bytes, but the writer's {writer.name} has {writer.size} "
            f"(expected: {writer.size}, found: {reader.size})",
        )


def _written_union(reader: ResolvedType, writer: UnionType, sides: Sides) -> Iterator[Rule]:
    """Any branch may have been written."""
    if not isinstance(reader, UnionType):
        for branch in writer.branches:
            yield Part("", "{}", Pair(reader, resolved(branch, sides.writer_types)))
        return
    branches = _Branches(reader, sides)
    for index, branch in enumerate(writer.branches):
        yield _branch_of_reader(reader, branches, resolved(branch, sides.writer_types), str(index))


class _Branches:
    """The branches of a reader's union, indexed by the writer names that they match."""

    __slots__ = ("_by_alias", "_by_name", "_unnamed")

    def __init__(self, union: UnionType, sides: Sides) -> None:
        self._unnamed: list[ResolvedType] = []
        self._by_name: dict[str, list[ResolvedType]] = {}
        self._by_alias: dict[str, list[ResolvedType]] = {}
        for node in union.branches:
            branch = resolved(node, sides.reader_types)
            if isinstance(branch, NamedType):
                self._by_name.setdefault(branch.name.simple, []).append(branch)
                for alias in branch.aliases:
                    if alias.simple != branch.name.simple:
                        self._by_alias.setdefault(str(alias), []).append(branch)
            else:
                self._unnamed.append(branch)

    def alike(self, writer: ResolvedType) -> list[ResolvedType]:
        if isinstance(writer, NamedType):
            return self._by_name.get(writer.name.simple, []) + self._by_alias.get(str(writer.name), [])
        return self._unnamed


def _branch_of_reader(reader: UnionType, branches: _Branches, writer: ResolvedType, step: str) -> Choice:
    return Choice(reader, writer, step, tuple(Pair(branch, writer) for branch in branches.alike(writer)))
