"""Parses PREPARE and EXECUTE. They share their names with the prepared statements of the extended protocol."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from odradek.sql.language.syntax.tokens import StatementText, Token
from odradek.sql.serving.postgres.wire.messages import SYNTAX_ERROR, PostgresError

_PREPARABLE: Final = ("SELECT", "WITH", "VALUES", "TABLE", "(", "INSERT")
_PREPARE_USAGE: Final = "expected PREPARE name [(types)] AS, and then a query or INSERT"
_EXECUTE_USAGE: Final = "expected EXECUTE name [(values)]"


@dataclass(frozen=True, slots=True)
class Prepare:
    name: str
    types: tuple[str, ...]
    body: StatementText

    def types_query(self) -> StatementText:
        """The query that has one column of each declared type."""
        return StatementText("SELECT " + ", ".join(f"CAST(NULL AS {name})" for name in self.types))


@dataclass(frozen=True, slots=True)
class Execute:
    name: str
    arguments: tuple[str, ...]

    def arguments_query(self, types: Sequence[str]) -> StatementText:
        """The query that evaluates each argument once, to its text."""
        typed = [f"CAST({argument} AS {name})" for argument, name in zip(self.arguments, types, strict=False)]
        values = [*typed, *self.arguments[len(typed) :]]
        return StatementText("SELECT " + ", ".join(f"CAST({value} AS text)" for value in values))


def parse_prepare(piece: StatementText, tokens: Sequence[Token]) -> Prepare:
    name = _name(tokens, _PREPARE_USAGE)
    types, rest = _list(piece, tokens[2:], _PREPARE_USAGE)
    if len(rest) < 2 or rest[0].key != "AS" or rest[1].key not in _PREPARABLE:
        raise PostgresError(SYNTAX_ERROR, _PREPARE_USAGE)
    first = rest[1]
    return Prepare(name, types, StatementText(piece.text[first.start :], first.position.line, first.position.column))


def parse_execute(piece: StatementText, tokens: Sequence[Token]) -> Execute:
    name = _name(tokens, _EXECUTE_USAGE)
    arguments, rest = _list(piece, tokens[2:], _EXECUTE_USAGE)
    if rest:
        raise PostgresError(SYNTAX_ERROR, _EXECUTE_USAGE)
    return Execute(name, arguments)


def _name(tokens: Sequence[Token], usage: str) -> str:
    if len(tokens) < 2 or tokens[1].kind not in ("word", "quoted"):
        raise PostgresError(SYNTAX_ERROR, usage)
    return tokens[1].unquoted if tokens[1].kind == "quoted" else tokens[1].text.lower()


def _list(piece: StatementText, tokens: Sequence[Token], usage: str) -> tuple[tuple[str, ...], Sequence[Token]]:
    """Return the text of each item of an optional list in parentheses, and the tokens after it."""
    if not tokens or tokens[0].key != "(":
        return (), tokens
    items: list[str] = []
    depth, first = 0, 1
    for index, token in enumerate(tokens):
        depth += (token.key in ("(", "[")) - (token.key in (")", "]"))
        if depth == 0 or (depth == 1 and token.key == ","):
            if index == first:
                break
            last = tokens[index - 1]
            items.append(piece.text[tokens[first].start : last.start + len(last.text)])
            first = index + 1
        if depth == 0:
            return tuple(items), tokens[first:]
    raise PostgresError(SYNTAX_ERROR, usage)
