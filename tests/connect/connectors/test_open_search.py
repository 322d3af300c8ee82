"""The sink against OpenSearch itself, with the configuration that people have."""

from __future__ import annotations

import json
import re
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import closing
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from odradek.connect.connectors.elasticsearch.sink import ElasticsearchSink
from odradek.connect.data import logical_types as logical
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import INT64, STRING, struct_of
from odradek.connect.databases.database import Database
from odradek.connect.plugin.harness import try_sink
from odradek.testing import Kafka
from tests.connect.worker_server import WorkerServer
from tests.support import search_node
from tests.support.database_server import DatabaseServer
from tests.support.database_server import missing_reason as missing_database
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(240)]

CONFIG = {
    "connector.class": "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector",
    "topics": "my_topic",
    "type.name": "_doc",
    "read.timeout.ms": "60000",
}


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    # Not before a test needs it: where the jars are missing, Maven brings them.
    if reason := search_node.missing_reason():
        pytest.skip(f"no OpenSearch: {reason}")
    with search_node.SearchNode(tmp_path_factory.mktemp("search")) as node:
        yield node.url


def ask(url: str) -> Any:
    with urllib.request.urlopen(url) as response:
        return json.load(response)


def documents(url: str, index: str) -> dict[str, Any]:
    urllib.request.urlopen(urllib.request.Request(f"{url}/{index}/_refresh", method="POST")).close()
    return {hit["_id"]: hit["_source"] for hit in ask(f"{url}/{index}/_search?size=100")["hits"]["hits"]}


def test_topic_is_indexed_with_the_configuration_that_everybody_has(url: str) -> None:
    records = [ConnectRecord("my_topic", {"n": n, "text": "ü"}, partition=0, offset=n) for n in range(50)]
    settings = {**CONFIG, "connection.url": url, "key.ignore": "true", "schema.ignore": "true"}
    # Twice, as after a crash.
    runs = [try_sink(ElasticsearchSink, settings, records) for _ in range(2)]
    assert [run.reported for run in runs] == [[], []]
    assert documents(url, "my_topic") == {f"my_topic+0+{one.offset}": one.value for one in records}


def test_document_is_that_of_the_last_record_when_keys_are_ids(url: str) -> None:
    records = [
        ConnectRecord("keyed", {"n": 1}, "a", partition=0, offset=0),
        ConnectRecord("keyed", {"n": 2}, "a", partition=0, offset=1),
        ConnectRecord("keyed", {"n": 3}, "b", partition=0, offset=2),
        ConnectRecord("keyed", None, "b", partition=0, offset=3),
    ]
    settings = {**CONFIG, "connection.url": url, "schema.ignore": "true", "behavior.on.null.values": "delete"}
    # The old ones come again, and change nothing.
    runs = [try_sink(ElasticsearchSink, settings, batch) for batch in (records, records[:1])]
    assert [run.reported for run in runs] == [[], []]
    assert documents(url, "keyed") == {"a": {"n": 2}}


def test_fields_have_the_types_of_the_schema_and_what_does_not_fit_is_reported(url: str) -> None:
    schema = struct_of({"id": INT64, "price": logical.decimal_schema(2), "at": logical.TIME, "name": STRING})
    value = {"id": 1, "price": Decimal("1.50"), "at": logical.as_logical(logical.TIME, 1000), "name": "x"}
    settings = {**CONFIG, "connection.url": url, "key.ignore": "true"}
    records = [
        ConnectRecord("typed", value, value_schema=schema, partition=0, offset=0),
        ConnectRecord("typed", {"id": "no number"}, partition=0, offset=1),
    ]
    run = try_sink(ElasticsearchSink, settings, records)
    assert [(one.offset, str(error).partition(":")[0]) for one, error in run.reported] == [(1, "mapper_parsing_exception")]
    found = ask(f"{url}/typed/_mapping")["typed"]["mappings"]["properties"]
    assert {name: kind["type"] for name, kind in found.items()} == {"id": "long", "price": "double", "at": "date", "name": "text"}


def test_upsert_changes_the_fields_that_a_record_has(url: str) -> None:
    records = [
        ConnectRecord("changed", value, "k", partition=0, offset=offset) for offset, value in enumerate(({"a": 1, "b": 1}, {"b": 2}))
    ]
    run = try_sink(ElasticsearchSink, {**CONFIG, "connection.url": url, "write.method": "upsert"}, records)
    assert (run.reported, documents(url, "changed")) == ([], {"k": {"a": 1, "b": 2}})


def test_worker_indexes_a_topic_with_the_json_that_everybody_has(url: str, broker: Kafka) -> None:
    with WorkerServer(broker.bootstrap, is_alone=True) as worker:
        topic = broker.create_topic("worked")
        for n in range(3):
            topic.send(json.dumps({"n": n}))
        config = {
            "connector.class": "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector",
            "topics": "worked",
            "connection.url": url,
            "type.name": "_doc",
            "key.ignore": "true",
            "schema.ignore": "true",
        }
        assert worker("POST /connectors", {"name": "search", "config": config})[0] == 201
        found = wait_until(lambda: _all_there(url, "worked", 3), timeout_s=60)
        assert found == {f"worked+0+{n}": {"n": n} for n in range(3)}


@pytest.mark.skipif(missing_database("postgresql") is not None, reason=str(missing_database("postgresql")))
def test_rows_of_postgresql_are_found_by_the_two_configurations_of_the_page(url: str, broker: Kafka) -> None:
    page = (Path(__file__).parents[3] / "docs" / "connect.md").read_text()
    section = page.partition("## From PostgreSQL to a search index")[2].partition("\n## ")[0]
    source, sink = (json.loads(block) for block in re.findall(r"```json\n(.*?)```", section, re.DOTALL))
    with DatabaseServer("postgresql") as server, WorkerServer(broker.bootstrap, is_alone=True) as worker:
        with closing(Database(server.jdbc_url, None, None)) as database, database.engine.begin() as connection:
            connection.exec_driver_sql("CREATE TABLE orders (id SERIAL PRIMARY KEY, customer TEXT)")
            connection.exec_driver_sql("INSERT INTO orders (customer) VALUES ('Ada'), ('Bo')")
        # The first request to a fresh node takes longer than people wait.
        sink |= {"connection.url": url, "read.timeout.ms": "60000"}
        for name, config in {"shop": {**source, "connection.url": server.jdbc_url}, "search": sink}.items():
            status, answer = worker(f"PUT /connectors/{name}/config", config)
            assert status == 201, answer
        found = wait_until(lambda: _all_there(url, "shop-orders", 2), timeout_s=60)
    assert found is not None
    assert list(found.values()) == [{"id": 1, "customer": "Ada"}, {"id": 2, "customer": "Bo"}]


def _all_there(url: str, index: str, count: int) -> dict[str, Any] | None:
    try:
        found = documents(url, index)
    except urllib.error.HTTPError:
        return None  # the index is made with the first record
    return found if len(found) == count else None
