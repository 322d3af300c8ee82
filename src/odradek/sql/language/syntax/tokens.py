"""The lexer: SQL text to tokens, and splitting a script into statements."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from odradek.sql.errors import LimitExceeded, Position, SqlSyntaxError

MAX_STATEMENT_CHARACTERS: Final = 1_000_000

# These words cannot be names unless they are quoted.
RESERVED: Final = frozenset(
    [
        *("ALL", "AND", "AS", "AT", "BETWEEN", "BY", "CASE", "CAST", "CREATE", "DISTINCT", "DROP", "ELSE", "END", "EXISTS", "FALSE"),
        *("FROM", "FULL", "GROUP", "HAVING", "IN", "INNER", "INSERT", "INTO", "IS", "JOIN", "LEFT", "LIKE", "LIMIT", "NOT", "NULL"),
        *("ON", "OR", "OUTER", "RIGHT", "SELECT", "TABLE", "THEN", "TRUE", "VALUES", "WHEN", "WHERE", "WINDOW", "WITH", "WITHIN"),
    ]
)

_TOKEN: Final = re.compile(
    r"""
      (?P<space>[\s\ufeff]+)
    | (?P<comment>--[^\r\n]*|/\*.*?\*/)
    | (?P<string>'(?:[^']++|'')*+')
    | (?P<quoted>"(?:[^"]++|"")*+"|`(?:[^`]++|``)*+`)
    | (?P<unclosed>/\*.*|['"`].*)
    | (?P<double>(?:[0-9]++(?:\.[0-9]*+)?|\.[0-9]++)[eE][+-]?[0-9]++(?![\w@]))
    | (?P<decimal>[0-9]++\.[0-9]*+|\.[0-9]++)
    | (?P<integer>[0-9]++(?![\w@]))
    | (?P<word>\w[\w@]*)
    | (?P<variable>\$\{[A-Za-z_][\w@]*\})
    | (?P<parameter>\$[0-9]{1,5})
    | (?P<symbol><>|!=|<=|>=|\|\||:=|::|->|=>|.)
    """,
    re.VERBOSE | re.DOTALL,
)


# PostgreSQL's escape strings and dollar quotes. `@` is an operator there, and not a part of a name.
_STANDARD_TOKEN: Final = re.compile(
    r"(?P<escaped>[eE]'(?:[^'\\]++|''|\\.)*+')|(?P<dollars>(?P<tag>\$(?:[A-Za-z_]\w*+)?\$).*?(?:(?P=tag)|\Z))|"
    + _TOKEN.pattern.replace("@", ""),
    _TOKEN.flags,
)
_ESCAPES: Final = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t"}
_ESCAPE: Final = re.compile(r"''|\\(?:([0-7]{1,3})|(x[0-9A-Fa-f]{1,2}|u[0-9A-Fa-f]{4}|U[0-9A-Fa-f]{8})|.)", re.DOTALL)


class Token(NamedTuple):
    """`kind` is the name of a group of `_TOKEN`, or `end`. `key` is a word in upper case or a symbol, and empty for other tokens."""

    kind: str
    text: str
    key: str
    position: Position
    start: int

    @property
    def unquoted(self) -> str:
        quote = self.text[0]
        if quote == "$":
            size = self.text.index("$", 1) + 1
            if not self.text[size:].endswith(self.text[:size]):
                raise syntax_error(self.position, "Syntax Error\nThis string is not closed")
            return self.text[size:-size]
        if quote in "eE":
            return _ESCAPE.sub(self._unescaped, self.text[2:-1])
        return self.text[1:-1].replace(quote * 2, quote)

    def _unescaped(self, escape: re.Match[str]) -> str:
        letter = escape[0][1]
        if not (escape[1] or escape[2] or letter in "uU"):
            return _ESCAPES.get(letter, letter)
        code = int(escape[1], 8) if escape[1] else int(escape[0][2:] or "0", 16)
        if not 0 < code < (0x110000 if letter in "uU" else 0x80) or 0xD800 <= code <= 0xDFFF:
            raise syntax_error(self.position, f"Syntax Error\nThe escape {escape[0]} is not a whole character")
        return chr(code)


class StatementText(NamedTuple):
    """One statement of a script, where it starts, and the `--@name: value` comments that precede it."""

    text: str
    line: int = 1
    column: int = 1
    directives: tuple[str, ...] = ()


def syntax_error(position: Position, detail: str, hint: str | None = None) -> SqlSyntaxError:
    return SqlSyntaxError(f"line {position.line}:{position.column}: {detail}", position, hint)


def scan(text: str, line: int = 1, column: int = 1, *, is_standard: bool = False) -> Iterator[Token]:
    """Yield every token except white space. It never fails: an unclosed quote or comment becomes one `unclosed` token."""
    line_start = 1 - column
    for match in (_STANDARD_TOKEN if is_standard else _TOKEN).finditer(text):
        kind, piece, start = match.lastgroup or "", match.group(), match.start()
        if kind != "space":
            key = piece.upper() if kind in ("word", "symbol") else ""
            yield Token(
                "string" if kind in ("escaped", "dollars") else kind, piece, key, Position(line, start - line_start + 1, len(piece)), start
            )
        if "\n" in piece:
            line += piece.count("\n")
            line_start = start + piece.rindex("\n") + 1
    yield Token("end", "", "", Position(line, len(text) - line_start + 1), len(text))


def tokenize(statement: StatementText, *, is_standard: bool = False) -> list[Token]:
    """Return the tokens that the parser reads. The last one is `end`."""
    if len(statement.text) > MAX_STATEMENT_CHARACTERS:
        raise LimitExceeded(
            f"Statement is too large to parse: it has {len(statement.text):,} characters, and the limit is {MAX_STATEMENT_CHARACTERS:,}."
        )
    tokens = []
    for token in scan(statement.text, statement.line, statement.column, is_standard=is_standard):
        if token.kind != "comment":
            tokens.append(token)
        elif is_standard and token.text.startswith("/*") and "/*" in token.text[2:]:
            raise syntax_error(token.position, "Syntax Error\nNested comments are not supported")
    if len(tokens) > 1 and (last := tokens[-2]).kind == "unclosed":
        what = {"/": "comment", "'": "string"}.get(last.text[0], "quoted name")
        raise syntax_error(last.position._replace(length=1), f"Syntax Error\nThis {what} is not closed")
    return tokens


def split_statements(text: str, *, is_standard: bool = False) -> list[StatementText]:
    """Split a script at its semicolons. The last statement may lack one, and empty statements are skipped."""
    statements: list[StatementText] = []
    directives: list[str] = []
    first: Token | None = None
    end = 0
    for token in scan(text, is_standard=is_standard):
        if token.kind == "comment":
            if first is None and token.text.startswith("--@"):
                directives.append(token.text[3:].strip())
            continue
        if token.kind != "end":
            end = token.start + len(token.text)
        if token.kind != "end" and token.key != ";":
            first = first or token
        elif first is not None:
            statements.append(StatementText(text[first.start : end], first.position.line, first.position.column, tuple(directives)))
            first, directives = None, []
    return statements


def ends_with_semicolon(text: str) -> bool:
    """Return whether the last token is a semicolon, which means that a shell has read a whole statement."""
    tokens = [token for token in scan(text) if token.kind not in ("comment", "end")]
    return bool(tokens) and tokens[-1].key == ";"
