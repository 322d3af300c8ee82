"""The seven compatibility levels: which earlier versions a new schema is compared with, and in which direction.

They are the same for every format. `ParsedSchema.differences_from` does the comparison.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum
from typing import TypeVar

from odradek.base.quick_dataclass import dataclass
from odradek.schema.parsed_schema import Difference, ParsedSchema

_Version = TypeVar("_Version")


class CompatibilityLevel(StrEnum):
    """The values are spelled as in settings and the REST API."""

    NONE = "NONE"
    BACKWARD = "BACKWARD"
    BACKWARD_TRANSITIVE = "BACKWARD_TRANSITIVE"
    FORWARD = "FORWARD"
    FORWARD_TRANSITIVE = "FORWARD_TRANSITIVE"
    FULL = "FULL"
    FULL_TRANSITIVE = "FULL_TRANSITIVE"

    @property
    def new_reads_old(self) -> bool:
        """Consumers are upgraded first, so the new schema must read old records."""
        return self.startswith(("BACKWARD", "FULL"))

    @property
    def old_reads_new(self) -> bool:
        """Producers are upgraded first, so the old schema must read new records."""
        return self.startswith(("FORWARD", "FULL"))

    @property
    def is_transitive(self) -> bool:
        return self.endswith("_TRANSITIVE")


@dataclass(frozen=True, slots=True, kw_only=True)
class EarlierSchema:
    version: int
    schema: ParsedSchema


@dataclass(frozen=True, slots=True, kw_only=True)
class Incompatibility:
    """The incompatibilities between a new schema and one earlier version, in at least one direction."""

    version: int
    # Why the new schema cannot read what was written with that version.
    new_cannot_read: tuple[Difference, ...]
    # Why that version cannot read what will be written with the new schema.
    old_cannot_read: tuple[Difference, ...]

    @property
    def differences(self) -> tuple[Difference, ...]:
        return self.new_cannot_read + self.old_cannot_read


def compared_versions(level: CompatibilityLevel, versions: Sequence[_Version]) -> Sequence[_Version]:
    """Given the versions oldest first, returns those to compare with, newest first. Only these need to be parsed."""
    if level is CompatibilityLevel.NONE:
        return ()
    return versions[::-1] if level.is_transitive else versions[-1:]


def incompatibilities(new: ParsedSchema, earlier: Iterable[EarlierSchema], level: CompatibilityLevel) -> Iterator[Incompatibility]:
    """Compares a new schema with the earlier ones, which are given oldest first, and yields the incompatible versions newest first.

    The comparison is lazy, so a caller that only needs a verdict can stop at the first result.
    """
    for old in compared_versions(level, tuple(earlier)):
        new_cannot_read = _differences(new, old.schema) if level.new_reads_old else ()
        old_cannot_read = _differences(old.schema, new) if level.old_reads_new else ()
        if new_cannot_read or old_cannot_read:
            yield Incompatibility(version=old.version, new_cannot_read=new_cannot_read, old_cannot_read=old_cannot_read)


def _differences(reader: ParsedSchema, writer: ParsedSchema) -> tuple[Difference, ...]:
    if reader.schema_type != writer.schema_type:
        explanation = (
            f"The reader's schema is {reader.schema_type}, but the writer's is {writer.schema_type}: different schema types are never "
            "compatible."
        )
        return (Difference("SCHEMA_TYPE_CHANGED", "/", explanation),)
    return tuple(reader.differences_from(writer))
