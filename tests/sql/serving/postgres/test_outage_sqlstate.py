import psycopg
import pytest

from odradek.sql.errors import SqlError
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.serving.postgres.connection import _sqlstate


def test_timeout_of_kafka_is_an_operational_error_for_a_driver():
    with pytest.raises(SqlError) as raised, as_sql_errors():
        raise TimeoutError

    assert issubclass(psycopg.errors.lookup(_sqlstate(raised.value)), psycopg.OperationalError)
