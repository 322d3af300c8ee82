"""SQLAlchemy, where it is installed. Whoever lists connectors need not be able to run them all, so nothing fails before it is used."""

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
    """Raises Misuse when it is missing."""
    if sqlalchemy is None:
        raise Misuse(f"the database connectors need SQLAlchemy and a driver: {install_command('connect')}")
