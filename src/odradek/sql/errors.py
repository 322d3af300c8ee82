"""The errors of the SQL engine. Their first lines follow ksqlDB's wording, because scripts and tests match on it."""

from __future__ import annotations

import difflib
from collections.abc import Collection, Iterable
from typing import NamedTuple, Self

from odradek.base.errors import OdradekError
from odradek.sql.sqlstates import NOT_SUPPORTED, UNDEFINED_OBJECT, UNDEFINED_TABLE

# The number of characters that `SqlError.render` shows on each side of the position in a long line.
_CONTEXT = 60


class Position(NamedTuple):
    """Where a token starts in the SQL text (line and column count from 1), and its length."""

    line: int
    column: int
    length: int = 1

    def __str__(self) -> str:
        return f"Line: {self.line}, Col: {self.column}"


class SqlError(OdradekError):
    """A statement is invalid or failed. `position` points at the cause, and `hint` suggests a fix."""

    # None if the error has the SQLSTATE of its cause, or only the general one of an invalid statement.
    sqlstate: str | None = None

    def __init__(self, message: str, position: Position | None = None, hint: str | None = None, *, sqlstate: str | None = None) -> None:
        super().__init__(message)
        self.sqlstate = sqlstate or self.sqlstate
        self.message = message
        self.position = position
        self.hint = hint

    def __str__(self) -> str:
        return f"{self.message}\n{self.hint}" if self.hint else self.message

    def render(self, text: str) -> str:
        """Format the error for a terminal, underlining the token in `text`, the SQL that was parsed."""
        lines = text.split("\n")
        if self.position is None or not 1 <= self.position.line <= len(lines):
            return str(self)
        line = lines[self.position.line - 1].rstrip("\r").replace("\t", " ")
        column = self.position.column - 1
        start = max(0, column - _CONTEXT)
        shown = line[start : column + _CONTEXT]
        underline = " " * (column - start) + "^" * max(1, min(self.position.length, len(shown) - (column - start)))
        return "\n".join([self.message, f"  {shown}", f"  {underline}", *([self.hint] if self.hint else [])])


class SqlSyntaxError(SqlError):
    """The text is not a statement of the dialect."""


class UnknownType(SqlError):
    """A name is not that of a type."""

    sqlstate = UNDEFINED_OBJECT


class NotSupported(SqlError):
    """The statement is valid SQL, but the engine lacks a feature that it uses."""

    sqlstate = NOT_SUPPORTED


class WrongType(SqlError):
    """An operand has a type that its operator, function or cast does not accept."""

    # The types that were required, or that it was compared with.
    expected_types: Collection[object] = ()

    def expecting(self, *types: object) -> Self:
        self.expected_types = types
        return self


class NotFound(SqlError):
    """The caller sees no stream, table, view or topic with this `name`."""

    sqlstate = UNDEFINED_TABLE

    def __init__(self, name: str, message: str, position: Position | None = None, hint: str | None = None) -> None:
        super().__init__(message, position, hint)
        self.name = name


class NeedsOtherStatement(SqlError):
    """An existing definition prevents the statement. The hint is to run DROP or ALTER."""


class LimitExceeded(SqlError):
    """A statement or query exceeds a documented limit."""


class FormatError(SqlError):
    """A record does not match its format and schema, or a row cannot be serialized."""


class IncompleteChange(SqlError):
    """A change event does not determine its table's rows. Skipping it would leave wrong rows, so the query fails."""


def nearest(name: str, candidates: Iterable[str]) -> str | None:
    """Return a hint that suggests the candidate most similar to `name`, or None if none is close."""
    by_folded = {candidate.upper(): candidate for candidate in candidates}
    close = difflib.get_close_matches(name.upper()[:200], by_folded, n=1, cutoff=0.6)
    return f"Did you mean `{by_folded[close[0]]}`?" if close else None
