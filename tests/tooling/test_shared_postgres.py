"""A test file sees nothing of the file that had the shared server before."""

import psycopg
import pytest

from tests.support.database_server import missing_reason
from tests.support.shared_postgres import shared_postgres

pytestmark = pytest.mark.skipif(missing_reason("postgresql") is not None, reason=str(missing_reason("postgresql")))


def connect(server):
    return psycopg.connect(host="127.0.0.1", port=server.port, user=server.user, dbname="postgres", autocommit=True)


def test_next_borrower_gets_the_same_server_without_tables_databases_or_roles():
    with shared_postgres() as first:
        forgotten = connect(first)
        for statement in ("CREATE TABLE orders (id int)", "CREATE DATABASE shop", "CREATE ROLE analyst"):
            forgotten.execute(statement)

    with forgotten, shared_postgres() as second, connect(second) as connection:
        assert second is first
        assert connection.execute("SELECT to_regclass('orders'), to_regrole('analyst')").fetchone() == (None, None)
        assert connection.execute("SELECT datname FROM pg_database WHERE NOT datistemplate").fetchall() == [("postgres",)]


def test_two_borrowers_get_separate_servers():
    with shared_postgres() as first, shared_postgres() as second:
        assert first.port != second.port
