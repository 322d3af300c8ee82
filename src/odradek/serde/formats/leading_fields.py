"""Decodes only the first fields of Avro records. A schema without the later fields reads the same payloads."""

from __future__ import annotations

import json
from typing import Final

from odradek.base.cache_eviction import memoize
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.formats.codec import Decoding, open_codec
from odradek.serde.registered_schema import Schema

_CODECS_CACHED: Final = 512


def with_fields_up_to(codec: Decoding, last_field: str) -> Decoding:
    """It returns `codec` itself for another format, and for a schema that has references or lacks the field."""
    if codec.schema.schema_type is not SchemaType.AVRO or codec.schema.references:
        return codec
    return _shortened(codec.schema.text, last_field) or codec


@memoize(_CODECS_CACHED)
def _shortened(schema_text: str, last_field: str) -> Decoding | None:
    schema = json.loads(schema_text)
    names = [field["name"] for field in schema.get("fields", ())] if isinstance(schema, dict) else []
    if last_field not in names:
        return None
    shortened = schema | {"fields": schema["fields"][: names.index(last_field) + 1]}
    return open_codec(Schema(json.dumps(shortened), SchemaType.AVRO), {})
