"""A fast parser for the most common records in the schemas topic. It avoids JSON parsing, because startup reads every record.

It handles the records that Confluent's registry, Karapace and Odradek write for a schema without references, metadata or rules. All other
records fall back to `topic_records`.
"""

from __future__ import annotations

import re
from typing import Final

from odradek.registry.core.schema_version import AVRO, Content, SchemaVersion, digest_of_text

# The exact serialized form, for subjects that need no JSON escaping.
_KEY: Final = re.compile(rb'{"keytype":"SCHEMA","subject":"([^"\\\x00-\x1f:]+)","version":([1-9][0-9]{0,8}),"magic":1}')
_BEFORE_TEXT: Final = re.compile(
    rb'{"subject":"[^"\\\x00-\x1f]+","version":[0-9]+,"id":([1-9][0-9]{0,8}),(?:"schemaType":"([A-Z]+)",)?"schema":"'
)
_LIVE: Final = b'","deleted":false}'
_DELETED: Final = b'","deleted":true}'


def plain_key(data: bytes) -> tuple[str, int] | None:
    """Return the subject and version, or None if the key needs the full parser."""
    found = _KEY.fullmatch(data)
    if found is None:
        return None
    try:
        return found[1].decode(), int(found[2])
    except UnicodeDecodeError:
        return None


def plain_version(subject: str, number: int, data: bytes, timestamp_ms: int) -> SchemaVersion | None:
    """Parse the value of a record whose key `plain_key` has parsed, or return None if it needs the full parser."""
    found = _BEFORE_TEXT.match(data)
    is_deleted = data.endswith(_DELETED)
    end = len(data) - len(_DELETED if is_deleted else _LIVE)
    if found is None or end < found.end() or not (is_deleted or data.endswith(_LIVE)):
        return None
    escaped = data[found.end() : end]
    text = escaped.translate(None, b"\\")
    # If every backslash precedes a quote and every quote is escaped, removing the backslashes is a faster JSON unescape.
    if not len(escaped) - len(text) == text.count(b'"') == escaped.count(b'\\"'):
        return None
    schema_id, schema_type = found.groups()
    try:
        content = Content(text.decode(), AVRO if schema_type is None else schema_type.decode())
    except UnicodeDecodeError:
        return None
    return SchemaVersion(subject, number, int(schema_id), content, digest_of_text(text), is_deleted, timestamp_ms)
