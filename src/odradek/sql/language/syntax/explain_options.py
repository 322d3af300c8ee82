"""The options of EXPLAIN: ANALYZE, and PostgreSQL's list in parentheses."""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.cursor import Cursor
from odradek.sql.language.syntax.tokens import Token

# In PostgreSQL, each adds details that our plans do not have.
_DETAILS: Final = ("VERBOSE", "COSTS", "SETTINGS", "BUFFERS", "WAL", "TIMING", "SUMMARY", "MEMORY")
_NAMES: Final = ("ANALYZE", "FORMAT", *_DETAILS)
_TRUTH: Final = {"TRUE": True, "ON": True, "1": True, "FALSE": False, "OFF": False, "0": False}


class ExplainOptions(NamedTuple):
    analyze: bool
    missing_details: tuple[str, ...]


def explain_options(cursor: Cursor) -> ExplainOptions:
    """Read the options after the word EXPLAIN."""
    if cursor.at("(") and cursor.peek(1).key in _NAMES:
        chosen = dict(cursor.enclosed(lambda: _option(cursor)))
    else:
        chosen = {"ANALYZE": cursor.accept("ANALYZE")}
        chosen["VERBOSE"] = cursor.accept("VERBOSE")
    return ExplainOptions(chosen.get("ANALYZE", False), tuple(name for name in _DETAILS if chosen.get(name)))


def explained_token(cursor: Cursor) -> Token:
    """Return the token after EXPLAIN and its options, or the next token of another statement. The cursor does not advance."""
    start = cursor.index
    if cursor.accept("EXPLAIN"):
        explain_options(cursor)
    token = cursor.peek()
    cursor.index = start
    return token


def _option(cursor: Cursor) -> tuple[str, bool]:
    if cursor.peek().key not in _NAMES:
        raise cursor.unexpected(f"The options of EXPLAIN are {', '.join(_NAMES)}.")
    name = cursor.take().key
    if name == "FORMAT":
        if not cursor.accept("TEXT"):
            raise SqlError("EXPLAIN supports only FORMAT TEXT.", cursor.position)
        return name, True
    if cursor.at(",") or cursor.at(")"):
        return name, True
    value = cursor.peek().text.upper()
    if value not in _TRUTH:
        raise cursor.unexpected(f"{name} takes ON or OFF.")
    cursor.take()
    return name, _TRUTH[value]
