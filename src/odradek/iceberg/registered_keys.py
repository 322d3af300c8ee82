"""Identifies registry-encoded keys across the compatible versions of their schema.

A table stores the identity that a key had in the version that wrote it. So a key is looked up in the form of each version.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

from odradek.changes.keys import written_identity
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.errors import SerdeError
from odradek.serde.evolution import Subjects
from odradek.serde.formats.codec import Codec, Decoding, open_codec
from odradek.serde.frame import prefix_of
from odradek.serde.registry_client import RegistryClient
from odradek.values.defaults import default_value
from odradek.values.model import Field, Type
from odradek.values.text import COLUMNS, renderer


class DecodedKey(NamedTuple):
    content: Any
    # None if the key's bytes identify it.
    identity: bytes | None
    other_identities: tuple[bytes, ...] = ()


def key_decoder(registry: RegistryClient, subjects: Subjects, topic: str, codec: Decoding) -> Callable[[bytes], DecodedKey]:
    """Raises RegistryError."""
    render, subject = codec.renderer(COLUMNS), f"{topic}-key"
    others = [] if codec.schema.schema_type is SchemaType.JSON or _is_primary_key(codec.type) else _versions(subjects, subject, codec)
    # Avro's int and long have the same bytes, so only the schema id differs.
    prefixes = [prefix_of(registry.lookup(subject, one.schema), None) for one in others if one.type.kind == codec.type.kind == "int"]
    structs = [one.type for one in others if one.type.kind == codec.type.kind == "struct"]
    forms = [_form(codec.type, one, structs) for one in structs]

    def decode(payload: bytes) -> DecodedKey:
        key = render(payload)
        if not isinstance(key, dict | str) and not (identity := written_identity(key)).startswith(b'"'):
            return DecodedKey(key, None, tuple(one + payload for one in prefixes))
        identity = written_identity(key)
        found = {written_identity(one) for form in forms if (one := form(key)) is not None} if forms and key else set()
        return DecodedKey(key, identity, tuple(found - {identity}))

    return decode


def _is_primary_key(written: Type) -> bool:
    """A database's key with other columns is another key, whatever their defaults are."""
    return str(written.properties.get("connect.name")).endswith(".Key")


def _versions(subjects: Subjects, subject: str, own: Decoding) -> list[Codec]:
    found = []
    for schema in subjects.versions(subject):
        if schema.schema_type is own.schema.schema_type and schema != own.schema:
            referenced = subjects.referenced(schema)
            with suppress(SerdeError):
                found.append(open_codec(schema, referenced, own.name))
    return found


def _form(written: Type, other: Type, versions: list[Type]) -> Callable[[dict[str, Any]], dict[str, Any] | None]:
    """Return the function that expresses a key in another version, or returns None if that version has no such key."""
    sources = {one.name: _counterpart(one, written, [written, *versions]) for one in other.fields}
    added = [one for one in other.fields if sources[one.name] is None]
    removed = [one for one in written.fields if one.name not in sources.values()]
    if not all(one.has_default for one in (*added, *removed)):
        return lambda key: None
    filled, implied = (
        {one.name: renderer(one.type, COLUMNS)(default_value(one.type, one.default)) for one in part} for part in (added, removed)
    )

    def convert(key: dict[str, Any]) -> dict[str, Any] | None:
        if any(key.get(name, default) != default for name, default in implied.items()):
            return None
        return filled | {name: key[source] for name, source in sources.items() if source is not None and source in key}

    return convert


def _counterpart(field: Field, written: Type, versions: list[Type]) -> str | None:
    """An alias need only name the previous version, so chains are followed."""
    if field.number is not None:
        return next((one.name for one in written.fields if one.number == field.number), None)
    groups, names = [(one.name, *one.aliases) for version in versions for one in version.fields if one.aliases], [field.name]
    for name in names:
        names += dict.fromkeys(other for group in groups if name in group for other in group if other not in names)
    return next((name for name in names for one in written.fields if one.name == name), None)
