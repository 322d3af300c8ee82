"""The results of comparison rules: a difference, or a request to compare two subschemas first."""

from __future__ import annotations

from collections.abc import Generator
from dataclasses import dataclass
from typing import TypeAlias

from odradek.schema.json_schema.node import Node
from odradek.schema.json_schema.subschema import Subschema

Branch: TypeAlias = Subschema | Node


@dataclass(frozen=True, slots=True)
class Compare:
    """A request to check whether `new` can read what `old` allows. If `counts` is true, the differences found also count for the parent."""

    old: Branch
    new: Branch
    path: tuple[str, ...] = ()
    counts: bool = True


@dataclass(frozen=True, slots=True)
class Found:
    """A difference, with a description of both sides. `kind` is a key of `differences.KINDS`, and `path` is relative to the compared
    schemas.

    `nearest` is the closest candidate if several were tried.
    """

    kind: str
    path: tuple[str, ...] = ()
    old: str = ""
    new: str = ""
    nearest: Compare | None = None


Findings: TypeAlias = Generator[Found | Compare, bool]
"""A rule. Each `yield Compare(...)` returns whether the pair is compatible. Rules never recurse; `comparison.py` drives them."""
