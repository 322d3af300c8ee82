import pytest

from odradek.sql import connect
from odradek.testing import Kafka
from tests.sql.serving.subscriptions.support import CLEANER, event_table
from tests.support.sql_server import BROKER_SETTINGS, sql_server


@pytest.fixture(scope="module")
def broker():
    with Kafka(BROKER_SETTINGS | CLEANER) as kafka:
        yield kafka


@pytest.fixture(scope="module")
def server(broker, tmp_path_factory):
    settings = {"access.control.allow.origin": "http://app.example"}
    with sql_server(broker.bootstrap, tmp_path_factory.mktemp("state"), settings) as running:
        yield running


@pytest.fixture
def sql(server):
    with connect(server.url, dialect="standard") as connection:
        yield connection


@pytest.fixture
def table(broker, server):
    with event_table(broker.bootstrap, server.url) as created:
        yield created


@pytest.fixture
def view(sql, table):
    """The sum of `n` by team."""
    name = f"{table.name}_sums"
    sql.execute(f"CREATE MATERIALIZED VIEW {name} AS SELECT team, SUM(n) AS total FROM {table.name} GROUP BY team")
    yield name
    sql.execute(f"DROP MATERIALIZED VIEW IF EXISTS {name}")
