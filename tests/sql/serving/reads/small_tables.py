"""Lets a comparison with small followed tables reach the route of large ones."""

from contextlib import contextmanager

from odradek.sql.runtime.server.settings import SMALL_TABLE_READS


@contextmanager
def scanning_in_duckdb(connection):
    connection.execute(f"SET {SMALL_TABLE_READS.name} = false")
    try:
        yield
    finally:
        connection.execute(f"SET {SMALL_TABLE_READS.name} = true")
