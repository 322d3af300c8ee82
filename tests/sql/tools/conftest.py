import re

import psycopg
import pytest

from odradek.testing import Kafka
from tests.support.database_server import missing_reason
from tests.support.shared_postgres import shared_postgres
from tests.support.sql_server import BROKER_SETTINGS, FAST, ServerProcess

SAMPLES = r"""
CREATE TABLE samples (
    id int, big bigint, ratio double precision, price numeric(8, 2), ok boolean, note text, raw bytea,
    day date, clock time, seen timestamp, at timestamptz, tags text[]
);
INSERT INTO samples VALUES
    (1, 9007199254740993, 0.1, -12.50, true, E'a,"b"\n\\ü\t', '\x00ff', '1999-12-31', '01:02:03.000004',
     '2024-03-31 02:30:00.123456', '2024-10-27 00:30:00.000001+00', '{x,"y z",NULL}'),
    (2, -1, 1e300, 0, false, '', '', '2024-02-29', '23:59', '1969-12-31 23:59:59.999999', '2024-10-27 01:30:00+00', '{}'),
    (3, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
CREATE TABLE stock (shop text, item int, amount int, PRIMARY KEY (shop, item));
INSERT INTO stock VALUES ('a', 1, 5), ('a', 2, NULL), ('b', 1, 7)
"""


def with_samples(uri):
    with psycopg.connect(uri) as connection:
        connection.execute(SAMPLES)
    return uri


@pytest.fixture(scope="module")
def kafka():
    with Kafka(BROKER_SETTINGS) as running:
        yield running


@pytest.fixture(scope="module")
def server(kafka, tmp_path_factory):
    """A separate process, because ADBC holds the GIL while it waits for some responses."""
    with ServerProcess(kafka.bootstrap, tmp_path_factory.mktemp("state"), FAST, ["--postgres-port", "0"]) as running:
        yield running


@pytest.fixture(scope="module")
def ours(server):
    return with_samples(re.search(r"postgresql://[^)]+", server.line)[0].replace("//", "//ada@"))


@pytest.fixture(scope="module")
def postgres():
    if reason := missing_reason("postgresql"):
        pytest.skip(reason)
    with shared_postgres() as running:
        uri = f"postgresql://{running.user}@127.0.0.1:{running.port}/postgres"
        with psycopg.connect(uri) as connection:
            connection.execute("ALTER DATABASE postgres SET timezone = 'UTC'")
        yield with_samples(uri)


@pytest.fixture
def same(ours, postgres):
    """Call a function with the URI of each server, and compare the results."""

    def compare(work):
        expected = work(postgres)
        assert work(ours) == expected
        return expected

    return compare
