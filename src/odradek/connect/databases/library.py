"""Imports SQLAlchemy if it is installed. A missing library fails only on use, so that the connectors can still be listed."""

from __future__ import annotations

from odradek.base.errors import Misuse
from odradek.base.install_hint import install_command

try:
    import sqlalchemy as sqlalchemy
    from sqlalchemy.dialects import mysql as mysql
    from sqlalchemy.dialects import postgresql as postgresql
    from sqlalchemy.dialects import sqlite as sqlite
except ImportError:
    sqlalchemy = mysql = postgresql = sqlite = None  # type: ignore[assignment]


def check_library() -> None:
    """Raises Misuse if SQLAlchemy is not installed."""
    if sqlalchemy is None:
        raise Misuse(f"the database connectors need SQLAlchemy and a driver: {install_command('connect')}")
