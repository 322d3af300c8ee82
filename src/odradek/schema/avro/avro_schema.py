"""The `ParsedSchema` implementation for Avro."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from odradek.schema.avro.canonical_text import canonical_text
from odradek.schema.avro.defaults import check_defaults
from odradek.schema.avro.equivalence import definition_key, lookup_key
from odradek.schema.avro.nodes import FullName, NamedTypes, Node, RecordType, Reference, resolved
from odradek.schema.avro.normalization import normalized_node, normalized_types
from odradek.schema.avro.parsing import ParsedText, parse_text
from odradek.schema.avro.resolution import differences
from odradek.schema.parsed_schema import Difference, InvalidSchema, ParsedSchema, SchemaType


@dataclass(frozen=True, slots=True, eq=False)
class AvroSchema:
    """The result of `parse`. `types` includes the referenced types, whose names are in `referenced`."""

    canonical_text: str
    root: Node
    types: NamedTypes
    referenced: frozenset[FullName]

    @property
    def schema_type(self) -> SchemaType:
        return SchemaType.AVRO

    @property
    def name(self) -> str | None:
        return str(self.root.name) if isinstance(self.root, Reference) else None

    @property
    def field_names(self) -> Collection[str]:
        top = resolved(self.root, self.types)
        return [field.name for field in top.fields] if isinstance(top, RecordType) else ()

    def normalized(self) -> AvroSchema:
        return _schema(normalized_node(self.root), normalized_types(self.types), self.referenced)

    def lookup_key(self) -> str:
        """See `odradek.schema.formats.lookup_key`."""
        try:
            return lookup_key(self.root, self.types)
        except InvalidSchema:
            # Too deep to inline, so no client can send it in that form.
            return self.canonical_text

    def formatted(self, form: str) -> str:
        """The `resolved` format inlines the referenced types.

        Raises:
            InvalidSchema: the types are nested too deeply to inline.
        """
        return canonical_text(self.root, self.types, ()) if form == "resolved" else self.canonical_text

    def differences_from(self, old: ParsedSchema) -> Sequence[Difference]:
        assert isinstance(old, AvroSchema), f"an Avro schema was compared with one of {old.schema_type}"
        if self._is_same_as(old):
            # This holds even with conflicting aliases, because a reader ignores aliases for its own schema.
            return ()
        return differences(self.root, self.types, old.root, old.types)

    def _is_same_as(self, other: AvroSchema) -> bool:
        if self.canonical_text != other.canonical_text:
            return False
        return (not self.referenced and not other.referenced) or self.formatted("resolved") == other.formatted("resolved")


def parse(text: str, references: Mapping[str, str], *, is_new: bool = True) -> AvroSchema:
    """Parses an Avro schema. See `SchemaFormat` for the arguments.

    Raises:
        InvalidSchema: the schema is invalid.
    """
    parsed = parse_text(text, references, is_new=is_new)
    if is_new:
        _check_repeated(parsed)
        check_defaults([defined for name, defined in parsed.types.items() if name not in parsed.referenced], parsed.types)
    return _schema(parsed.root, parsed.types, parsed.referenced)


def _schema(root: Node, types: NamedTypes, referenced: frozenset[FullName]) -> AvroSchema:
    return AvroSchema(canonical_text(root, types, referenced), root, types, referenced)


def _check_repeated(parsed: ParsedText) -> None:
    """Generated schemas often repeat a type's definition wherever it is used. The copies may differ only in docs and aliases."""
    for repeated in parsed.repeated:
        if definition_key(repeated, parsed.types) != definition_key(parsed.types[repeated.name], parsed.types):
            raise InvalidSchema(f'"{repeated.name}" has two different definitions. Give one of them another name or namespace.')
