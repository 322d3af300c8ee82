"""Recognizes the calls of a bound expression whose results are keys in a collation of a source."""

from __future__ import annotations

from typing import Final

from odradek.changes.source_types import SourceType, parse_source_type, sorts_by_code_point
from odradek.sql.language.syntax.expressions import FunctionCall, Literal

_ORDERING: Final = ("SOURCE_SORT_KEY", "SOURCE_RANKED", "SOURCE_GREATEST", "SOURCE_LEAST")
_EQUATING: Final = ("SOURCE_EQUALITY_KEY", "SOURCE_LIKE_KEY", "SOURCE_LIKE_PATTERN", "SOURCE_NULL_IF")


def collated_type(node: object) -> SourceType | None:
    """The type in whose collation the node compares text, if it is such a call. Its last argument is that type."""
    if not isinstance(node, FunctionCall) or node.name not in (*_ORDERING, *_EQUATING) or not isinstance(node.arguments[-1], Literal):
        return None
    kind = parse_source_type(str(node.arguments[-1].value))
    if sorts_by_code_point(kind.collation):
        return None
    # A deterministic collation of PostgreSQL equates only equal texts.
    return kind if node.name in _ORDERING or kind.is_mysql or kind.name == "nondeterministic text" else None
