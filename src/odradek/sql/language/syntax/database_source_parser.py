"""The grammar of CREATE SOURCE name FROM 'url'."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from odradek.base.errors import SettingError
from odradek.changes.database_url import POSTGRESQL, DatabaseUrl, parse_url
from odradek.changes.source_config import SourceScope
from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.cursor import Cursor
from odradek.sql.language.syntax.expressions import Literal
from odradek.sql.language.syntax.secrets import SECRET_REFERENCE
from odradek.sql.language.syntax.statements import CreateDatabaseSource
from odradek.sql.language.types.sql_types import STRING

_NAME: Final = re.compile(r"[A-Z][A-Z0-9_]{0,62}")
# A source is a schema to PostgreSQL's clients.
_RESERVED_NAME: Final = re.compile(r"PUBLIC|INFORMATION_SCHEMA|PG(_.*)?")


def at_database_source(cursor: Cursor) -> bool:
    """ksqlDB's CREATE SOURCE STREAM, TABLE and CONNECTOR start with the same words."""
    return cursor.at("SOURCE") and (cursor.peek(1).key not in ("STREAM", "TABLE", "CONNECTOR") or cursor.peek(2).key == "FROM")


def parse_database_source(cursor: Cursor, read_properties: Callable[[], dict[str, Literal]], *, or_replace: bool) -> CreateDatabaseSource:
    cursor.expect("SOURCE")
    cursor.has_secrets = True
    if_not_exists = cursor.accept("IF", "NOT", "EXISTS")
    if or_replace and if_not_exists:
        raise cursor.error("OR REPLACE and IF NOT EXISTS cannot be combined")
    position, name = cursor.position, cursor.name().upper()
    if not _NAME.fullmatch(name):
        raise SqlError("A source's name has up to 63 ASCII letters, digits and underscores, and starts with a letter.", position)
    if _RESERVED_NAME.fullmatch(name):
        raise SqlError(f"A source cannot be named {name.lower()}, because PostgreSQL reserves that schema.", position)
    if not cursor.accept("FROM"):
        raise cursor.error("Expecting 'FROM'", "Write CREATE SOURCE name FROM 'url', or CREATE SOURCE STREAM, TABLE or CONNECTOR.")
    try:
        url = parse_url(cursor.string())
    except SettingError as error:
        raise SqlError(str(error)) from None

    tables, schemas = None, tuple[str, ...]()
    if cursor.accept("FOR", "SCHEMAS"):
        schemas = tuple(sorted(set(cursor.enclosed(lambda: _database_name(cursor, url, "schema")))))
    elif cursor.accept("FOR") and not cursor.accept("ALL", "TABLES"):
        cursor.expect("TABLES")
        tables = tuple(sorted(set(cursor.enclosed(lambda: _table(cursor, url)))))
    publication = _database_name(cursor, url, "publication") if cursor.accept("USING", "PUBLICATION") else None
    if publication is not None and url.kind != POSTGRESQL:
        raise SqlError("Only PostgreSQL has publications.", hint="Remove USING PUBLICATION.")
    clears_exclusions = cursor.accept("EXCLUDE", "COLUMNS", "(", ")")
    excluded = () if clears_exclusions else _columns(cursor, url, "EXCLUDE")
    approved = _columns(cursor, url, "PUBLISH")
    if any(len(column) == 1 for column in approved):
        raise SqlError("PUBLISH COLUMNS needs the table of each column.", hint="Write TABLE.COLUMN.")
    scope = SourceScope(schemas, excluded, _columns(cursor, url, "TEXT"), publication, approved)

    properties = read_properties()
    password = _take_password(properties, "PASSWORD", url.password)
    key_password = _take_password(properties, "SSL_PASSWORD", url.key_password)
    url = url._replace(password=None, key_password=None)
    return CreateDatabaseSource(
        name,
        url,
        tables,
        properties,
        or_replace,
        if_not_exists,
        password=password,
        key_password=key_password,
        scope=scope,
        clears_exclusions=clears_exclusions,
    )


def _take_password(properties: dict[str, Literal], name: str, of_url: str | None) -> str | None:
    """Only a reference to a secret remains in the properties."""
    password, literal = of_url, properties.pop(name, None)
    if literal is not None:
        if of_url is not None:
            raise SqlError(f"The password is set twice: in the URL, and as {name}.")
        if not isinstance(literal.value, str):
            raise SqlError(f"{name} must be a string in single quotes.")
        password = literal.value
    if password is not None and SECRET_REFERENCE.fullmatch(password):
        properties[name] = Literal(password, STRING)
    return password


def _columns(cursor: Cursor, url: DatabaseUrl, keyword: str) -> tuple[tuple[str, ...], ...]:
    if not cursor.accept(keyword, "COLUMNS"):
        return ()
    return tuple(sorted(set(cursor.enclosed(lambda: _column(cursor, url)))))


def _column(cursor: Cursor, url: DatabaseUrl) -> tuple[str, ...]:
    first = _database_name(cursor, url, "column")
    if not cursor.accept("."):
        return (first,)
    second = _database_name(cursor, url, "column")
    if not cursor.accept("."):
        return url.default_schema, first, second
    return first, second, _database_name(cursor, url, "column")


def _table(cursor: Cursor, url: DatabaseUrl) -> tuple[str, str]:
    first = _database_name(cursor, url)
    if cursor.accept("."):
        return first, _database_name(cursor, url)
    return url.default_schema, first


def _database_name(cursor: Cursor, url: DatabaseUrl, noun: str = "table") -> str:
    """Read a name as its database does: only PostgreSQL folds it to lower case."""
    if cursor.peek().kind not in ("word", "quoted"):
        raise cursor.unexpected(f"Expected the name of a {noun}.")
    token = cursor.take()
    return token.text if token.kind == "word" and url.kind == "mysql" else cursor.label()
