"""Classifies the SQL statements in a binlog by their first words. It does no I/O."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

# An atomic group replaces the possessive quantifier, which matches too much before Python 3.11.5.
_COMMENTS: Final = re.compile(r"(?>(?:\s|/\*(?!!).*?\*/|(?:--|#)[^\n]*\n|/\*!\d*)*)", re.DOTALL)
_NAME: Final = r"`(?:[^`]|``)+`|\"[^\"]+\"|[\w$]+"
_DDL: Final = re.compile(
    r"(?:TRUNCATE\s+(?:TABLE\s+)?|(?:CREATE|ALTER|DROP|RENAME)\s+(?:(?:OR|REPLACE|ONLINE|IGNORE|UNIQUE|FULLTEXT|SPATIAL)\s+)*"
    r"(?:TABLES?|(?P<database>DATABASE|SCHEMA)|INDEX\b.*?\bON)\b\s*(?:IF\s+(?:NOT\s+)?EXISTS\s+)?)"
    rf"(?P<first>{_NAME})(?:\s*\.\s*(?P<second>{_NAME}))?",
    re.IGNORECASE | re.DOTALL,
)
_DML: Final = re.compile(r"(?:INSERT|UPDATE|DELETE|REPLACE|LOAD|WITH)\b", re.IGNORECASE)


class Ddl(NamedTuple):
    """A statement that defines a database or a table. Of several tables, only the first is named."""

    database: str
    table: str | None
    is_truncate: bool


def without_leading_comments(sql: str) -> str:
    """The statement from its first word."""
    found = _COMMENTS.match(sql)
    return sql[found.end() if found else 0 :]


def ddl_of(sql: str, default_database: str) -> Ddl | None:
    """None for any other statement. In particular, CREATE USER and GRANT are not published, because they can contain passwords."""
    sql = without_leading_comments(sql)
    if (found := _DDL.match(sql)) is None:
        return None
    first = _unquoted(found["first"])
    if found["database"]:
        return Ddl(first, None, is_truncate=False)
    database, table = (first, _unquoted(found["second"])) if found["second"] else (default_database, first)
    return Ddl(database, table, sql.upper().startswith("TRUNCATE"))


def names_in_dml(sql: str) -> set[str]:
    """The lower-case words of a statement that changes rows, among which are its tables; empty for any other statement."""
    sql = without_leading_comments(sql)
    return {_unquoted(name).lower() for name in re.findall(_NAME, sql)} if _DML.match(sql) else set()


def _unquoted(name: str) -> str:
    return name[1:-1].replace("``", "`") if name[0] in '`"' else name
