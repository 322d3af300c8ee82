"""Keys for comparing Avro schemas as Java's Avro does: the order of properties and of aliases does not matter."""

from __future__ import annotations

import json
from dataclasses import replace

from odradek.schema.avro.canonical_text import canonical_text
from odradek.schema.avro.nodes import NamedType, NamedTypes, Node, RecordType, Reference


def lookup_key(root: Node, types: NamedTypes) -> str:
    """Equal for two schemas if Confluent's registry finds one by the other. Referenced types count as if they were written inline.

    Raises:
        InvalidSchema: the types are nested too deeply to be written inline.
    """
    return _with_sorted_keys(canonical_text(root, {name: _with_sorted_aliases(one) for name, one in types.items()}, ()))


def definition_key(defined: NamedType, types: NamedTypes) -> str:
    """Equal for two definitions of one name if they differ only in docs and aliases. Other named types count by their names."""
    bare = replace(defined, doc=None, aliases=())
    if isinstance(bare, RecordType):
        bare = replace(bare, fields=tuple(replace(field, doc=None, aliases=()) for field in bare.fields))
    return _with_sorted_keys(canonical_text(Reference(bare.name), {bare.name: bare}, types.keys() - {bare.name}))


def _with_sorted_aliases(defined: NamedType) -> NamedType:
    if isinstance(defined, RecordType):
        defined = replace(defined, fields=tuple(replace(field, aliases=tuple(sorted(field.aliases))) for field in defined.fields))
    return replace(defined, aliases=tuple(sorted(defined.aliases, key=str)))


def _with_sorted_keys(text: str) -> str:
    return json.dumps(json.loads(text), sort_keys=True)
