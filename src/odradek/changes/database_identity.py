"""Recognizes a database whatever host name leads to it. A source publishes its identity, and a sink's check reports that of its target."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, TypeAlias

from odradek.changes.database_url import POSTGRESQL, DatabaseUrl

Query: TypeAlias = Callable[[str], Sequence[Sequence[Any]]]

_POSTGRESQL_DATABASE: Final = """
    SELECT oid::text, datname::text, has_function_privilege('pg_control_system()', 'EXECUTE')
    FROM pg_database WHERE datname = current_database()"""
_POSTGRESQL_SYSTEM: Final = "SELECT system_identifier::text FROM pg_control_system()"
_MYSQL_SERVER: Final = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('server_uuid', 'hostname', 'port', 'datadir')"
_UNKNOWN: Final = "?"


def postgresql_identity(query: Query) -> str:
    """A standby has the identity of its primary."""
    ((oid, name, may_read_system),) = query(_POSTGRESQL_DATABASE)
    system = query(_POSTGRESQL_SYSTEM)[0][0] if may_read_system else _UNKNOWN
    return f"postgresql {system} {oid} {name}"


def mysql_identity(query: Query) -> str:
    """That of the server, because one source can follow several of its databases. MariaDB has no UUID."""
    variables = {row[0]: row[1] for row in query(_MYSQL_SERVER)}
    if "server_uuid" in variables:
        return f"mysql {variables['server_uuid']}"
    return f"mariadb {variables['hostname']} {variables['port']} {variables['datadir']}"


def may_have_name(identity: str, url: DatabaseUrl) -> bool:
    """For a source that has not reported its identity. Any server of its kind may then be its own."""
    kind, *parts = identity.split(" ", 3)
    if url.kind == POSTGRESQL:
        return kind == POSTGRESQL and parts[2:] == [url.database]
    return kind != POSTGRESQL


def may_be_same_database(first: str, second: str) -> bool:
    """False for an empty identity. If a user may not read PostgreSQL's system identifier, the database's OID and name decide."""
    first_parts, second_parts = first.split(" ", 3), second.split(" ", 3)
    if not first_parts[0] == second_parts[0] == POSTGRESQL:
        return bool(first) and first == second
    if _UNKNOWN in (first_parts[1], second_parts[1]):
        return first_parts[2:] == second_parts[2:]
    return first_parts[1:3] == second_parts[1:3]
