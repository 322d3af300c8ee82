"""Checks the field numbers of a new Protobuf schema against a subject's history, at every compatibility level except NONE."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from odradek.registry.core.compatibility_check import in_same_group, messages_for
from odradek.registry.core.schema_version import Content, SchemaVersion
from odradek.registry.core.subject_config import SubjectConfig
from odradek.schema.parsed_schema import ParsedSchema
from odradek.schema.protobuf.protobuf_schema import ProtobufSchema
from odradek.schema.protobuf.reused_numbers import added_numbers, moved_numbers, revived_numbers

# Only this many of the newest versions are checked.
VERSIONS_MAX: Final = 1_000


async def reused_number_messages(
    versions: Sequence[SchemaVersion],
    content: Content,
    new: ParsedSchema,
    config: SubjectConfig,
    parse: Callable[[SchemaVersion], Awaitable[ParsedSchema]],
) -> list[str]:
    """`versions` are the subject's live versions, oldest first. Returns no message if no number is reused."""
    assert isinstance(new, ProtobufSchema)
    added: set[tuple[str, int]] | None = None
    for version in reversed(in_same_group(versions, content, config)[-VERSIONS_MAX:]):
        old = await parse(version)
        if not isinstance(old, ProtobufSchema):
            break
        if added is None:
            added = added_numbers(new.fields_by_message, old.fields_by_message)
            differences = list(moved_numbers(new.fields_by_message, old.fields_by_message))
        else:
            differences = revived_numbers(new.fields_by_message, old.fields_by_message, added)
        if differences:
            return messages_for(version, differences, config)
        if not added:
            break
    return []
