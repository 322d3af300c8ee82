"""The schema ids of a registry, replayed from its topic, and the ids that records carry in Confluent's wire format.

A record names its schema only by an id, so a reader in the target decodes it with whatever schema the target's registry has under that id.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from hashlib import sha256
from typing import Final, NamedTuple, final

from odradek.records.record import Header

_PREFIX_SIZE: Final = 5
_LONG_SIZE: Final = 8
_ID_HEADERS: Final = ("__key_schema_id", "__value_schema_id")
_CONTEXT: Final = re.compile(r":\.([^:]*):(.*)", re.DOTALL)


class SchemaUse(NamedTuple):
    """An id in a record. A serialized 64-bit number can look like one."""

    schema_id: int
    may_be_number: bool


class SchemaEntry(NamedTuple):
    """A version of a subject. `context` is empty for the default context."""

    context: str
    subject: str
    schema_id: int
    digest: bytes


def schema_uses(key: bytes | None, value: bytes | None, headers: Sequence[Header]) -> Iterator[SchemaUse]:
    """A GUID is a digest of its schema, so it means the same in every registry, and is omitted."""
    for data in (key, value, *(content for name, content in headers if name in _ID_HEADERS)):
        if data and data[0] == 0 and len(data) >= _PREFIX_SIZE and (schema_id := int.from_bytes(data[1:_PREFIX_SIZE])):
            yield SchemaUse(schema_id, len(data) == _LONG_SIZE)


def schema_entry(value: bytes | None) -> SchemaEntry | None:
    """The version in a record of a registry's topic. None for all other records."""
    try:
        fields = json.loads(value or b"")
    except ValueError, RecursionError:
        return None
    match fields:
        case {"subject": str(subject), "id": int(schema_id), "schema": str(schema)}:
            context, name = qualified.groups() if (qualified := _CONTEXT.fullmatch(subject)) else ("", subject)
            content = [fields.get("schemaType") or "AVRO", _normalized(schema), fields.get("references") or []]
            return SchemaEntry(context, name, schema_id, sha256(json.dumps(content, sort_keys=True).encode()).digest())
    return None


def _normalized(schema: str) -> object:
    """Registries format the same schema differently."""
    try:
        parsed = json.loads(schema)
    except ValueError, RecursionError:
        return "".join(schema.split())
    is_primitive = isinstance(parsed, dict) and parsed.keys() == {"type"}
    return parsed["type"] if is_primitive else parsed


@final
class SchemaIds:
    """The versions of one registry. Soft-deleted ones count, because their ids still resolve."""

    def __init__(self) -> None:
        self._entry_by_key: dict[bytes, SchemaEntry] = {}
        self._entries_by_id: dict[int, dict[bytes, SchemaEntry]] = {}

    def clear(self) -> None:
        self._entry_by_key.clear()
        self._entries_by_id.clear()

    def replay(self, key: bytes, value: bytes | None) -> None:
        if (replaced := self._entry_by_key.pop(key, None)) is not None:
            del self._entries_by_id[replaced.schema_id][key]
        if (entry := schema_entry(value)) is not None:
            self._entry_by_key[key] = entry
            self._entries_by_id.setdefault(entry.schema_id, {})[key] = entry

    def entries(self) -> list[SchemaEntry]:
        return list(self._entry_by_key.values())

    def meant_by(self, use: SchemaUse, topic: str) -> SchemaEntry | None:
        """The schema that a record of this topic refers to. Ids are per context, and a record does not name its context."""
        entries = self._entries_by_id.get(use.schema_id, {}).values()
        of_topic = [entry for entry in entries if entry.subject.startswith(f"{topic}-")]
        candidates = of_topic or ([] if use.may_be_number else entries)
        return min(candidates, default=None)

    def has(self, entry: SchemaEntry) -> bool:
        """Whether the entry's id has its schema here. Schemas are often imported into another context, where readers look them up."""
        return any(own.digest == entry.digest for own in self._entries_by_id.get(entry.schema_id, {}).values())

    def conflict_with(self, entry: SchemaEntry) -> SchemaEntry | None:
        """The other schema that the entry's id has here."""
        if self.has(entry):
            return None
        return next((own for own in self._entries_by_id.get(entry.schema_id, {}).values() if own.context == entry.context), None)
