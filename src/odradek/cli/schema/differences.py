"""Formats the result of a schema comparison as text or JSON."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.schema.compatibility import CompatibilityLevel, EarlierSchema, Incompatibility, incompatibilities
from odradek.schema.parsed_schema import Difference, ParsedSchema


def both_ways(new: ParsedSchema, old: EarlierSchema) -> Incompatibility:
    """Check backward and forward compatibility. Both lists of differences are empty if the schemas are fully compatible."""
    found = next(incompatibilities(new, (old,), CompatibilityLevel.FULL), None)
    return found or Incompatibility(version=old.version, new_cannot_read=(), old_cannot_read=())


def difference_data(differences: Sequence[Difference]) -> list[dict[str, str]]:
    return [{"kind": one.kind, "path": one.path, "explanation": one.explanation} for one in differences]


def difference_lines(differences: Sequence[Difference]) -> list[str]:
    return [f"  {one.path}: {one.explanation} [{one.kind}]" for one in differences]
