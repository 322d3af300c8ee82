"""Splits the DDL in the binlog into lower-case tokens, for following names through it. It does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

_COMMENT: Final = r"/\*M?!\d*|\*/|/\*.*?\*/|(?:--\s|#)[^\n]*"
_WORD: Final = r"`(?:[^`]|``)+`|[\w$\x80-\uffff]+|[.(),]"
# Whether a backslash escapes a quote depends on the session's sql_mode. The group is empty for a comment or a string.
_TOKENS: Final = (
    re.compile(rf"""{_COMMENT}|'(?:[^'\\]|\\.)*'|("(?:[^"\\]|\\.|"")*"|{_WORD})""", re.DOTALL),
    re.compile(rf"""{_COMMENT}|'[^']*'|("(?:[^"]|"")*"|{_WORD})""", re.DOTALL),
)
# These are reserved words, so they are never names.
_OPTIONAL_WORDS: Final = frozenset({"if", "not", "exists", "or", "replace", "ignore"})
DDL_VERB: Final = re.compile(r"\b(?:alter|create|rename|drop)\b", re.IGNORECASE)


def readings(sql: str) -> Iterator[list[str]]:
    for pattern in _TOKENS if "\\" in sql else _TOKENS[:1]:
        yield [token for token in pattern.findall(sql.lower()) if token and token not in _OPTIONAL_WORDS]


def name_of(token: str) -> str:
    quote = token[0]
    return token[1:-1].replace(quote * 2, quote) if quote in '`"' else token


def leading_table(tokens: Sequence[str], database: str) -> tuple[str, list[str]]:
    """The table that the tokens start with, and the tokens after it and its lock timeout."""
    match tokens:
        case [schema, ".", name, *rest]:
            table = f"{name_of(schema)}.{name_of(name)}"
        case [".", name, *rest] | [name, *rest]:
            table = f"{database}.{name_of(name)}"
        case _:
            return "", []
    match rest:
        case ["nowait", *remaining] | ["wait", _, *remaining]:
            return table, remaining
    return table, rest


def unqualified(tokens: Sequence[str]) -> list[str]:
    """MariaDB accepts TABLE.COLUMN for a column."""
    return [token for token, following in zip(tokens, [*tokens[1:], ""], strict=False) if "." not in (token, following)]


def without_settings(tokens: list[str]) -> list[str]:
    """Remove MariaDB's SET STATEMENT ... FOR."""
    return tokens[tokens.index("for") + 1 :] if tokens[:2] == ["set", "statement"] and "for" in tokens else tokens
