"""The grammar of CREATE SINK name FROM relation INTO 'url'."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.cursor import Cursor
from odradek.sql.language.syntax.expressions import Literal
from odradek.sql.language.syntax.queries import SourceRef
from odradek.sql.language.syntax.statements import CreateSink
from odradek.sql.language.syntax.tokens import StatementText, tokenize
from odradek.sql.language.types.sql_types import STRING

_NAME: Final = re.compile(r"[A-Z][A-Z0-9_]{0,62}")
_FORM_HINT: Final = "Write CREATE SINK name FROM relation INTO 'url'."


def at_sink(cursor: Cursor) -> bool:
    """ksqlDB's CREATE SINK CONNECTOR starts with the same word."""
    return cursor.at("SINK") and (cursor.peek(1).key != "CONNECTOR" or cursor.peek(2).key == "FROM")


def parse_sink(cursor: Cursor, read_properties: Callable[[], dict[str, Literal]], *, or_replace: bool) -> CreateSink:
    """The URL stays text, so that a stored statement parses whatever a later release accepts in a URL."""
    cursor.expect("SINK")
    cursor.has_secrets = True
    if_not_exists = cursor.accept("IF", "NOT", "EXISTS")
    if or_replace and if_not_exists:
        raise cursor.error("OR REPLACE and IF NOT EXISTS cannot be combined")
    position, name = cursor.position, cursor.name().upper()
    if not _NAME.fullmatch(name):
        raise SqlError("A sink's name has up to 63 ASCII letters, digits and underscores, and starts with a letter.", position)
    if not cursor.accept("FROM"):
        raise cursor.error("Expecting 'FROM'", _FORM_HINT)
    if cursor.at("(") or cursor.at("SELECT"):
        raise cursor.unexpected("A sink copies a relation. Create a materialized view with this query, and name that.")

    is_source = cursor.at("SOURCE") and cursor.peek(1).key not in ("INTO", ".")
    if is_source:
        cursor.take()
    relation = _relation(cursor)
    if is_source and relation.schema:
        raise SqlError("A source's name has no schema.", relation.position, "To copy one of its tables, remove the word SOURCE.")
    if not cursor.accept("INTO"):
        raise cursor.error("Expecting 'INTO'", _FORM_HINT)
    url = cursor.string()
    return CreateSink(name, relation, url, read_properties(), or_replace, if_not_exists, is_source)


def new_sink(name: str, relation: str, url: str, password: str | None) -> CreateSink:
    """The statement for the fields of the console's form. `relation` is a name in the standard dialect. Raises SqlError."""
    cursor = Cursor(tokenize(StatementText(relation), is_standard=True), {}, is_standard=True)
    reference = _relation(cursor)
    if cursor.peek().kind != "end":
        raise cursor.unexpected("Expected the name of a materialized view, a source, or a source's table.")
    properties = {} if password is None else {"PASSWORD": Literal(password, STRING)}
    return CreateSink(name.upper(), reference, url, properties)


def _relation(cursor: Cursor) -> SourceRef:
    position, first = cursor.position, cursor.name()
    if "://" in first:
        # An error would quote the name.
        raise SqlError("FROM needs a relation, but has a URL.", position, _FORM_HINT)
    if cursor.accept("."):
        token = cursor.peek()
        written = token.text if token.kind == "word" else token.unquoted
        return SourceRef(cursor.name(), written=written, schema=first, position=position)
    return SourceRef(first, position=position)
