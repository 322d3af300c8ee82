import psycopg
import pytest

from odradek.testing import Kafka
from tests.support.sql_server import BROKER_SETTINGS, sql_server


@pytest.fixture(scope="module")
def kafka():
    with Kafka(BROKER_SETTINGS) as running:
        visits = running.create_topic("page-visits")
        for number, country in enumerate(("DE", "FR", "DE")):
            visits.send(f'{{"id": {number}, "country": "{country}"}}')
        yield running


@pytest.fixture(scope="module")
def port(kafka, tmp_path_factory):
    """A server with the stream ORDERS, which has three rows, and the table PRICES, which is not materialized."""
    with sql_server(kafka.bootstrap, tmp_path_factory.mktemp("state"), postgres_port=0) as server:
        with psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="ada", autocommit=True) as connection:
            connection.execute(
                "CREATE STREAM orders (customer STRING KEY, item STRING, amount DOUBLE, quantity INT) "
                "WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON', PARTITIONS=1);"
                "CREATE TABLE prices (item STRING PRIMARY KEY, price DECIMAL(6, 2)) "
                "WITH (KAFKA_TOPIC='prices', VALUE_FORMAT='JSON', PARTITIONS=1);"
                "INSERT INTO prices VALUES ('tea', 1.00), ('milk', 0.90), ('tea', 2.50), ('gone', 9.00)"
            )
            rows = [("ada", "tea", 5.0, 2), ("bob", "milk", 0.9, 1), ("ada", "o'clock", None, 3)]
            connection.cursor().executemany("INSERT INTO orders VALUES (%s, %s, %s, %s)", rows)
        kafka.topic("prices").send(None, key="gone")
        yield server.postgres_port


@pytest.fixture
def connection(port):
    with psycopg.connect(host="127.0.0.1", port=port, user="ada") as opened:
        yield opened
