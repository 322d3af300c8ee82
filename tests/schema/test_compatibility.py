"""The seven levels, with schemas that say themselves what they can read."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

import pytest

from odradek.schema.compatibility import CompatibilityLevel, EarlierSchema, Incompatibility, compared_versions, incompatibilities
from odradek.schema.parsed_schema import Difference, ParsedSchema, SchemaType


@dataclass(frozen=True)
class Named:
    """Can read the schemas whose names are in `reads`."""

    name: str
    reads: str = ""
    schema_type: SchemaType = SchemaType.AVRO

    @property
    def canonical_text(self) -> str:
        return self.name

    @property
    def field_names(self) -> Collection[str]:
        return ()

    def normalized(self) -> ParsedSchema:
        return self

    def formatted(self, form: str) -> str:
        return self.name

    def differences_from(self, old: ParsedSchema) -> Sequence[Difference]:
        return [] if old.canonical_text in self.reads else [unread(self.name, old.canonical_text)]


def unread(reader: str, writer: str) -> Difference:
    return Difference("UNREAD", "/", f"{reader} cannot read {writer}")


# None of the earlier ones is read by the new one, or the other way round.
EARLIER = [EarlierSchema(version=version, schema=Named(name)) for version, name in ((1, "a"), (2, "b"), (4, "c"))]
NEW = Named("n")


@pytest.mark.parametrize(
    ("level", "versions", "new_reads", "old_reads"),
    [
        ("NONE", [], False, False),
        ("BACKWARD", [4], True, False),
        ("BACKWARD_TRANSITIVE", [4, 2, 1], True, False),
        ("FORWARD", [4], False, True),
        ("FORWARD_TRANSITIVE", [4, 2, 1], False, True),
        ("FULL", [4], True, True),
        ("FULL_TRANSITIVE", [4, 2, 1], True, True),
    ],
)
def test_level_says_who_reads_which_versions(level: str, versions: list[int], new_reads: bool, old_reads: bool) -> None:
    names = {old.version: str(old.schema.name) for old in EARLIER}

    found = list(incompatibilities(NEW, EARLIER, CompatibilityLevel(level)))

    assert found == [
        Incompatibility(
            version=version,
            new_cannot_read=(unread("n", names[version]),) if new_reads else (),
            old_cannot_read=(unread(names[version], "n"),) if old_reads else (),
        )
        for version in versions
    ]
    assert [old.version for old in compared_versions(CompatibilityLevel(level), EARLIER)] == versions


def test_only_versions_with_differences_are_told() -> None:
    found = list(incompatibilities(Named("n", reads="ac"), EARLIER, CompatibilityLevel.BACKWARD_TRANSITIVE))

    assert [(one.version, one.differences) for one in found] == [(2, (unread("n", "b"),))]


def test_schema_is_compatible_when_it_is_the_first() -> None:
    assert [list(incompatibilities(NEW, [], level)) for level in CompatibilityLevel] == [[]] * 7


def test_schema_is_incompatible_when_its_format_changes() -> None:
    old = EarlierSchema(version=1, schema=Named("a", schema_type=SchemaType.JSON))

    found = list(incompatibilities(Named("n", reads="a"), [old], CompatibilityLevel.BACKWARD))

    explanation = "The reader's schema is AVRO, but the writer's is JSON: different schema types are never compatible."
    assert [one.differences for one in found] == [(Difference("SCHEMA_TYPE_CHANGED", "/", explanation),)]
