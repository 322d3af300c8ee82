"""Recognizes a statement that is already in effect, so that an unchanged file can be applied again."""

from __future__ import annotations

from dataclasses import replace

from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.syntax.parser import parse_statement, split_statements
from odradek.sql.language.syntax.statements import AlterSource, CreateAsSelect, CreateSource, CreateType, InsertSelect, Statement
from odradek.sql.language.types.sql_types import backquoted


def repeated(statement: Statement, catalog: Catalog, dialect: Dialect) -> str | None:
    """Return the message for a statement that would change nothing. Spacing, comments and the case of keywords do not count."""
    if getattr(statement, "if_not_exists", False):
        return None
    match statement:
        case CreateType() if catalog.types.get(statement.name) == statement.type:
            return f"Type {backquoted(statement.name)} is unchanged."
        case InsertSelect():
            for query in catalog.writers(statement.name):
                if statement in _parsed(query.statement, catalog, dialect):
                    return f"Query {query.id} is unchanged. To run a second copy, give that one a QUERY_ID."
        case AlterSource(columns=()):
            # A watermark can return to an earlier one.
            return None
        case CreateSource() | CreateAsSelect() | AlterSource() if source := catalog.sources.get(statement.name):
            applied = _parsed(source.statement, catalog, dialect)
            # OR REPLACE picks up new settings and schemas, so it is planned again, unless a later ALTER or INSERT INTO prevents that.
            is_shared = source.is_derived and len(catalog.writers(source.name)) > 1
            is_planned_again = getattr(statement, "or_replace", False) and len(applied) == 1 and not is_shared
            is_terminated = source.is_derived and not any(query.kind == "CREATE_AS" for query in catalog.writers(source.name))
            if _plain(statement) in applied and not is_planned_again and not is_terminated:
                hint = " Its query keeps its settings." * source.is_derived
                return f"{source.kind.capitalize()} {backquoted(source.name)} is unchanged.{hint}"
    return None


def _parsed(text: str, catalog: Catalog, dialect: Dialect) -> list[Statement]:
    try:
        return [_plain(parse_statement(piece, types=catalog.types, dialect=dialect)) for piece in split_statements(text)]
    except SqlError:
        # The text uses a type that has been dropped.
        return []


def _plain(statement: Statement) -> Statement:
    return replace(statement, or_replace=False, if_not_exists=False) if isinstance(statement, CreateSource | CreateAsSelect) else statement
