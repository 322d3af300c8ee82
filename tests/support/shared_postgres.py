"""One PostgreSQL server for all test files of a process that use it only as an oracle.

A file borrows the server, and returns it without its databases and roles. A test that needs replication slots, a restart or
other server settings starts a `DatabaseServer` instead.
"""

import atexit
import threading
from contextlib import ExitStack, contextmanager
from functools import cache

import psycopg
from psycopg.sql import SQL, Identifier

from tests.support.database_server import DatabaseServer

_borrowed = threading.Lock()


@contextmanager
def shared_postgres():
    """Yield an empty server. While the shared one is borrowed, that is a new one."""
    if not _borrowed.acquire(blocking=False):
        with DatabaseServer("postgresql") as server:
            yield server
        return
    try:
        server = _running_server()
        try:
            yield server
        finally:
            _empty(server)
    finally:
        _borrowed.release()


@cache
def _running_server():
    resources = ExitStack()
    atexit.register(resources.close)
    return resources.enter_context(DatabaseServer("postgresql"))


def _empty(server):
    with psycopg.connect(host="127.0.0.1", port=server.port, user=server.user, dbname="template1", autocommit=True) as connection:
        for (database,) in connection.execute("SELECT datname FROM pg_database WHERE NOT datistemplate").fetchall():
            connection.execute(SQL("DROP DATABASE {} WITH (FORCE)").format(Identifier(database)))
        for (role,) in connection.execute("SELECT rolname FROM pg_roles WHERE rolname !~ '^pg_' AND rolname <> current_user").fetchall():
            connection.execute(SQL("DROP ROLE {}").format(Identifier(role)))
        connection.execute("CREATE DATABASE postgres TEMPLATE template0")
