"""The parser's entry points."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

from odradek.sql.errors import nearest
from odradek.sql.language.dialect import DIALECT_SETTING, KSQLDB, Dialect
from odradek.sql.language.syntax.cursor import Cursor
from odradek.sql.language.syntax.explain_options import explained_token
from odradek.sql.language.syntax.expressions import Expression
from odradek.sql.language.syntax.query_parser import QueryParser
from odradek.sql.language.syntax.statement_parser import StatementParser
from odradek.sql.language.syntax.statements import CreateType, Define, DropType, Explain, SetProperty, Statement
from odradek.sql.language.syntax.tokens import StatementText, ends_with_semicolon, split_statements, tokenize
from odradek.sql.language.syntax.variables import substitute
from odradek.sql.language.types.sql_types import SqlType

__all__ = ["StatementText", "ends_with_semicolon", "parse", "parse_expression", "parse_statement", "parse_type", "split_statements"]

_CLAUSE_WORDS = ("FROM", "WHERE", "GROUP", "HAVING", "ORDER", "LIMIT", "EMIT", "WINDOW", "JOIN", "PARTITION", "WITH", "AND")


def parse_statement(
    text: str | StatementText,
    variables: Mapping[str, str] | None = None,
    types: Mapping[str, SqlType] | None = None,
    script: bool = False,
    dialect: Dialect = KSQLDB,
) -> Statement:
    """Parse one statement, whose semicolon is optional. `types` are the custom types. `script` allows test assertions and RUN SCRIPT."""
    piece = StatementText(text) if isinstance(text, str) else text
    piece = piece._replace(text=substitute(piece.text, variables or {}, piece.line, piece.column))
    cursor = Cursor(tokenize(piece, is_standard=dialect.is_standard), {} if types is None else types, is_standard=dialect.is_standard)
    first, second = cursor.peek(), explained_token(cursor)
    statement = StatementParser(cursor, script=script).statement()
    last = cursor.peek() if cursor.at(";") else cursor.peek(-1)
    end = last.start + len(last.text)
    semicolon = "" if cursor.accept(";") else ";"
    _expect_end(cursor)
    if isinstance(statement, Explain) and statement.statement:
        explained = dataclasses.replace(statement.statement, text=piece.text[second.start : end] + semicolon)
        statement = dataclasses.replace(statement, statement=explained)
    return dataclasses.replace(statement, text=piece.text[first.start : end] + semicolon, position=statement.position or first.position)


def parse(
    text: str,
    variables: Mapping[str, str] | None = None,
    types: Mapping[str, SqlType] | None = None,
    script: bool = False,
    dialect: Dialect = KSQLDB,
) -> list[Statement]:
    """Parse a script. Its DEFINE, SET and CREATE TYPE statements apply to the statements that follow them."""
    defined = {name.upper(): value for name, value in (variables or {}).items()}
    known_types = dict(types or {})
    statements = []
    for piece in split_statements(text, is_standard=dialect.is_standard):
        statement = parse_statement(piece, defined, known_types, script, dialect)
        if isinstance(statement, Define):
            defined.pop(statement.name.upper(), None)
            if statement.value is not None:
                defined[statement.name.upper()] = statement.value
        elif isinstance(statement, SetProperty) and statement.name == DIALECT_SETTING:
            dialect = Dialect.of({statement.name: statement.value})
        elif isinstance(statement, CreateType):
            known_types.setdefault(statement.name, statement.type)
        elif isinstance(statement, DropType):
            known_types.pop(statement.name, None)
        statements.append(statement)
    return statements


def parse_expression(text: str, types: Mapping[str, SqlType] | None = None) -> Expression:
    cursor = Cursor(tokenize(StatementText(text)), types or {})
    expression = QueryParser(cursor).expressions.expression()
    _expect_end(cursor)
    return expression


def parse_type(text: str, types: Mapping[str, SqlType] | None = None) -> SqlType:
    cursor = Cursor(tokenize(StatementText(text)), types or {})
    sql_type = cursor.sql_type()
    _expect_end(cursor)
    return sql_type


def _expect_end(cursor: Cursor) -> None:
    if cursor.peek().kind == "end":
        return
    # A misspelled keyword is often read as an alias, so the error surfaces one token later.
    words = [token.key for token in (cursor.peek(), cursor.peek(-1)) if token.kind == "word" and token.key not in _CLAUSE_WORDS]
    # Two swapped letters are a likely typo, and a plural such as `orders` is a likely name.
    anagrams = [sorted(word) for word in _CLAUSE_WORDS]
    words.sort(key=lambda word: (sorted(word) not in anagrams, word.removesuffix("S") in _CLAUSE_WORDS))
    raise cursor.unexpected(next(filter(None, (nearest(word, _CLAUSE_WORDS) for word in words if len(word) > 3)), None))
