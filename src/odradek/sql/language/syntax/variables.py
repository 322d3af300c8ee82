"""Substitution of `${name}`. A value replaces part of a string, or becomes exactly one name or literal, so it cannot add SQL."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from odradek.sql.errors import LimitExceeded, SqlSyntaxError, nearest
from odradek.sql.language.syntax.tokens import MAX_STATEMENT_CHARACTERS, RESERVED, Token, scan

_REFERENCE: Final = re.compile(r"\$\{([A-Za-z_][\w@]*)\}")
_NAME_OR_LITERAL: Final = re.compile(
    r"""(["`]?)[A-Za-z_][A-Za-z0-9_@]*\1 | -?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?""", re.VERBOSE
)


def substitute(text: str, variables: Mapping[str, str], line: int = 1, column: int = 1) -> str:
    """Replace the variables in a statement. As in ksqlDB, an undefined variable inside a string stays as it is."""
    if "${" not in text:
        return text
    values = {name.upper(): value for name, value in variables.items()}
    size = len(text)

    def counted(value: str) -> str:
        nonlocal size
        size += len(value)
        if size > MAX_STATEMENT_CHARACTERS:
            raise LimitExceeded(f"Statement is too large to parse: with its variables it exceeds {MAX_STATEMENT_CHARACTERS:,} characters.")
        return value

    def inside_string(match: re.Match[str]) -> str:
        value = values.get(match.group(1).upper())
        return match.group() if value is None else counted(value.replace("'", "''"))

    pieces: list[str] = []
    copied = 0
    for token in scan(text, line, column):
        if token.kind == "string":
            replacement = _REFERENCE.sub(inside_string, token.text)
        elif token.kind == "variable":
            replacement = counted(_as_token(token, values))
            # The value must not merge with a neighbor: `1-${x}` with x = -1 would start a comment.
            if re.match(r"[\w'\"`@-]", text[token.start - 1 : token.start]) and replacement[0] in "-'\"`":
                replacement = " " + replacement
        else:
            continue
        pieces += (text[copied : token.start], replacement)
        copied = token.start + len(token.text)
    return "".join([*pieces, text[copied:]])


def _as_token(token: Token, values: Mapping[str, str]) -> str:
    name = token.text[2:-1]
    value = values.get(name.upper())
    if value is None:
        hint = nearest(name, values) or f"Define it first: DEFINE {name} = '...';"
        raise SqlSyntaxError(f"Illegal argument at {token.position}. The variable {name} is not defined.", token.position, hint)
    if len(value) > 1 and value[0] == value[-1] == "'":
        return "'" + value[1:-1].replace("''", "'").replace("'", "''") + "'"
    if _NAME_OR_LITERAL.fullmatch(value) and (value.upper() not in RESERVED or value.upper() in ("TRUE", "FALSE")):
        return value
    raise SqlSyntaxError(
        f"Illegal argument at {token.position}. Got: '{value}'",
        token.position,
        "Outside a string, a variable must hold one name, number, boolean or quoted string.",
    )
