"""`/query` delivers the warnings that arise after its headers, in elements that ksqlDB's clients can parse."""

import json

import httpx
import pytest

from odradek.client.blocking import Producer
from odradek.sql import connect
from odradek.testing import Kafka
from tests.support.polling import TIMEOUT_S
from tests.support.sql_server import BROKER_SETTINGS, sql_server

SKIPPED = "could not be processed"


@pytest.fixture(scope="module")
def broker():
    with Kafka(BROKER_SETTINGS) as kafka:
        yield kafka


@pytest.fixture(scope="module")
def http(broker, tmp_path_factory):
    with sql_server(broker.bootstrap, tmp_path_factory.mktemp("state")) as server, connect(server.url) as sql:
        for name, values in {"middle": [b"broken", b'{"n": 1}'], "last": [b"broken"], "clean": [b'{"n": 1}']}.items():
            sql.execute(f"CREATE STREAM {name}_s (n INT) WITH (KAFKA_TOPIC='{name}', VALUE_FORMAT='JSON', PARTITIONS=1)")
            with Producer(broker.bootstrap) as producer:
                producer.send_many(name, values)
        with httpx.Client(base_url=server.url, trust_env=False, timeout=TIMEOUT_S) as client:
            yield client


@pytest.mark.parametrize("accept", ["application/vnd.ksql.v1+json", "application/vnd.ksql.v1+protobuf"])
def test_push_query_has_a_warning_once_and_keeps_its_final_message(http, accept):
    _, row, final = http.post("/query", json={"ksql": "SELECT * FROM middle_s EMIT CHANGES LIMIT 1;"}, headers={"Accept": accept}).json()

    assert list(row) == ["row", "warnings"]
    assert [SKIPPED in warning for warning in row["warnings"]] == [True]
    assert final == {"finalMessage": "Limit Reached"}


def test_push_query_without_an_end_has_the_warning_with_its_next_row(http):
    with http.stream("POST", "/query", json={"ksql": "SELECT * FROM middle_s EMIT CHANGES;"}) as response:
        line = next(line for line in response.iter_lines() if line.startswith('{"row"'))

    assert SKIPPED in json.loads(line.removesuffix(","))["warnings"][0]


def test_warning_after_the_last_row_of_a_pull_query_is_in_the_final_element(http):
    _, final = http.post("/query", json={"ksql": "SELECT * FROM last_s;"}).json()

    assert final["finalMessage"] == "Query Completed"
    assert SKIPPED in final["warnings"][0]


def test_result_without_warnings_has_only_the_keys_of_ksqldb(http):
    _, *rest = http.post("/query", json={"ksql": "SELECT * FROM clean_s;"}).json()

    assert rest == [{"row": {"columns": [1]}}, {"finalMessage": "Query Completed"}]
