"""The identity of a sink's database, in the form that a CDC source publishes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.changes.database_identity import mysql_identity, postgresql_identity

if TYPE_CHECKING:
    from sqlalchemy import Connection


def database_identity(connection: Connection) -> str:
    """For PostgreSQL, MySQL and MariaDB. It blocks."""
    identity = postgresql_identity if connection.dialect.name == "postgresql" else mysql_identity
    return identity(lambda statement: connection.exec_driver_sql(statement).all())
