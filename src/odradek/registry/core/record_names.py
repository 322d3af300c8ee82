"""Recognizes the subjects of `RecordNameStrategy` (RECORD) and `TopicRecordNameStrategy` (TOPIC-RECORD) by their schemas.

The name alone is ambiguous: `shop-common.proto` is not a subject of the topic `shop`.
"""

from __future__ import annotations

import json
import re
from typing import Final

from odradek.base.cache_eviction import memoize
from odradek.registry.core.schema_version import SchemaVersion
from odradek.registry.core.subjects import split
from odradek.schema.parsed_schema import SchemaType

_CACHED_SCHEMAS_MAX: Final = 10_000
# The registry stores Protobuf schemas in canonical form, with one declaration per line and two spaces for each level.
_PACKAGE: Final = re.compile(r"^package ([\w.]+);", re.MULTILINE)
_MESSAGE: Final = re.compile(r"^( *)message (\w+) \{", re.MULTILINE)


def is_named_after_record(version: SchemaVersion) -> bool:
    return split(version.subject)[1] in _record_names(version.content.schema_type, version.content.schema)


def topic_before_record(version: SchemaVersion) -> str | None:
    """Return TOPIC if the subject is TOPIC-RECORD."""
    subject = split(version.subject)[1]
    for record in _record_names(version.content.schema_type, version.content.schema):
        if subject.endswith(f"-{record}"):
            return subject.removesuffix(f"-{record}")
    return None


@memoize(_CACHED_SCHEMAS_MAX)
def _record_names(schema_type: str, text: str) -> tuple[str, ...]:
    """The full names of the types that a serializer can write with a schema."""
    if schema_type == SchemaType.PROTOBUF:
        return _message_names(text)
    try:
        schema = json.loads(text)
    except ValueError, RecursionError:
        return ()
    if not isinstance(schema, dict):
        return ()
    name = schema.get("title" if schema_type == SchemaType.JSON else "name")
    if not isinstance(name, str):
        return ()
    if schema_type == SchemaType.AVRO and "." not in name and schema.get("namespace"):
        return (f"{schema['namespace']}.{name}",)
    return (name,)


def _message_names(text: str) -> tuple[str, ...]:
    package = _PACKAGE.findall(text)[:1]
    names = []
    path: list[str] = []
    for indentation, name in _MESSAGE.findall(text):
        path = [*path[: len(indentation) // 2], name]
        names.append(".".join([*package, *path]))
    return tuple(names)
