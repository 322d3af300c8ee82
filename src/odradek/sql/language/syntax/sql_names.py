"""Writes the names of SQL's catalog as a PostgreSQL user does, in a form that both dialects accept."""

from __future__ import annotations

from odradek.sql.language.syntax.formatting import quoted_if_needed
from odradek.sql.language.syntax.standard_parser import SESSION_WORDS
from odradek.sql.language.types.sql_types import backquoted


def sql_name(name: str) -> str:
    """The name of a column or a query in a statement."""
    if quoted_if_needed(name) != name or name in SESSION_WORDS:
        return backquoted(name)
    return name.lower()


def sql_relation(name: str) -> str:
    """The name of a stream, a table or a view in a statement."""
    return ".".join(map(sql_name, name.split(".", 1)))
