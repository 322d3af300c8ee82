"""Checks the field numbers of a new Protobuf schema against a subject's history, at every compatibility level except NONE."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from odradek.registry.core.compatibility_check import in_same_group, messages_for
from odradek.registry.core.refusal import Refusal
from odradek.registry.core.schema_version import Content, SchemaVersion
from odradek.registry.core.subject_config import SubjectConfig
from odradek.schema.parsed_schema import ParsedSchema
from odradek.schema.protobuf.protobuf_schema import ProtobufSchema
from odradek.schema.protobuf.reused_numbers import added_numbers, moved_numbers, revived_numbers

# Only this many of the newest versions are checked.
VERSIONS_MAX: Final = 1_000


async def reused_number_messages(
    previous: SchemaVersion,
    list_versions: Callable[[], Sequence[SchemaVersion]],
    content: Content,
    new: ParsedSchema,
    config: SubjectConfig,
    parse: Callable[[SchemaVersion], Awaitable[ParsedSchema]],
) -> list[str]:
    """`list_versions` returns the oldest first. It includes the soft-deleted ones, whose records may still exist."""
    assert isinstance(new, ProtobufSchema)
    old = await parse(previous)
    if not isinstance(old, ProtobufSchema):
        return []
    if differences := list(moved_numbers(new.fields_by_message, old.fields_by_message)):
        return messages_for(previous, differences, config)
    added = added_numbers(new.fields_by_message, old.fields_by_message)
    if not added:
        return []
    for version in reversed(in_same_group(list_versions(), content, config)[-VERSIONS_MAX:]):
        if not added:
            break
        try:
            old = await parse(version)
        except Refusal:
            # The references of a soft-deleted version may have been deleted too.
            if not version.is_deleted:
                raise
            continue
        if isinstance(old, ProtobufSchema) and (differences := revived_numbers(new.fields_by_message, old.fields_by_message, added)):
            return messages_for(version, differences, config)
    return []
