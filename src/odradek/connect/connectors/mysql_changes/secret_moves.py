"""Follows the secrets of an `ExclusionGuard` through the DDL in the binlog. It does no I/O.

A statement only adds secrets, so reading it twice, or in two ways, can block too much but cannot reveal anything.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from odradek.connect.connectors.cdc.exclusion_guard import ExclusionGuard
from odradek.connect.connectors.mysql_changes.statements import split_clauses

_COMMENT: Final = r"/\*M?!\d*|\*/|/\*.*?\*/|(?:--\s|#)[^\n]*"
_WORD: Final = r"`(?:[^`]|``)+`|[\w$\x80-\uffff]+|[.(),]"
# Whether a backslash escapes a quote depends on the session's sql_mode. The group is empty for a comment or a string.
_TOKENS: Final = (
    re.compile(rf"""{_COMMENT}|'(?:[^'\\]|\\.)*'|("(?:[^"\\]|\\.|"")*"|{_WORD})""", re.DOTALL),
    re.compile(rf"""{_COMMENT}|'[^']*'|("(?:[^"]|"")*"|{_WORD})""", re.DOTALL),
)
# These are reserved words, so they are never names.
_OPTIONAL_WORDS: Final = frozenset({"if", "not", "exists", "or", "replace", "ignore"})
_VERB: Final = re.compile(r"\b(?:alter|create|rename|drop)\b", re.IGNORECASE)


def expression_names(expression: str) -> set[str]:
    """The lower-case words of an expression, which include the columns that it uses."""
    # MySQL's catalog escapes the quotes of strings.
    texts = (expression, expression.replace("\\'", "'"))
    return {_name(token) for text in texts for tokens in _readings(text) for token in tokens}


def follow_statement(guard: ExclusionGuard, sql: str, database: str) -> None:
    """Call it for every statement, because a secret can pass through a table that is not captured."""
    if not guard.is_enabled or not _VERB.search(sql):
        return
    for tokens in _readings(sql):
        start = tokens.index("for") + 1 if tokens[:2] == ["set", "statement"] and "for" in tokens else 0
        match tokens[start:]:
            case ["alter", "table", *rest] | ["alter", "online", "table", *rest]:
                _alter(guard, rest, database)
            case ["create", "table", *rest]:
                _create(guard, rest, database)
            case ["rename", "table" | "tables", *rest]:
                for clause in split_clauses(rest):
                    old, target = _table(clause, database)
                    _move(guard, old, _table(target[1:], database)[0])
            case ["drop", "table" | "tables", *rest]:
                for clause in split_clauses(rest):
                    guard.on_logged(_table(clause, database)[0])


def _readings(sql: str) -> Iterator[list[str]]:
    for pattern in _TOKENS if "\\" in sql else _TOKENS[:1]:
        yield [token for token in pattern.findall(sql.lower()) if token and token not in _OPTIONAL_WORDS]


def _name(token: str) -> str:
    quote = token[0]
    return token[1:-1].replace(quote * 2, quote) if quote in '`"' else token


def _table(tokens: Sequence[str], database: str) -> tuple[str, list[str]]:
    """The table that the tokens start with, and the tokens after it and its lock timeout."""
    match tokens:
        case [schema, ".", name, *rest]:
            table = f"{_name(schema)}.{_name(name)}"
        case [".", name, *rest] | [name, *rest]:
            table = f"{database}.{_name(name)}"
        case _:
            return "", []
    match rest:
        case ["nowait", *remaining] | ["wait", _, *remaining]:
            return table, remaining
    return table, rest


def _move(guard: ExclusionGuard, old: str, new: str) -> None:
    guard.add_secrets(new, guard.secrets_of(old))
    guard.on_logged(old)
    guard.on_logged(new)


def _create(guard: ExclusionGuard, tokens: Sequence[str], database: str) -> None:
    table, rest = _table(tokens, database)
    guard.on_logged(table)
    match rest:
        case ["like", *original] | ["(", "like", *original]:
            guard.add_secrets(table, guard.secrets_of(_table(original, database)[0]))
        case ["(", *definitions]:
            for definition in split_clauses(definitions):
                _define(guard, table, definition)


def _alter(guard: ExclusionGuard, tokens: Sequence[str], database: str) -> None:
    """The clauses of one statement rename columns simultaneously, and its expressions use the new names."""
    table, rest = _table(tokens, database)
    guard.on_logged(table)
    renames, definitions, moves = [], [], []
    for clause in split_clauses(rest):
        match clause:
            case ["rename", "column", old, "to", new, *_]:
                renames.append((_name(old), _name(new)))
            case ["rename", "index" | "key", *_]:
                pass
            case ["rename", "to" | "as", *other] | ["rename", *other] | ["convert", "partition", _, "to", "table", *other]:
                moves.append((table, _table(other, database)[0]))
            case ["exchange", "partition", _, "with", "table", *other] | ["convert", "table", *other]:
                partner = _table(other, database)[0]
                moves += [(table, partner), (partner, table)]
            case ["change", "column", *words] | ["change", *words]:
                names = _unqualified(words)
                renames += zip(map(_name, names[:1]), map(_name, names[1:2]), strict=False)
                definitions.append(names[1:])
            case ["add", "column", "(", *words] | ["add", "(", *words]:
                definitions += split_clauses(words)
            case ["add" | "modify" | "alter", "column", *words] | ["add" | "modify" | "alter", *words]:
                definitions.append(_unqualified(words))
    secrets = guard.secrets_of(table, [old for old, _ in renames])
    guard.add_secrets(table, {new: secrets[old] for old, new in renames if old in secrets and new != old})
    for definition in definitions:
        _define(guard, table, definition)
    for origin, target in moves:
        _move(guard, origin, target)


def _unqualified(tokens: Sequence[str]) -> list[str]:
    """MariaDB accepts TABLE.COLUMN for a column."""
    return [token for token, following in zip(tokens, [*tokens[1:], ""], strict=False) if "." not in (token, following)]


def _define(guard: ExclusionGuard, table: str, definition: Sequence[str]) -> None:
    """A generation expression and a default can both use other columns."""
    used, depth, is_expression = set(), 0, False
    for token in definition[1:]:
        depth += (token == "(") - (token == ")")
        if depth < 0:
            break
        if depth == 0 and token in ("as", "default", "after", "check", "references", "comment"):
            is_expression = token in ("as", "default")
        elif is_expression:
            used.add(_name(token))
    secrets = guard.secrets_of(table, used)
    if inputs := used & secrets.keys():
        guard.add_secrets(table, {_name(definition[0]): secrets[min(inputs)].derived()})
