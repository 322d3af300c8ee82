"""How the outcome of a comparison is told: lines for people, and data for programs."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.schema.compatibility import CompatibilityLevel, EarlierSchema, Incompatibility, incompatibilities
from odradek.schema.parsed_schema import Difference, ParsedSchema


def both_ways(new: ParsedSchema, old: EarlierSchema) -> Incompatibility:
    """Why the new schema cannot read what was written with the old one, and the other way round; both may be empty."""
    found = next(incompatibilities(new, (old,), CompatibilityLevel.FULL), None)
    return found or Incompatibility(version=old.version, new_cannot_read=(), old_cannot_read=())


def difference_data(differences: Sequence[Difference]) -> list[dict[str, str]]:
    return [{"kind": one.kind, "path": one.path, "explanation": one.explanation} for one in differences]


def difference_lines(differences: Sequence[Difference]) -> list[str]:
    return [f"  {one.path}: {one.explanation} [{one.kind}]" for one in differences]
