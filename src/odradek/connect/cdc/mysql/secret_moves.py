"""Follows the secrets of an `ExclusionGuard` through the DDL in the binlog. It does no I/O.

A statement only adds secrets, so reading it twice, or in two ways, can block too much but cannot reveal anything.
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.connect.cdc.common.exclusion_guard import ExclusionGuard
from odradek.connect.cdc.mysql.ddl_tokens import DDL_VERB, leading_table, name_of, readings, unqualified, without_settings
from odradek.connect.cdc.mysql.statements import split_clauses


def expression_names(expression: str) -> set[str]:
    """The lower-case words of an expression, which include the columns that it uses."""
    # MySQL's catalog escapes the quotes of strings.
    texts = (expression, expression.replace("\\'", "'"))
    return {name_of(token) for text in texts for tokens in readings(text) for token in tokens}


def follow_statement(guard: ExclusionGuard, sql: str, database: str) -> None:
    """Call it for every statement, because a secret can pass through a table that is not captured."""
    if not guard.is_enabled or not DDL_VERB.search(sql):
        return
    for tokens in readings(sql):
        match without_settings(tokens):
            case ["alter", "table", *rest] | ["alter", "online", "table", *rest]:
                _alter(guard, rest, database)
            case ["create", "table", *rest]:
                _create(guard, rest, database)
            case ["rename", "table" | "tables", *rest]:
                for clause in split_clauses(rest):
                    old, target = leading_table(clause, database)
                    _move(guard, old, leading_table(target[1:], database)[0])
            case ["drop", "table" | "tables", *rest]:
                for clause in split_clauses(rest):
                    guard.on_logged(leading_table(clause, database)[0])


def _move(guard: ExclusionGuard, old: str, new: str) -> None:
    guard.add_secrets(new, guard.secrets_of(old))
    guard.on_logged(old)
    guard.on_logged(new)


def _create(guard: ExclusionGuard, tokens: Sequence[str], database: str) -> None:
    table, rest = leading_table(tokens, database)
    guard.on_logged(table)
    match rest:
        case ["like", *original] | ["(", "like", *original]:
            guard.add_secrets(table, guard.secrets_of(leading_table(original, database)[0]))
        case ["(", *definitions]:
            for definition in split_clauses(definitions):
                _define(guard, table, definition)


def _alter(guard: ExclusionGuard, tokens: Sequence[str], database: str) -> None:
    """The clauses of one statement rename columns simultaneously, and its expressions use the new names."""
    table, rest = leading_table(tokens, database)
    guard.on_logged(table)
    renames, definitions, moves = [], [], []
    for clause in split_clauses(rest):
        match clause:
            case ["rename", "column", old, "to", new, *_]:
                renames.append((name_of(old), name_of(new)))
            case ["rename", "index" | "key", *_]:
                pass
            case ["rename", "to" | "as", *other] | ["rename", *other] | ["convert", "partition", _, "to", "table", *other]:
                moves.append((table, leading_table(other, database)[0]))
            case ["exchange", "partition", _, "with", "table", *other] | ["convert", "table", *other]:
                partner = leading_table(other, database)[0]
                moves += [(table, partner), (partner, table)]
            case ["change", "column", *words] | ["change", *words]:
                names = unqualified(words)
                renames += zip(map(name_of, names[:1]), map(name_of, names[1:2]), strict=False)
                definitions.append(names[1:])
            case ["add", "column", "(", *words] | ["add", "(", *words]:
                definitions += split_clauses(words)
            case ["add" | "modify" | "alter", "column", *words] | ["add" | "modify" | "alter", *words]:
                definitions.append(unqualified(words))
    secrets = guard.secrets_of(table, [old for old, _ in renames])
    guard.add_secrets(table, {new: secrets[old] for old, new in renames if old in secrets and new != old})
    for definition in definitions:
        _define(guard, table, definition)
    for origin, target in moves:
        _move(guard, origin, target)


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
            used.add(name_of(token))
    secrets = guard.secrets_of(table, used)
    if inputs := used & secrets.keys():
        guard.add_secrets(table, {name_of(definition[0]): secrets[min(inputs)].derived()})
